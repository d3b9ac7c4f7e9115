import { mkdir, mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type BundleManifest, computeBundleId, type Descriptor } from '@instar/formats'
import {
  buildPublishableDocuments,
  createHaltOrder,
  createKeystore,
  createNetwork,
  createProposal,
  effectiveHaltOrders,
  encodeExportedKey,
  listTrustedUpgrades,
  restoreTrustState,
  signProposal,
  type Keystore,
  type TrustState
} from '@instar/signer/internal'
import { afterEach, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest'
import { runCliCaptured } from '../src/run.js'
import { startFakePeer, type FakePeer } from './fake-peer.js'
import { runInstarInProcess } from './in-process.js'
import { parseJsonLines } from './instar.js'

const noKeys = { root: 0, targets: 0, snapshot: 0, timestamp: 0, halt: 0, admission: 0 }
const manifest: BundleManifest = {
  format: 1,
  files: [{ path: 'a.mjs', bytes: 1, sha256: 'ab'.repeat(32), chunks: ['ab'.repeat(32)] }]
}

let folder: string
let peer: FakePeer
let network: string
/** A keystore with all keys except the second halt key, which is in the keystore `other`. */
let own: Keystore
let other: Keystore

beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), 'instar-proposals-'))
  own = await createKeystore(join(folder, 'own'), 'unencrypted')
  other = await createKeystore(join(folder, 'other'), 'unencrypted', { ...noKeys, halt: 1 })
  await start(1)
})
afterEach(async () => {
  await peer.close()
  await rm(folder, { recursive: true })
})

/** Creates a network and a fake peer. @param halt how many of the two halt keys must sign an order */
async function start(halt: number): Promise<void> {
  const keys = [...own.keys, ...other.keys]
  const created = await createNetwork({
    keystore: {
      directory: folder,
      keys,
      keysFor: role => keys.flatMap(each => (each.role === role ? (each.signer ?? []) : []))
    },
    descriptor: genesis,
    nowMs: Date.now() - 1000,
    thresholds: { halt }
  })
  network = created.network
  await rm(join(folder, '.instar'), { recursive: true, force: true })
  await mkdir(join(folder, '.instar'), { mode: 0o700 })
  peer = await startFakePeer(join(folder, '.instar'), network)
  await peer.submit({ documents: Object.values(created.documents), descriptor: created.descriptor })
}

function genesis(id: string): Descriptor {
  const createdAt = '2030-01-01T00:00:00Z'
  return {
    format: 1,
    network: id,
    version: 1,
    previous: id,
    title: 'Genesis',
    notes: '',
    createdAt,
    runtime: '>=0.1.0',
    supersedes: [],
    classes: [
      {
        newClass: 'Set',
        bundle: computeBundleId(manifest),
        entry: 'a.mjs',
        compatible: false,
        transform: 'none',
        state: 'managed',
        durability: 'os',
        back: 'none',
        schedule: { strategy: { type: 'eager' }, deadline: createdAt, deadlineSpreadMs: 0 },
        probationMs: 0,
        stableMs: 0,
        retirement: { quietMs: 0 }
      }
    ]
  }
}

const instar = (args: readonly string[], answer?: string) => runInstarInProcess(folder, args, answer)

const state = async (): Promise<TrustState> => restoreTrustState(network, (await peer.trustDocuments()).documents)
const halt = ['halt', '1', '--reason', 'it burns', '--keys', 'own']

describe('a wrong clock', () => {
  const commands = [
    ['halt', [...halt, '--yes']],
    ['network renew', ['network', 'renew', '--keys', 'own']],
    ['invite', ['invite', '--class', 'Set', '--keys', 'own']]
  ] as const

  it.each(commands)('prevents instar %s from signing, unless --trust-clock is given', async (_, words) => {
    Object.assign(peer.changes, { clock: { now: new Date().toISOString(), aheadMs: 400 * 86_400_000 } })
    const before = await peer.trustDocuments()
    expect(await instar(words)).toMatchObject({
      code: 4,
      err: expect.stringMatching(/is 400 d ahead of those of most neighbours .* --trust-clock/) as unknown
    })
    expect(await peer.trustDocuments()).toEqual(before)
    expect(await instar([...words, '--trust-clock'])).toMatchObject({ code: 0 })
  })

  it('is detected if it differs only from the clock of the local peer', async () => {
    Object.assign(peer.changes, { clock: { now: new Date(Date.now() + 3_600_000).toISOString() } })
    const { code, err } = await instar([...halt, '--yes'])
    expect(err).toContain('is 60 min behind that of the peer, so nothing was signed')
    expect(code).toBe(4)
  })
})

describe('instar halt', () => {
  it('publishes the order after confirmation, if the keystore has enough keys', async () => {
    const { code, out, questions } = await instar(halt, 'y')
    expect(code).toBe(0)
    expect(questions).toEqual(['Sign this? [y/N] '])
    expect(out).toContain('Halt version 1, "Genesis"')
    expect(out).toContain('Halt 2 is published.')
    expect(effectiveHaltOrders(await state()).get(1)).toMatchObject({
      order: 'halt',
      reason: 'it burns',
      unload: false
    })
    expect((await instar(['resume', '1', '--reason', 'it was the disk', '--keys', 'own', '--yes'])).code).toBe(0)
    expect(effectiveHaltOrders(await state()).get(1)).toMatchObject({ order: 'resume' })
  })

  it.each([
    ['if the answer is no', 'n', 4],
    ['if the answer is empty', '', 4],
    ['without a terminal', undefined, 2]
  ])('signs nothing %s', async (_, answer, code) => {
    expect((await instar(halt, answer)).code).toBe(code)
    expect(effectiveHaltOrders(await state()).size).toBe(0)
    expect(await readdir(folder)).not.toContain('halt.json')
    expect(await readdir(join(folder, 'own'))).not.toContain('ledger')
  })

  it('writes no file with --dry-run, and prints one object per line with --json', async () => {
    const { out, questions } = await instar([...halt, '--dry-run', '--json'])
    expect(parseJsonLines(out)).toEqual([{ dryRun: true, kind: 'halt', out: 'halt.json' }])
    expect(questions).toEqual([])
    expect(await readdir(folder)).not.toContain('halt.json')
  })

  it('writes a proposal for the next signer, if more keys must sign', async () => {
    await peer.close()
    await start(2)
    const first = await instar([...halt, '--yes'])
    expect(first).toMatchObject({ code: 5, out: expect.stringContaining('instar proposal sign halt.json') as string })
    expect(effectiveHaltOrders(await state()).size).toBe(0)
    expect((await instar(['proposal', 'publish', 'halt.json'])).code).toBe(5)
    const shown = await instar(['proposal', 'show', 'halt.json'])
    expect(shown.out).toContain('signed by 1 of 2 halt keys')
    const second = await instar(['proposal', 'sign', 'halt.json', '--keys', 'other'], 'yes')
    expect(second.out).toContain('The proposal has enough signatures')
    expect((await instar(['proposal', 'publish', 'halt.json', '--keys', 'own'])).code).toBe(0)
    expect(effectiveHaltOrders(await state()).get(1)?.order).toBe('halt')
  })

  it('works even if an older order was signed and never published', async () => {
    const trusted = await state()
    const nowMs = Date.now()
    const { openSigningLedger } = await import('@instar/signer/internal')
    const order = createHaltOrder(trusted, { version: 1, order: 'halt', reason: 'forgotten', nowMs })
    const signer = own.keysFor('halt')[0]!
    const ledger = openSigningLedger(join(folder, 'own', 'ledger'))
    await signProposal(createProposal('halt', { orders: [order] }, { trusted, nowMs }), {
      trusted,
      signer,
      ledger,
      nowMs
    })
    expect((await instar([...halt, '--yes'])).code).toBe(0)
    expect((await state()).halt?.version).toBe(3)
    expect(effectiveHaltOrders(await state()).get(1)?.reason).toBe('it burns')
  })

  it('signs a second document for the same number only with --number and --rebase', async () => {
    for (const file of ['one.json', 'two.json'])
      expect((await instar(['network', 'renew', '--role', 'admission', '-o', file])).code).toBe(5)
    const trusted = await state()
    const nowMs = Date.now() + 86_400_000
    const { openSigningLedger } = await import('@instar/signer/internal')
    const signer = own.keysFor('admission')[0]!
    const ledger = openSigningLedger(join(folder, 'own', 'ledger'))
    await signProposal(createProposal('admission', {}, { trusted, nowMs }), { trusted, signer, ledger, nowMs })
    const sign = async (...more: readonly string[]) =>
      (await instar(['proposal', 'sign', 'two.json', '--keys', 'own', '--yes', ...more])).code
    expect(await sign()).toBe(4)
    expect(await sign('--number', '3')).toBe(2)
    expect(await sign('--number', '3', '--rebase')).toBe(0)
    expect((await instar(['proposal', 'publish', 'two.json', '--keys', 'own'])).code).toBe(0)
    expect((await state()).admission?.version).toBe(3)
  })

  it('refuses an unknown version', async () => {
    expect(await instar(['halt', '7', '--reason', 'x', '--keys', 'own', '--yes'])).toMatchObject({
      code: 1,
      err: expect.stringContaining('UnknownVersion') as string
    })
  })
})

describe('instar proposal publish', () => {
  const sign = async (...make: readonly string[]): Promise<void> => {
    expect((await instar([...make, '-o', 'p.json'])).code).toBe(5)
    expect((await instar(['proposal', 'sign', 'p.json', '--keys', 'own', '--yes'])).code).toBe(0)
  }

  it.each(['root', 'targets', 'halt', 'admission'] as const)(
    'refuses a %s document if a connected peer knows another one with the same number',
    async role => {
      if (role === 'halt') expect((await instar([...halt, '--yes'])).code).toBe(0)
      await sign('network', 'renew', '--role', role)
      // Sign a conflicting renewal, with the same number but a different expiry. A real ledger would refuse this, so use a dummy ledger.
      const trusted = await state()
      const nowMs = Date.now() + 86_400_000
      const change = {
        root: { roles: {}, decisions: [] },
        targets: { roles: {} },
        halt: { orders: [] },
        admission: {}
      }[role]
      const others = await signProposal(createProposal(role, change as never, { trusted, nowMs }) as never, {
        trusted,
        signer: own.keysFor(role)[0]!,
        ledger: { record: async () => {} },
        nowMs
      })
      peer.ahead.push(...(await buildPublishableDocuments([others], trusted, undefined, nowMs)).documents)
      const { code, err } = await instar(['proposal', 'publish', 'p.json', '--keys', 'own'])
      expect({ code, err }).toEqual({ code: 4, err: expect.stringContaining('ProposalOutdated') as string })
      expect((await instar(['proposal', 'sign', 'p.json', '--rebase', '--keys', 'own', '--yes'])).code).toBe(0)
      expect((await instar(['proposal', 'publish', 'p.json', '--keys', 'own'])).code).toBe(0)
    }
  )

  it('waits for a peer with online keys, and otherwise explains how to sign a timestamp', async () => {
    await sign('network', 'renew', '--role', 'targets')
    const { freshUntil: _, ...stale } = peer.status().trust
    peer.changes.trust = { ...stale, fresh: false }
    const alone = await instar(['proposal', 'publish', 'p.json', '--wait', '300ms'])
    expect(alone.code).toBe(3)
    expect(alone.out).toContain('Waiting up to 300 ms for a timestamp from a peer with online keys')
    expect(alone.err).toContain('instar network renew')
    expect((await state()).targets?.version).toBe(2)
    delete peer.changes.trust
    expect(await instar(['proposal', 'publish', 'p.json'])).toMatchObject({
      code: 0,
      out: expect.stringContaining('The trust documents are fresh until 2030') as string
    })
  })

  it('reports how many connected peers have received the document', async () => {
    peer.neighbours.push({ peer: '12D3KooWa', failure: 'It did not answer.' })
    const { out } = await instar([...halt, '--yes', '--wait', '300ms'])
    expect(out).toContain('1 of 1 connected peers did not respond')
    expect(out).toContain('0 of 1 connected peers have received it')
  })

  it.each([
    [halt, 'can still install and commit version 1. Its operator can run instar halt --local 1'],
    [['resume', '1', '--keys', 'own'], 'version 1 stays halted'],
    [['network', 'renew', '--role', 'admission', '-o', 'p.json'], 'still accepts the same peers']
  ])('names the members that %j has not reached, and what that means', async (words, meaning) => {
    const [known] = peer.status().peers
    const member = (name: string, over = {}) => ({ ...known!, peer: `12D3KooW-${name}`, connected: false, ...over })
    peer.changes.peers = [
      member('absent', { reachable: false }),
      member('cutOff'),
      member('nearby', { connected: true }),
      member('nobody', { admitted: false })
    ]
    const head = { version: 99, hash: '' }
    const heads = { root: head, targets: head, halt: head, admission: head }
    peer.neighbours.push({ peer: '12D3KooW-nearby', heads })
    const isByHand = words.includes('p.json')
    if (isByHand) await sign(...words.slice(0, -2))
    const command = isByHand ? ['proposal', 'publish', 'p.json', '--keys', 'own'] : [...words, '--yes']
    const { code, out } = await instar([...command, '--wait', '1h'])
    expect(code).toBe(0)
    expect(out).toMatch(/Not reached: 1 silent member \(\S*absent\)[^]*Not confirmed: 1 live member \(\S*cutOff\)/)
    expect(out).toContain(meaning)
    expect(parseJsonLines((await instar([...halt, '--yes', '--json'])).out)).toContainEqual({
      heard: 1,
      connected: 1,
      silentMembers: ['12D3KooW-absent'],
      unconfirmedMembers: ['12D3KooW-cutOff']
    })
  })
})

it('can renew the targets document after a key rotation has made it invalid', async () => {
  const fresh = await createKeystore(join(folder, 'fresh'), 'unencrypted', { ...noKeys, targets: 1 })
  await writeFile(join(folder, 'fresh.json'), encodeExportedKey(fresh.keys[0]!))
  const old = own.keysFor('targets')[0]!.key.keyId
  const steps = [
    ['keys', 'rotate', '--add', 'fresh.json', '--remove', old, '-o', 'rotation.json'],
    ['proposal', 'sign', 'rotation.json', '--keys', 'own', '--yes'],
    ['proposal', 'publish', 'rotation.json', '--keys', 'own'],
    ['network', 'show'],
    ['network', 'renew', '--role', 'targets', '-o', 'targets.json'],
    ['proposal', 'sign', 'targets.json', '--keys', 'fresh', '--yes'],
    ['proposal', 'publish', 'targets.json', '--keys', 'own']
  ]
  const outs: string[] = []
  for (const step of steps) {
    const { code, out, err } = await instar(step)
    expect({ step, code }, err).toEqual({ step, code: step.includes('-o') ? 5 : 0 })
    outs.push(out)
  }
  expect(outs[0]).toContain('invalidates: targets 1')
  expect(outs[2]).toContain('No upgrade starts until the holders of the targets keys sign the next document')
  expect(outs[3]).toContain('targets revision: none signed by the current keys')
  expect(outs[4]).toContain('names again: version 1')
  expect(listTrustedUpgrades(await state())).toHaveLength(1)
})

describe('instar network', () => {
  it('renew exits with 5 if it leaves documents for other signers, after it has signed its own', async () => {
    const later = { cwd: folder, now: () => Date.now() + 500 * 86_400_000 }
    await peer.close()
    await start(2)
    const { code, err } = await runCliCaptured('network renew --keys other --trust-clock -y'.split(' '), later)
    expect(err).toContain('the targets document, the halt document, the admission document')
    expect(code).toBe(5)
    expect(await readdir(folder)).toContain('renewal-halt.json')
  })

  it('renew with only the online keys succeeds until something else is due', async () => {
    for (const name of await readdir(join(folder, 'own')))
      if (/^(root|targets|halt|admission)-/.test(name)) await rm(join(folder, 'own', name))
    vi.setSystemTime(Date.now() + 500 * 86_400_000)
    onTestFinished(() => void vi.useRealTimers())
    const renew = () => runCliCaptured('network renew --keys own'.split(' '), { cwd: folder, now: Date.now })
    expect(await renew()).toMatchObject({ code: 0, out: expect.stringContaining('needs renewal too') as string })
    const expires = new Date().toISOString()
    peer.changes.expiries = [{ kind: 'document', name: 'halt', what: '', renew: '', expires, isDue: true }]
    expect((await renew()).code).toBe(5)
  })

  it('rotate accepts keys by file or by id prefix, and refuses a rotation that changes nothing or changes two documents', async () => {
    const key = other.keys[0]!
    await writeFile(join(folder, 'key.json'), `${encodeExportedKey(key)}\n`)
    const rotate = async (...more: readonly string[]) => instar(['keys', 'rotate', ...more, '--json'])
    expect(await rotate()).toMatchObject({ code: 2 })
    // The role already has this key, so nothing would change.
    expect(await rotate('--add', 'key.json')).toMatchObject({ code: 2 })
    expect(await rotate('--add', 'key.json', '--role', 'targets', '--threshold', 'halt=1')).toMatchObject({ code: 2 })
    expect(await rotate('--remove', '0123')).toMatchObject({ code: 2 })
    expect(await rotate('--remove', 'ffffffffffff')).toMatchObject({ code: 2 })
    expect(await rotate('--add', 'nowhere.json')).toMatchObject({ code: 2 })
    const two = ['--threshold', 'halt=2', '--role', 'halt']
    expect(parseJsonLines((await rotate(...two)).out)).toMatchObject([
      { kind: 'targets', out: 'rotation.json' },
      { error: { code: 'SignaturesNeeded' } }
    ])
    const remove = key.key.keyId.slice(0, 9)
    const { code, out } = await rotate('--remove', remove, '-o', 'gone.json')
    expect({ code, kind: parseJsonLines(out)[0]?.['kind'] }).toEqual({ code: 5, kind: 'targets' })
    expect(await readFile(join(folder, 'gone.json'), 'utf8')).toContain(key.key.keyId)
    const both = ['--threshold', 'root=1', '--threshold', 'halt=2']
    expect(await rotate(...both)).toMatchObject({ code: 2, out: expect.stringContaining('two documents') as string })
  })

  it("resolve accepts a prefix of a descriptor's hash", async () => {
    const hash = (await state()).named.run[0]!.hash
    const resolve = async (keep: string) => instar(['network', 'resolve', '1', keep, '--dry-run'])
    expect((await resolve(hash.slice(0, 8))).out).toContain(`decides: version 1 is descriptor ${hash} "Genesis"`)
    expect((await resolve('none')).out).toContain('decides: version 1 has no valid descriptor')
    expect(await resolve('abcdef0123')).toMatchObject({ code: 2 })
  })
})
