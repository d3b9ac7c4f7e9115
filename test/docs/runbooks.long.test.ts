// These tests run every command of docs/operating/runbooks.md. Before each chapter, the test causes the incident that the chapter
// describes. The commands must repair the damage. Clients that read the network's mirror before the incident must still be able to read it
// afterwards.
import { mkdir, mkdtemp, readFile, rm, symlink } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import {
  type BundleManifest,
  computeBundleId,
  type Descriptor,
  encodeDescriptor,
  omitUndefined,
  sha256Hex
} from '@instar/formats'
import { createLocalNetwork, LocalPeer, runInstar } from '@instar/cli/testing'
import {
  authorizedKeyIds,
  buildNextDescriptorHeader,
  buildPublishableDocuments,
  createHaltOrder,
  createKeystore,
  createNetwork,
  createProposal,
  effectiveAdmissionRules,
  effectiveHaltOrders,
  forkDecisionsOf,
  listTrustedUpgrades,
  listUnresolvedForks,
  refreshTimestamp,
  restoreTrustState,
  signatureThresholdOf,
  signProposal,
  trustFreshUntilMs,
  verifyCurrentCertificate,
  type Keystore,
  type MetadataRole,
  type Proposal,
  type TrustState
} from '@instar/signer/internal'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { startFakePeer, type FakePeer } from '../../packages/cli/test/fake-peer.js'
import { signDocument } from '../../packages/signer/src/authoring/document-bodies.js'
import { documentNumberLimit } from '../../packages/signer/src/metadata/document-numbers.js'
import { loadTrustState } from '../fixtures/forgeries.js'
import { createMirrorReader, serveFolder, type MirrorReader, type ServedMirror } from '../fixtures/mirror-reader.js'
import { intSetModule, twinModule } from '../fixtures/modules.js'
import { expectedExit, extractChapters, type RunbookShell, runStep } from '../fixtures/runbook.js'
import { budget } from '../property-budget.js'

const page = await readFile(new URL('../../docs/operating/runbooks.md', import.meta.url), 'utf8')
const chapters = extractChapters(page)

/** A test network with the keys that docs/operating/runbooks.md expects. Its only peer is a fake, but verifies documents with the real code. */
interface World {
  readonly folder: string
  readonly peer: FakePeer
  readonly keys: Readonly<Record<string, Keystore>>
  readonly network: string
  readonly server: ServedMirror
  /** A client that has read the mirror before the incident. */
  readonly oldReader: MirrorReader
  /** Documents that the peer refused at first. The test submits them again after the last command, as other peers would. */
  readonly offered: Uint8Array[]
  state(): Promise<TrustState>
  submitProposal(make: (trusted: TrustState) => Proposal): Promise<void>
}

interface Case {
  /** Causes the incident. Returns values for the shell variables that the runbook's commands use. */
  readonly before: (world: World) => Promise<Record<string, string>>
  readonly after: (state: TrustState, names: Record<string, string>, peer: FakePeer) => void
  /** Whether the user lacks the snapshot and timestamp keys. If so, a peer with those keys must sign both documents afterwards. */
  readonly leavesJoin?: true
  /** The error with which a mirror export must fail until the runbook's commands have repaired the network. */
  readonly noMirrorBefore?: RegExp
}

const people = {
  alice: { root: 1, targets: 1 },
  bob: { root: 1, targets: 1 },
  carol: { root: 1, targets: 1 },
  dave: { root: 1, targets: 1 },
  online: { snapshot: 1, timestamp: 1 },
  oncall: { halt: 1 },
  door: { admission: 1 }
}
const founder = { keys: { root: 1, targets: 1, snapshot: 1, timestamp: 1, halt: 1, admission: 1 } }
const none = { root: 0, targets: 0, snapshot: 0, timestamp: 0, halt: 0, admission: 0 }
/** The lifetimes of a key thief's documents: longer than those of the genuine documents, but still within the limit that peers accept. */
const far = { timestamp: 7.5 * 86_400_000, others: 360 * 86_400_000 }

let world: World
beforeEach(async context => {
  const isFirst = context.task.name.includes('From one key')
  world = await createWorld(isFirst ? founder : people)
})
afterEach(async () => {
  await world.server.close()
  await world.peer.close()
  await rm(world.folder, { recursive: true })
})

const keyOf = ({ keys }: World, person: string, role: MetadataRole) => keys[person]!.keysFor(role)[0]!.key.keyId
const gone = (state: TrustState, role: MetadataRole, keyId: string) =>
  expect(authorizedKeyIds(state, role)).not.toContain(keyId)

const cases: Record<string, Case> = {
  'From one key to several': {
    before: async at => ({ ROOT: keyOf(at, 'keys', 'root'), AUTHOR: keyOf(at, 'keys', 'targets') }),
    after(state, { ROOT, AUTHOR }) {
      gone(state, 'root', ROOT!)
      gone(state, 'targets', AUTHOR!)
      for (const role of ['root', 'targets'] as const) {
        expect(authorizedKeyIds(state, role)).toHaveLength(4)
        expect(signatureThresholdOf(state, role)).toBe(3)
      }
      expect(listTrustedUpgrades(state)).toHaveLength(1)
    }
  },
  'A timestamp key is stolen': {
    before: async at => ({ STOLEN: await driveUp(at, 'timestamp', ['online']) }),
    after: (state, { STOLEN }) => gone(state, 'timestamp', STOLEN!)
  },
  'A snapshot key is stolen': {
    before: async at => ({ STOLEN: await driveUp(at, 'snapshot', ['online']) }),
    after: (state, { STOLEN }) => gone(state, 'snapshot', STOLEN!)
  },
  'An author’s key is stolen': {
    async before(at) {
      await publishVersion(at, ['alice', 'bob', 'carol'])
      return { STOLEN: keyOf(at, 'carol', 'targets') }
    },
    after(state, { STOLEN }) {
      gone(state, 'targets', STOLEN!)
      expect(listTrustedUpgrades(state)).toHaveLength(2)
    }
  },
  'Authors’ keys at the threshold are stolen': {
    async before(at) {
      const thieves = ['alice', 'bob', 'carol']
      await publishVersion(at, thieves, 'evil')
      await driveUp(at, 'targets', thieves)
      return Object.fromEntries(thieves.map((person, i) => [`STOLEN_${i + 1}`, keyOf(at, person, 'targets')]))
    },
    after(state, stolen) {
      for (const keyId of Object.values(stolen)) gone(state, 'targets', keyId)
      expect(listTrustedUpgrades(state)).toHaveLength(1)
      expect([...forkDecisionsOf(state)]).toEqual([[2, 'none']])
    }
  },
  'A halt key is stolen': {
    async before(at) {
      await at.submitProposal(trusted => halting(trusted, 'halt'))
      return { STOLEN: await driveUp(at, 'halt', ['oncall']) }
    },
    after(state, { STOLEN }) {
      gone(state, 'halt', STOLEN!)
      expect(effectiveHaltOrders(state).get(1)?.order).toBe('halt')
    }
  },
  'An admission key is stolen': {
    async before(at) {
      await at.submitProposal(trusted =>
        createProposal('admission', { revoke: ['0a'.repeat(16)] }, { trusted, nowMs: Date.now() })
      )
      // One of the known peers is admitted by a certificate that the stolen key has signed.
      const certificate = { serial: 'ab'.repeat(16), class: 'Set1', groups: [], notBefore: '2026-01-01T00:00:00Z' }
      const { admission, peers } = at.peer.status()
      Object.assign(at.peer.changes, {
        admission: { ...admission, admitted: false },
        peers: peers.map(each => ({ ...each, certificate, class: 'Set1' }))
      })
      return { STOLEN: await driveUp(at, 'admission', ['door']) }
    },
    after(state, { STOLEN }, { certificates }) {
      gone(state, 'admission', STOLEN!)
      expect(effectiveAdmissionRules(state)).toMatchObject({ revoked: new Set(['0a'.repeat(16)]) })
      expect(certificates.map(each => verifyCurrentCertificate(state, each, Date.now()).verdict)).toEqual(['accept'])
    }
  },
  'A root key below the threshold is stolen': {
    before: async at => ({ STOLEN: keyOf(at, 'carol', 'root') }),
    after: (state, { STOLEN }) => gone(state, 'root', STOLEN!)
  },
  'Peers that hold back an upgrade': {
    async before(at) {
      const [liar, lost] = ['liar', 'lost'].map(name => `12D3KooW${name.replace('l', 'L').padEnd(44, 'x')}`)
      const { peers } = at.peer.status()
      Object.assign(at.peer.changes, { peers: [liar, lost].map(peer => ({ ...peers[0], peer, epoch: 4 })) })
      return { LIAR: liar!, LOST: lost! }
    },
    after(state, { LIAR, LOST }) {
      expect(effectiveAdmissionRules(state).excluded.get(LIAR!)).toEqual({ peer: LIAR })
      expect(effectiveAdmissionRules(state).excluded.get(LOST!)).toEqual({ peer: LOST, upToEpoch: 4 })
    },
    leavesJoin: true
  },
  'A bad upgrade': {
    async before(at) {
      await publishVersion(at, ['alice', 'bob', 'carol'])
      return {}
    },
    after(state) {
      expect(effectiveHaltOrders(state).get(2)).toMatchObject({
        order: 'resume',
        reason: expect.stringContaining('disk') as string
      })
    },
    leavesJoin: true
  },
  'A forked version': {
    async before(at) {
      const trusted = await at.state()
      // Sign two proposals for the same version. The command line would refuse this, because it keeps a record of what it has signed.
      const [one, two] = [upgradeOf(trusted, 'one'), upgradeOf(trusted, 'two')]
      for (const proposal of [one, two])
        await hand(at, await signed(at, proposal, trusted, ['alice', 'bob', 'carol']), trusted)
      expect(listUnresolvedForks(await at.state())).toHaveLength(1)
      at.offered.push(...[one, two].map(each => encodeDescriptor(each.change.descriptor)))
      return { KEEP: sha256Hex(encodeDescriptor(two.change.descriptor)) }
    },
    after(state, { KEEP }) {
      expect(listUnresolvedForks(state)).toEqual([])
      expect([...forkDecisionsOf(state)]).toEqual([[2, KEEP]])
      expect(state.named.run[1]?.hash).toBe(KEEP)
    },
    noMirrorBefore: /version 2 is forked/
  },
  'Expired documents': {
    before: async () => ({}),
    after(state) {
      expect(state.roots).toHaveLength(2)
      expect(state.targets?.version).toBe(2)
      expect(state.admission?.version).toBe(2)
    }
  }
}

/** The title of the chapter that stops one peer and starts another. Its test therefore needs real peers. */
const amongPeers = 'Hostile code ran on a peer'

describe('the runbook', () => {
  const inProcess = chapters.filter(each => each.title !== amongPeers)
  it.each(inProcess.map(each => [each.title, each.steps] as const))('%s', async (title, steps) => {
    await follow(title, steps)
  })

  const together = inProcess.filter(({ steps }) => steps.some(each => filesPublished(each).length > 1))
  it.each(budget(together.slice(0, 1), together).map(each => [each.title, each.steps] as const))(
    '%s, published one by one',
    async (title, steps) => {
      await follow(title, steps.flatMap(oneByOne))
    }
  )

  it('has a case for each chapter, and a chapter for each case', () => {
    const known = [...Object.keys(cases), amongPeers]
    expect(chapters.map(each => each.title).sort()).toEqual(known.map(straight).sort())
  })
})

it(`the runbook: ${amongPeers}`, async () => {
  const network = await createLocalNetwork({ classes: [intSetModule(1)] })
  const { directory: folder, keysDirectory } = network
  for (const keystore of ['oncall', 'door']) await symlink(keysDirectory, join(folder, keystore))
  const [own] = (await network.startPeers(['own'])) as [LocalPeer]
  const taken = new LocalPeer('taken', join(folder, 'taken'), () => network.ticket())
  const stops: (() => Promise<void>)[] = []
  try {
    await taken.start()
    const admit = ['member', 'admit', taken.id, '--keys', keysDirectory, '--data', own.dataDirectory]
    expect(await runInstar(admit)).toMatchObject({ code: 0 })
    await network.upgrade(own, { modules: [twinModule], title: 'evil', stable: '1h' })
    await taken.until('has the code on trial', ({ running }) => running.version === 2)

    const shell: RunbookShell = {
      folder,
      env: { INSTAR_DATA: own.dataDirectory, TAKEN: taken.id },
      more: step => (step.includes('instar join') ? ['--listen', '/ip4/127.0.0.1/tcp/0'] : []),
      onPeer: stop => stops.push(stop)
    }
    for (const step of chapters.find(each => each.title === amongPeers)!.steps) {
      const { code, out, err } = await runStep(step, shell)
      expect({ step, code }, out + err).toEqual({ step, code: 0 })
    }

    await taken.ended()
    const trusted = await loadTrustState(own, (await own.status()).network)
    expect(effectiveHaltOrders(trusted).get(2)).toMatchObject({ order: 'halt', unload: true })
    expect([...effectiveAdmissionRules(trusted).excluded.values()]).toEqual([{ peer: taken.id }])
    await own.until('counts the clean peer, which runs version 1', status =>
      status.peers.some(each => each.peer !== taken.id && each.admitted && each.running === 1)
    )
    expect((await own.status()).running.version).toBe(1)
  } finally {
    await Promise.all(stops.map(stop => stop()))
    await taken.stop()
    await network.stop()
  }
})

async function follow(title: string, steps: readonly string[]): Promise<void> {
  const { before, after, leavesJoin, noMirrorBefore } = caseOf(title)
  const names = await before(world)
  if (noMirrorBefore === undefined) await readMirror(world)
  else await expect(readMirror(world)).rejects.toThrow(noMirrorBefore)
  const env = { ...names, INSTAR_DATA: join(world.folder, 'peer') }
  const more = (step: string) => (step.includes('keys create') ? ['--no-passphrase'] : [])
  for (const step of steps) {
    const { code, out, err } = await runStep(step, { folder: world.folder, env, more })
    expect({ step, code, err }, out).toEqual({ step, ...expectedExit(out) })
  }
  await world.peer.submit({ documents: world.offered })
  const state = await world.state()
  after(state, names, world.peer)
  expect(trustFreshUntilMs(state) > Date.now()).toBe(leavesJoin !== true)
  await readMirror(world)
}

function filesPublished(step: string): readonly string[] {
  return step.startsWith('instar proposal publish') ? (step.match(/\S+\.json/g) ?? []) : []
}

/** Splits a command that publishes several files into one command per file. This simulates a user who forgets to publish them together. */
function oneByOne(step: string): readonly string[] {
  const files = filesPublished(step)
  if (files.length < 2) return [step]
  const rest = step.split(' ').filter(word => !files.includes(word))
  return files.map(file => [...rest, file].join(' '))
}

/** Exports a mirror, and reads it with an old and a new client. Asserts that both find every version and every halt. */
async function readMirror(at: World): Promise<void> {
  const trusted = await at.state()
  if (trustFreshUntilMs(trusted) < Date.now()) {
    // Renew the timestamp, as a peer with the timestamp key would in a real network.
    const { documents } = await refreshTimestamp(trusted, onlineKeysOf(at), Date.now(), { timestampMs: far.timestamp })
    await at.peer.submit({ documents })
  }
  const env = { INSTAR_DATA: join(at.folder, 'peer') }
  const { code, err } = await runStep('instar network export --mirror mirror', {
    folder: at.folder,
    env,
    more: () => []
  })
  if (code !== 0) throw new Error(err)
  const state = await at.state()
  const versions = listTrustedUpgrades(state).map(each => [`upgrades/${each.version}`, each.descriptorBytes] as const)
  const halts = [...effectiveHaltOrders(state).values()]
  const paths = [...versions.map(([path]) => path), ...halts.map(each => `halt/${each.version}`)]
  const newReader = await createMirrorReader(join(at.folder, 'mirror'), at.server.url, at.folder)
  for (const reader of [at.oldReader, newReader]) {
    const found = await reader.read(paths)
    for (const [path, bytes] of versions) expect(found.get(path)).toBe(Buffer.from(bytes).toString())
    for (const order of halts) expect(JSON.parse(found.get(`halt/${order.version}`) ?? '')).toEqual(order)
  }
}

function onlineKeysOf({ keys }: World) {
  const keystore = keys['online'] ?? keys['keys']!
  return { snapshot: keystore.keysFor('snapshot')[0]!, timestamp: keystore.keysFor('timestamp')[0]! }
}

const straight = (title: string) => title.replaceAll('’', "'")

function caseOf(title: string): Case {
  const found = Object.entries(cases).find(([name]) => straight(name) === title)
  if (found === undefined) throw new Error(`there is no test case for the chapter ${title}`)
  return found[1]
}

async function createWorld(who: Readonly<Record<string, Partial<Record<MetadataRole, number>>>>): Promise<World> {
  const folder = await mkdtemp(join(tmpdir(), 'instar-runbook-'))
  const keys: Record<string, Keystore> = {}
  for (const [person, counts] of Object.entries(who)) {
    keys[person] = await createKeystore(join(folder, person), 'unencrypted', { ...none, ...counts })
  }
  const all = Object.values(keys).flatMap(each => each.keys)
  const keysFor = (role: MetadataRole) => all.flatMap(each => (each.role === role ? (each.signer ?? []) : []))
  const created = await createNetwork({
    keystore: { directory: folder, keys: all, keysFor },
    descriptor: network => descriptorAt({ network, version: 1, previous: network }, 'genesis'),
    nowMs: Date.now() - 1000
  })
  await mkdir(join(folder, 'peer'), { mode: 0o700 })
  const peer = await startFakePeer(join(folder, 'peer'), created.network)
  await peer.submit({ documents: Object.values(created.documents), descriptor: created.descriptor })
  const state = async () => restoreTrustState(created.network, (await peer.trustDocuments()).documents)
  const env = { INSTAR_DATA: join(folder, 'peer') }
  expect(await runStep('instar network export --mirror mirror', { folder, env, more: () => [] })).toMatchObject({
    code: 0
  })
  const server = await serveFolder(join(folder, 'mirror'))
  const oldReader = await createMirrorReader(join(folder, 'mirror'), server.url, folder)
  await oldReader.read(['upgrades/1'])
  const at: World = {
    folder,
    peer,
    keys,
    network: created.network,
    server,
    oldReader,
    offered: [],
    state,
    async submitProposal(make) {
      const trusted = await state()
      await hand(at, await signed(at, make(trusted), trusted, Object.keys(keys)), trusted)
    }
  }
  return at
}

/**
 * Uses stolen keys to sign a document with the highest number that peers accept, so that no genuine document can outrank it. Returns the id
 * of the first key.
 */
async function driveUp(at: World, role: Exclude<MetadataRole, 'root'>, stolen: readonly string[]): Promise<string> {
  const trusted = await at.state()
  const held = trusted[role]!
  const delegator = role === 'halt' || role === 'admission' ? trusted.targets : trusted.roots.at(-1)
  const version = documentNumberLimit(role, delegator!.version) - 1
  const signers = stolen.flatMap(person => at.keys[person]!.keysFor(role))
  const lifeMs = role === 'timestamp' ? far.timestamp : far.others
  const expires = new Date(Date.now() + lifeMs).toISOString().replace(/\.\d+Z$/, 'Z')
  const document = await signDocument({ ...held.signed, version, expires }, signers)
  expect(await at.peer.submit({ documents: [document] })).toMatchObject([{ verdict: 'accept' }])
  return signers[0]!.key.keyId
}

async function signed<P extends Proposal>(
  at: World,
  proposal: P,
  trusted: TrustState,
  who: readonly string[]
): Promise<P> {
  const role = proposal.kind === 'upgrade' ? 'targets' : proposal.kind
  const signers = who.flatMap(person => at.keys[person]!.keysFor(role))
  const ledger = { record: async () => {} }
  let next = proposal
  for (const signer of signers) next = await signProposal(next, { trusted, signer, ledger, nowMs: Date.now() })
  return next
}

async function hand(at: World, proposal: Proposal, trusted: TrustState): Promise<void> {
  const { documents, descriptor } = await buildPublishableDocuments([proposal], trusted, onlineKeysOf(at), Date.now(), {
    timestampMs: far.timestamp
  })
  await at.peer.submit({ documents, ...omitUndefined({ descriptor }) })
}

async function publishVersion(at: World, who: readonly string[], title = 'colours'): Promise<void> {
  const trusted = await at.state()
  await hand(at, await signed(at, upgradeOf(trusted, title), trusted, who), trusted)
  expect(listTrustedUpgrades(await at.state())).toHaveLength(2)
}

function halting(trusted: TrustState, order: 'halt' | 'resume'): Proposal {
  const nowMs = Date.now()
  const said = createHaltOrder(trusted, { version: 1, order, reason: 'it burns', nowMs })
  return createProposal('halt', { orders: [said] }, { trusted, nowMs })
}

function upgradeOf(trusted: TrustState, title: string) {
  const descriptor = descriptorAt(buildNextDescriptorHeader(trusted), title)
  return createProposal('upgrade', { descriptor, manifests: [manifest] }, { trusted, nowMs: Date.now() })
}

const code = 'export default {}'
const manifest: BundleManifest = {
  format: 1,
  files: [{ path: 'set.mjs', bytes: code.length, sha256: sha256Hex(code), chunks: [sha256Hex(code)] }]
}

function descriptorAt(place: { network: string; version: number; previous: string }, title: string): Descriptor {
  const { version } = place
  const deadline = new Date(Date.now() + far.others).toISOString()
  return {
    format: 1,
    ...place,
    title,
    notes: '',
    createdAt: deadline,
    runtime: '>=0.0.0',
    supersedes: [],
    classes: [
      {
        ...(version === 1 ? {} : { oldClass: `Set${version - 1}` }),
        newClass: `Set${version}`,
        bundle: computeBundleId(manifest),
        entry: 'set.mjs',
        compatible: false,
        transform: 'none',
        state: 'managed',
        durability: 'os',
        back: 'none',
        schedule: { strategy: { type: 'eager' }, deadline, deadlineSpreadMs: 0 },
        probationMs: 0,
        stableMs: 0,
        retirement: { quietMs: 0 }
      }
    ]
  }
}
