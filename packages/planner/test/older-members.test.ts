import { sha256Hex, type Descriptor } from '@instar/core'
import type { PeerStatus } from '@instar/node/control'
import { expect, it } from 'vitest'
import { classUpgrade, versions } from '../../core/test/descriptors.js'
import { assertPublishable, neededUpdates } from '../src/roll-out/predictions.js'

type Shape = Partial<Descriptor>
const logOf = (...later: Shape[]) => versions(later.length + 1, version => later[version - 2] ?? {})
const needs = (release: string): Shape => ({ runtime: `>=${release}` })
const update = (release: string): Shape => ({
  classes: [],
  instar: { release, files: { 'linux-x64': sha256Hex(release) }, schedule: classUpgrade(2).schedule, stableMs: 0 }
})
const member = (instar: string, peer = 'ada') => ({ peer, running: 1, instar, selfUpdate: true as const })

it.each<[string, string, Shape[], string]>([
  ['0.3.0', 'without an update', [needs('0.4.0')], 'Publish it with instar release --instar'],
  ['0.3.0', 'with an update behind the version', [needs('0.4.0'), update('0.4.0')], 'The update in version 3'],
  ['0.3.0', 'with too old an update', [update('0.3.1'), needs('0.4.0')], 'Publish it']
])('names a member of Instar %s %s, and its remedy', (instar, _, later, remedy) => {
  const lines = neededUpdates(logOf(...later), [member(instar), member('0.4.0', 'ben')], [])
  expect(lines).toEqual([expect.stringContaining(remedy)])
  expect(lines[0]).toMatch(/first at \S*ada:/)
})

it('counts on no halted update, and on no member that has not opted in', () => {
  const log = logOf(update('0.4.0'), needs('0.4.0'))
  expect(neededUpdates(log, [member('0.3.0')], [2])[0]).toContain('Publish it')
  expect(neededUpdates(log, [{ ...member('0.3.0'), selfUpdate: undefined }], [])[0]).toContain('selfUpdate is not set')
})

it('names no member that can skip the version', () => {
  expect(neededUpdates(logOf(needs('0.4.0'), { supersedes: [2] }), [member('0.3.0')], [])).toEqual([])
})

/** Returns the status of a peer that has committed version 3, and whose only neighbour runs 0.3.0. */
function statusWith(own: object): PeerStatus {
  const progress = { class: 'Counter', floor: 1, versions: [], admitted: true, reachable: true }
  const self = { ...progress, ...member('0.4.0', 'ben'), joined: true, running: { version: 3 }, floor: 3, host: {} }
  const peers = [{ ...progress, ...member('0.3.0') }]
  return { ...self, trust: { halts: [], forks: [] }, peers, ...own } as unknown as PeerStatus
}

const behindUpdate = logOf(update('0.4.0'), needs('0.4.0'))

it('refuses a version that no peer would store', () => {
  const visiting = statusWith({ joined: false })
  expect(() => assertPublishable(behindUpdate, visiting, { isVisitor: true })).toThrow('no member runs')
})

it('refuses a version before it is signed, while the peer may return to a release that cannot read it', () => {
  const publish = (previousInstar: string) => () => assertPublishable(behindUpdate, statusWith({ previousInstar }), {})
  expect(publish('0.3.0')).toThrow('still on trial')
  expect(publish('0.4.0')).not.toThrow()
})
