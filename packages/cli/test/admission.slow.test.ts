import { cp, mkdtemp, readFile, rm, stat, symlink } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { parseTicket } from '@instar/formats'
import { readGenesisSeed, type NeighbourStatus } from '@instar/node/control'
import {
  buildPublishableDocuments,
  createProposal,
  effectiveAdmissionRules,
  loadKeystore,
  missingAdmissionPages,
  openAdmissionLedger,
  parseCertificate,
  parseInvitation,
  restoreTrustState,
  signProposal,
  type TrustState,
  verifyCurrentCertificate
} from '@instar/signer/internal'
import { createPeerIds, memoryLedger } from '../../signer/test/network-kit.js'
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest'
import { runCliCaptured } from '../src/run.js'
import { assertPagesAreKept } from '../src/signing/publish-proposals.js'
import { startFakePeer, type FakePeer } from './fake-peer.js'
import { runInstarInProcess } from './in-process.js'
import { parseJsonLines } from './instar.js'

const counterExample = fileURLToPath(new URL('../../examples/src/counter/', import.meta.url))
const installed = fileURLToPath(new URL('../../../node_modules/', import.meta.url))
const intSet = fileURLToPath(new URL('../../examples/src/int-set/v1.ts', import.meta.url))
const someone = '12D3KooWEyoppNCUx8Yx66oV9fJnriXwCcXwDDUA2kj6vnc6iDEp'
const another = '12D3KooWJ6aHMuGZ4vbZpBhEEE1oTPKTu1yVQ2u9LkVzGLsjwLE2'
const day = 86_400_000

let folder: string
let peer: FakePeer
/** The status of another peer, which `showPeers` uses as a template. */
let example: NeighbourStatus | undefined

/** Creates a network and a fake peer that verifies trust documents. Each test continues where the test before it ended. */
beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'instar-admission-'))
  await cp(counterExample, folder, { recursive: true })
  await symlink(installed, join(folder, 'node_modules'))
  const create = ['network', 'create', '--class', './counter.ts', '--data', 'one', '--keys', 'keys', '--no-passphrase']
  expect((await runInstarInProcess(folder, create)).code).toBe(0)
  const seed = await readGenesisSeed(join(folder, 'one'))
  peer = await startFakePeer(join(folder, 'one'), seed!.network)
  await peer.submit({ documents: seed!.documents, descriptor: seed!.descriptor })
  example = peer.status().peers[0]
})
afterAll(async () => {
  await peer.close()
  await rm(folder, { recursive: true })
})
beforeEach(() => {
  peer.certificates.length = 0
  showPeers([])
})

const at = ['--data', 'one', '--keys', 'keys', '--json']
async function run(...words: readonly string[]) {
  const { code, out, err } = await runInstarInProcess(folder, [...words, ...at])
  return { code, printed: `${out}${err}`, all: parseJsonLines(out), last: parseJsonLines(out).at(-1) }
}
async function trusted(): Promise<TrustState> {
  const { documents, descriptors } = await peer.trustDocuments()
  return restoreTrustState(peer.status().network, [...documents, ...descriptors])
}

function showPeers(others: readonly Partial<NeighbourStatus>[], excluded: { peer: string; upToEpoch?: number }[] = []) {
  const { admission } = peer.status()
  Object.assign(peer.changes, {
    class: 'counter',
    admission: { ...admission, excluded, certificate: certificate(800) },
    peers: others.map(each => ({ ...example, class: 'counter', ...each }))
  })
}

const certificate = (days: number, more: { invitation?: string; groups?: string[]; memberMs?: number } = {}) => ({
  serial: '0'.repeat(32),
  class: 'counter',
  groups: [],
  notBefore: new Date().toISOString(),
  expires: new Date(Date.now() + days * day).toISOString(),
  ...more
})

/** Returns the submitted certificates. They arrive in any order, so they are sorted by peer id. */
const submitted = () =>
  peer.certificates
    .map(bytes => parseCertificate(bytes, peer.status().network))
    .sort((a, b) => (a.peer < b.peer ? -1 : 1))

describe('a new network', () => {
  it('admits its first peer with a certificate, without an invitation', async () => {
    const seed = await readGenesisSeed(join(folder, 'one'))
    const state = await trusted()
    const verdict = verifyCurrentCertificate(state, seed!.certificates.get('counter')!, Date.now())
    expect(verdict).toMatchObject({ verdict: 'accept', value: { class: 'counter' } })
    const issued = parseJsonLines(await readFile(join(folder, 'keys', 'admissions'), 'utf8'))
    expect(issued).toMatchObject([{ kind: 'certificate' }])
  })

  it('admits its first peer for each of its classes, and prints a command for each', async () => {
    const create = ['network', 'create', '--no-passphrase', '--data', 'several', '--keys', 'several-keys']
    const { out } = await runInstarInProcess(folder, [...create, '--class', './counter.ts', '--class', intSet])
    for (const name of ['counter', 'IntSet'])
      expect(out).toContain(`instar invite --data several --keys several-keys --class ${name} | instar join - --data`)
    expect(out).toContain("several holds the first peer's identity and data. Do not delete it.")
    const seed = await readGenesisSeed(join(folder, 'several'))
    expect([...seed!.certificates.keys()]).toEqual(['counter', 'IntSet'])
  })
})

describe('instar member admit', () => {
  it('does nothing with --dry-run', async () => {
    const { code, last } = await run('member', 'admit', someone, '--dry-run')
    expect([code, last?.['dryRun'], peer.certificates]).toEqual([0, true, []])
  })

  it('signs a certificate, records it in the ledger, and submits it to the peer', async () => {
    const { code, last } = await run(
      'member',
      'admit',
      someone,
      '--class',
      'counter',
      '--group',
      'north',
      '--expires',
      '30d'
    )
    expect(code).toBe(0)
    expect(last).toMatchObject({ peer: someone, groups: ['north'], outcome: 'waits' })
    expect(verifyCurrentCertificate(await trusted(), peer.certificates[0]!, Date.now())).toMatchObject({
      verdict: 'accept',
      value: { peer: someone, class: 'counter', groups: ['north'], serial: last!['serial'] }
    })
    const ledger = join(folder, 'keys', 'admissions')
    expect(await readFile(ledger, 'utf8')).toContain(String(last!['serial']))
    expect((await stat(ledger)).mode & 0o777).toBe(0o600)
  })

  it('accepts the last characters of peer ids, and keeps the class and the groups of each peer', async () => {
    showPeers([{ peer: someone, certificate: certificate(40, { groups: ['north'] }) }, { peer: another }])
    expect(await run('member', 'admit', '…c6iDEp', another.slice(-8))).toMatchObject({ code: 0 })
    expect(submitted()).toMatchObject([
      { peer: someone, class: 'counter', groups: ['north'] },
      { peer: another, class: 'counter', groups: [] }
    ])
  })

  it('writes one certificate to a file and several to a folder, for instar proposal publish', async () => {
    expect(await run('member', 'admit', someone, '--out', 'peer.json')).toMatchObject({ code: 0 })
    expect(await run('member', 'admit', someone, another, '--out', 'admitted')).toMatchObject({ code: 0 })
    const files = ['peer.json', `admitted/${someone}.json`, `admitted/${another}.json`]
    const { code, out } = await runInstarInProcess(folder, ['proposal', 'publish', ...files, '--data', 'one', '--json'])
    expect([code, parseJsonLines(out).map(each => each['peer'])]).toEqual([0, [someone, someone, another]])
  })

  it('shows certificates to the next signer, and asks before it signs them', async () => {
    await run('member', 'admit', someone, another, '--out', 'admitted')
    const proposal = (line: string, answer?: string) =>
      runInstarInProcess(folder, `proposal ${line} --data one`.split(' '), answer)
    expect((await proposal('show admitted')).out).toContain(`admits ${another} as counter`)
    expect(await proposal('sign admitted --keys keys', 'n')).toMatchObject({
      code: 4,
      questions: ['Sign this? [y/N] ']
    })
    expect((await proposal('sign admitted --keys keys', 'y')).out).toContain('Signed by 1 of 1 keys')
    expect([(await proposal('publish admitted --dry-run')).code, peer.certificates]).toEqual([0, []])
  })

  it.each([
    ['a class that the network does not have', ['member', 'admit', someone, '--class', 'count'], 'has no class count'],
    ['an unknown peer', ['member', 'admit', 'nobody'], 'matches no known peer'],
    ['a life of no time', ['member', 'admit', someone, '--expires', '0s'], 'from one second to 100 years'],
    ['an empty list of peers', ['member', 'admit'], 'Name the peers to admit, or give --all']
  ])('refuses %s', async (_what, words, sentence) => {
    const { code, printed } = await run(...words)
    expect([code, printed]).toEqual([2, expect.stringContaining(sentence)])
  })
})

describe('instar member admit --all', () => {
  it('renews certificates that expire soon or came from an invitation, even of silent and lapsed peers, for as long as before', async () => {
    const peers = ['soon', 'invited', 'after', 'quiet', 'revoked'].map(name => `12D3KooW${name.padEnd(44, 'x')}`)
    const [soon, invited, later, silent, revoked] = peers as [string, string, string, string, string]
    showPeers([
      { peer: soon, certificate: certificate(20, { groups: ['north'], memberMs: 90 * day }) },
      { peer: invited, certificate: certificate(800, { invitation: '1'.repeat(32) }) },
      { peer: later, certificate: certificate(401) },
      { peer: silent, certificate: certificate(-5), admitted: false, lastHeardMs: 31 * day },
      { peer: revoked, certificate: undefined, admitted: false, notAdmitted: 'it was revoked' }
    ])
    const shown = await runInstarInProcess(folder, ['member', 'admit', '--all', '--data', 'one', '--keys', 'keys'], 'n')
    expect([shown.code, shown.questions, peer.certificates]).toEqual([4, ['Sign this? [y/N] '], []])
    expect(shown.out).toMatch(new RegExp(`${soon} +counter +north`))
    expect(await run('member', 'admit', '--all', '--yes')).toMatchObject({ code: 0 })
    expect(submitted()).toMatchObject([
      { peer: invited, groups: [], expiresMs: Infinity },
      { peer: silent },
      { peer: soon, groups: ['north'], memberMs: 90 * day }
    ])
    for (const { invitation, expiresMs } of submitted()) {
      expect(invitation).toBeUndefined()
      expect(expiresMs).toBeGreaterThan(Date.now() + 89 * day)
    }
  })

  it('signs nothing if no certificate needs renewal', async () => {
    showPeers([{ peer: someone, certificate: certificate(800) }])
    expect(await run('member', 'admit', '--all')).toMatchObject({ code: 0, last: { admitted: 0 } })
  })
})

describe('instar member revoke', () => {
  it('excludes peers until --undo readmits them', async () => {
    showPeers([{ peer: someone }, { peer: another }])
    const done = ['--yes', '--wait', '0s']
    expect(await run('member', 'revoke', '…c6iDEp', another, ...done)).toMatchObject({ code: 0 })
    expect([...effectiveAdmissionRules(await trusted()).excluded.values()]).toEqual([
      { peer: someone },
      { peer: another }
    ])
    showPeers([], [{ peer: someone }, { peer: another }])
    const refused = await run('member', 'admit', someone)
    expect(refused).toMatchObject({
      code: 2,
      printed: expect.stringContaining(`instar member revoke --undo ${someone}`) as string
    })
    expect(await run('member', 'revoke', '--undo', '…c6iDEp', ...done)).toMatchObject({ code: 0 })
    expect([...effectiveAdmissionRules(await trusted()).excluded.keys()]).toEqual([another])
    expect(await run('member', 'revoke', '--undo', someone, ...done)).toMatchObject({ code: 2 })
  })

  it('revokes in one command all 333 peers that report a version as failed, and no other peer', async () => {
    const liars = Array.from({ length: 333 }, (_, i) => `12D3KooW${`${i}`.replaceAll('0', 'z').padEnd(44, 'x')}`)
    showPeers([
      ...liars.map((peer, i) => ({
        peer,
        versions: [
          {
            version: 2,
            ...(i % 2 === 0 ? ({ phase: 'introduceFailed' } as const) : ({ phase: 'trial', hasFailed: true } as const))
          }
        ]
      })),
      {
        peer: someone,
        versions: [
          { version: 2, phase: 'waiting' },
          { version: 3, phase: 'failed' }
        ]
      }
    ])
    const before = [...effectiveAdmissionRules(await trusted()).excluded.keys()]
    expect(await run('member', 'revoke', '--failed', '4', '--yes')).toMatchObject({ code: 2 })
    expect(await run('member', 'revoke', '--failed', '2', '--yes', '--wait', '0s')).toMatchObject({ code: 0 })
    expect([...effectiveAdmissionRules(await trusted()).excluded.keys()].sort()).toEqual([...before, ...liars].sort())
  })

  it('revokes in one command the peers that an upgrade waits for, unless they are most of the network', async () => {
    const ids = Array.from({ length: 90 }, (_, i) => `12D3KooW${`tardy${i}`.replaceAll('0', 'z').padEnd(44, 'x')}`)
    showPeers(ids.map((peer, i) => ({ peer, reachable: i < 50 })))
    const before = [...effectiveAdmissionRules(await trusted()).excluded.keys()]
    peer.waitsFor = ids.slice(0, 60)
    expect(await run('member', 'revoke', '--blocking', '2', '--yes')).toMatchObject({ code: 2 })
    peer.waitsFor = ids.slice(0, 30)
    expect(await run('member', 'revoke', '--blocking', '3', '--yes')).toMatchObject({ code: 2 })
    expect(await run('member', 'revoke', '--blocking', '2', '--yes', '--wait', '0s')).toMatchObject({ code: 0 })
    expect([...effectiveAdmissionRules(await trusted()).excluded.keys()].sort()).toEqual(
      [...before, ...ids.slice(0, 30)].sort()
    )
    // The peers of the schedule may be held up by the health gate too, so the command leaves them alone.
    peer.waitsFor = ids.slice(30, 40)
    peer.failedPeers = ids.slice(40, 42)
    expect(await run('member', 'revoke', '--blocking', '2', '--yes', '--wait', '0s')).toMatchObject({ code: 0 })
    const { excluded } = effectiveAdmissionRules(await trusted())
    expect(ids.slice(30).filter(id => excluded.has(id))).toEqual(peer.failedPeers)
    delete peer.failedPeers
  })

  it('also revokes the invitation of a peer, unless other peers used it', async () => {
    const [own, shared] = ['2'.repeat(32), '3'.repeat(32)]
    const guest = `12D3KooW${'guest'.padEnd(44, 'x')}`
    showPeers([
      { peer: someone, certificate: certificate(20, { invitation: own }) },
      { peer: another, certificate: certificate(20, { invitation: shared }) },
      { peer: guest, certificate: certificate(20, { invitation: shared }) }
    ])
    const words = ['member', 'revoke', someone, another, '--yes', '--wait', '0s', '--data', 'one', '--keys', 'keys']
    const { code, out } = await runInstarInProcess(folder, words)
    expect([code, [...effectiveAdmissionRules(await trusted()).revoked]]).toEqual([0, [own]])
    expect(out).toContain(`instar member revoke ${shared}`)
  })
})

describe('instar member gone', () => {
  it('excludes a peer only until its next start', async () => {
    showPeers([{ peer: someone, epoch: 7, reachable: false }])
    expect(await run('member', 'gone', '…c6iDEp', '--yes', '--wait', '0s')).toMatchObject({ code: 0 })
    expect(effectiveAdmissionRules(await trusted()).excluded.get(someone)).toEqual({ peer: someone, upToEpoch: 7 })
  })

  it('refuses the local peer, and a peer that has never sent an announcement', async () => {
    expect(await run('member', 'gone', peer.status().peer)).toMatchObject({ code: 2 })
    expect(await run('member', 'gone', another)).toMatchObject({ code: 2 })
  })
})

describe('the admission document', () => {
  it('contains the members and the limit of a group', async () => {
    const set = ['member', 'group', 'north', '--yes', '--wait', '0s']
    expect(await run(...set, '--add', someone)).toMatchObject({ code: 0 })
    expect(effectiveAdmissionRules(await trusted()).groups.get('north')).toMatchObject({
      configuration: 1,
      members: [someone],
      limit: 1
    })
    expect(await run(...set, '--add', another, '--limit', '2')).toMatchObject({ code: 0 })
    expect(await run(...set, '--remove', another, '--limit', '2')).toMatchObject({ code: 2 })
    expect(effectiveAdmissionRules(await trusted()).groups.get('north')).toMatchObject({ configuration: 2, limit: 2 })
  })

  it('is written as a proposal if --keys is missing', async () => {
    const words = ['member', 'revoke', 'cd'.repeat(16), '--out', 'unsigned.json', '--data', 'one', '--json']
    const { code, out } = await runInstarInProcess(folder, words)
    expect([code, parseJsonLines(out).at(-2)]).toMatchObject([5, { kind: 'admission', complete: false }])
    expect(effectiveAdmissionRules(await trusted()).revoked).not.toContain('cd'.repeat(16))
  })
})

describe('an invitation', () => {
  it.each([
    ['invite', 'invitation'],
    ['ticket', 'ticket']
  ])('is printed by instar %s --keys in the field %s, with a warning', async (command, field) => {
    const { code, printed, last } = await run(command, '--expires', '1d')
    expect(code).toBe(0)
    expect(Object.keys(last!)).toEqual([field, 'serial', 'expires'])
    expect(printed.includes('Use instar invite')).toBe(command === 'ticket')
    expect(printed).toContain(`To revoke it: instar member revoke ${String(last!['serial'])}`)
    const { invitation, network } = parseTicket(String(last![field]))
    expect(parseInvitation(Buffer.from(invitation!.document, 'base64'), network)).toMatchObject({
      verdict: 'accept',
      value: { class: 'counter', serial: last!['serial'] }
    })
  })

  it('is signed with the keys of INSTAR_KEYS by instar invite, but never by instar ticket', async () => {
    const print = (command: string) =>
      runCliCaptured([command, '--data', 'one'], { cwd: folder, env: { INSTAR_KEYS: 'keys' } })
    expect(parseTicket((await print('invite')).out).invitation).toBeDefined()
    expect(parseTicket((await print('ticket')).out).invitation).toBeUndefined()
  })

  it('has options that instar ticket refuses', async () => {
    const { code, err } = await runInstarInProcess(folder, ['ticket', '--data', 'one', '--group', 'north'])
    expect(code).toBe(2)
    expect(err).toContain('see instar invite')
  })

  it('stays revoked after its memberships have ended, so that no renewal admits its peers again', async () => {
    const serial = 'e1'.repeat(16)
    const ended = { kind: 'invitation' as const, serial, class: 'counter', groups: [], expiresMs: day, atMs: 0 }
    await openAdmissionLedger(join(folder, 'keys/admissions')).record({ ...ended, network: peer.status().network })
    for (const each of [serial, 'e2'.repeat(16)])
      expect(await run('member', 'revoke', each, '--yes', '--wait', '0s')).toMatchObject({ code: 0 })
    expect(effectiveAdmissionRules(await trusted()).revoked).toContain(serial)
  })

  it('can be revoked by its serial', async () => {
    const { last } = await run('invite')
    expect(await run('member', 'revoke', String(last!['serial']), '--yes', '--wait', '0s')).toMatchObject({ code: 0 })
    expect(effectiveAdmissionRules(await trusted()).revoked.has(String(last!['serial']))).toBe(true)
  })
})

describe('a full admission document', () => {
  const now = ['--yes', '--wait', '0s']
  const [further, ...lost] = createPeerIds(2101).sort() as [string, ...string[]]

  it('gets no page at a temporary peer, which would take the page with it', async () => {
    const before = await trusted()
    const [signer] = (await loadKeystore(join(folder, 'keys'))).keysFor('admission')
    const init = { trusted: before, signer: signer!, ledger: memoryLedger(), nowMs: Date.now() }
    const revokeAsVisitor = (peers: readonly string[]) =>
      assertPagesAreKept(createProposal('admission', { exclude: peers.map(each => ({ peer: each })) }, init), before, {
        isVisitor: true
      })
    await expect(revokeAsVisitor(lost)).rejects.toThrow('publish at a running member')
    await expect(revokeAsVisitor([further])).resolves.toBeUndefined()
  })

  it.each(['gone', 'revoke'])('lets member %s remove thousands of peers', async verb => {
    showPeers(lost.map(each => ({ peer: each, admitted: true, epoch: 2 })))
    expect(await run('member', verb, ...lost.map(each => `…${each.slice(-8)}`), ...now)).toMatchObject({ code: 0 })
    const { excluded } = effectiveAdmissionRules(await trusted())
    expect(lost.filter(each => !excluded.has(each))).toEqual([])
  })

  it('gives a group the room of revocations, which stay in force', async () => {
    const group = ['member', 'group', 'wide', ...createPeerIds(10, 5000).flatMap(each => ['--add', each]), ...now]
    expect(await run(...group)).toMatchObject({ code: 0 })
    expect([...effectiveAdmissionRules(await trusted()).excluded.keys()]).toEqual(expect.arrayContaining(lost))
  })

  it('keeps the known revocations when a lost page is given up', async () => {
    const before = await trusted()
    const [signer] = (await loadKeystore(join(folder, 'keys'))).keysFor('admission')
    const init = { trusted: before, signer: signer!, ledger: memoryLedger(), nowMs: Date.now() }
    const signed = await signProposal(createProposal('admission', { exclude: [{ peer: further }] }, init), init)
    const { documents } = await buildPublishableDocuments([signed], before, undefined, init.nowMs)
    await peer.submit({ documents: documents.slice(0, 1) })
    expect(await run('member', 'revoke', '--undo', ...missingAdmissionPages(await trusted()), ...now)).toMatchObject({
      code: 0
    })
    const after = await trusted()
    expect([missingAdmissionPages(after), effectiveAdmissionRules(after).excluded.size]).toEqual([
      [],
      effectiveAdmissionRules(before).excluded.size
    ])
  })
})
