import { createPeerState, type PeerAdmission, type PeerState } from '@instar/core'
import { appendVersion, defaultPolicy, defaultTiming, type Descriptor } from '@instar/formats'
import { expect, test } from 'vitest'
import type { AdmissionStatus } from '../../../src/operator/schema/status.js'
import { listAdmissionProblems, toCertificateStatus } from '../../../src/operator/status/admission-status.js'

const day = 86_400_000
const self = 'peer-with-the-name-itself'
const now = { wallMs: 1000 * day, monoMs: 1000 * day }

type ByCertificate = Extract<PeerAdmission, { by: 'certificate' }>

/** Creates a certificate with a lifetime of 90 days, of which `daysLeft` remain. */
const certificate = (daysLeft: number, over: Partial<ByCertificate> = {}): ByCertificate => ({
  by: 'certificate',
  fromMs: now.wallMs - (90 - daysLeft) * day,
  untilMs: now.wallMs + daysLeft * day,
  class: 'Counter',
  groups: [],
  serial: '0'.repeat(32),
  ...over
})

function stateWith(groups: string[] = []) {
  const config = { peer: self, className: 'Counter', groups, labels: {}, instar: '0.0.0', alone: true, archive: false }
  const state: PeerState = createPeerState({
    ...config,
    namedPeers: new Set(),
    timing: defaultTiming,
    policy: defaultPolicy
  })
  const network = '0'.repeat(64)
  const descriptor = { network, version: 1, previous: network, supersedes: [], classes: [{ newClass: 'Counter' }] }
  state.log = appendVersion([], descriptor as unknown as Descriptor)
  return state
}

const status = (own: ByCertificate, over: Partial<AdmissionStatus> = {}): AdmissionStatus => ({
  admitted: true,
  certificate: toCertificateStatus(own),
  revoked: 0,
  excluded: [],
  groups: [],
  ...over
})

test('a peer that is not admitted shows the command that admits it', () => {
  const remedy = (over: Partial<AdmissionStatus>, groups: string[] = []) =>
    listAdmissionProblems(status(certificate(80), { admitted: false, ...over }), stateWith(groups), now).join()
  expect(remedy({}, ['north'])).toContain(`instar member admit ${self} --class Counter --group north --keys <dir>`)
  expect(remedy({ excluded: [{ peer: self }] })).toContain(`instar member revoke --undo ${self} --keys <dir>`)
  expect(remedy({ excluded: [{ peer: self, upToEpoch: 3 }] })).toContain('until it starts again')
})

test('warns when the certificate lacks a group that the configuration lists', () => {
  const problems = listAdmissionProblems(status(certificate(80, { groups: ['south'] })), stateWith(['north']), now)
  expect(problems.join()).toMatch(/groups north, but its certificate does not.* --group south --group north/)
})

test('a new peer gets no admission warning before its first complete sync', () => {
  const known = stateWith()
  const newcomer = { ...known, config: { ...known.config, alone: false } }
  const unknown = status(certificate(80), { admitted: false, reason: 'it has presented no certificate' })
  expect(listAdmissionProblems(unknown, newcomer, now)).toEqual([])
  expect(listAdmissionProblems(unknown, { ...newcomer, synced: true }, now)).toHaveLength(1)
})

test('the warning for a certificate that is not valid yet tells the operator to check the clock', () => {
  const early = status(certificate(91), { admitted: false })
  expect(listAdmissionProblems(early, stateWith(), now)).toEqual([expect.stringContaining('check the clocks')])
})
