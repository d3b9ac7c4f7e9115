import { buffer } from 'node:stream/consumers'
import { computeBundleId, encodeTicket, InstarError, omitUndefined, parseBundleManifest } from '@instar/formats'
import { ControlServer } from '@instar/node'
import type {
  ControlEvent,
  GarbageItem,
  NeighbourTrustDocumentVersions,
  PeerControl,
  PeerStatus,
  WatchedResult
} from '@instar/node/control'
import {
  createEmptyTrustState,
  listTrustedUpgrades,
  parseCertificate,
  verifyTrustDocument
} from '@instar/signer/internal'
import { pino } from 'pino'
import { sampleOverview, sampleRollOut } from '../../node/test/operator/control/fake-peer-control.js'

const self = '12D3KooWGzAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAhere'
const other = '12D3KooWGzBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBother'

export interface FakePeer extends PeerControl {
  /** A log of the state-changing requests that the fake peer received, such as `approve 2`. */
  readonly asked: string[]
  /** Overrides for fields of the fake status. */
  readonly changes: Partial<PeerStatus>
  /** The peers that the schedule of version 2 waits for. */
  waitsFor: readonly string[]
  /** If set, the fake reports that the version has failed at these peers. They block the health gate, which is checked before the schedule. */
  failedPeers?: string[]
  readonly certificates: Uint8Array[]
  readonly emit: (event: ControlEvent) => void
  /** Documents that this peer lacks, and receives from connected peers when it catches up. */
  readonly ahead: Uint8Array[]
  /** The responses of connected peers when this peer requests their newest documents. At first, no peer is connected. */
  readonly neighbours: NeighbourTrustDocumentVersions[]
  readonly stuck: GarbageItem[]
  /** Whether the peer keeps running after a request to stop. */
  stays: boolean
  callFailure: Error | undefined
  /** One list of results for each future subscription. A subscription's stream ends after its last result, as it would when the peer restarts. */
  readonly watched: Array<Array<Pick<WatchedResult, 'result' | 'isReset' | 'id'> | Error>>
  readonly close: () => Promise<void>
}

/**
 * Starts the real control server in the given data directory, with a fake peer behind it. The fake verifies trust documents like a real
 * peer and stores bundles in memory. All its other responses are made-up test data.
 *
 * @param answer can change each response of the control API
 */
export async function startFakePeer(
  dataDirectory: string,
  network = 'a'.repeat(64),
  answer: <T>(given: T) => T = given => given
): Promise<FakePeer> {
  const listeners = new Set<(event: ControlEvent) => void>()
  const bundles = new Map<string, { paths: string[]; files: Set<string> }>()
  const documents: Uint8Array[] = []
  let state = createEmptyTrustState(network)

  const bundleState = (id: string) => {
    const bundle = bundles.get(id)
    const missing = bundle?.paths.filter(path => !bundle.files.has(path)) ?? []
    return { id, complete: bundle !== undefined && missing.length === 0, missing }
  }
  const knownHere = (peer: string) => {
    if (peer !== self && peer !== other) throw new InstarError('BadInput', `${peer} is not known here.`)
    return peer
  }

  const control: PeerControl = {
    status: () => ({
      ...createSampleStatus(network),
      newest: Math.max(2, listTrustedUpgrades(state).length),
      ...fake.changes
    }),
    peers: ({ after = '', limit }) => {
      const found = fake.status().peers.filter(({ peer }) => peer > after)
      const last = found[limit - 1]
      return { peers: found.slice(0, limit), ...omitUndefined({ next: last?.peer }) }
    },
    rollOut(version = 2) {
      if (version > 2) throw new InstarError('UnknownVersion', `Version ${version} is not known here.`)
      const peers = fake.status().peers.map(({ peer }) => ({ ...sampleRollOut.peers[0]!, peer }))
      return { ...sampleRollOut, peers, states: { ...sampleRollOut.states, upgrading: peers.length } }
    },
    overview: () => sampleOverview,
    history: () => ({ shares: [], steps: {} }),
    async rehearse(version = 2) {
      const measured = { copyMs: 20, transformMs: 30, pauseMs: 40, elapsedMs: 100 }
      const sizes = { entries: 7, files: 0, bytesBefore: 700, entriesAfter: 7, bytesAfter: 900, diskBytes: 900 }
      return { version, stateVersion: 1, ...sizes, ...measured, unread: [] }
    },
    copyForBackup: async () => ({ folder: 'backup.new', version: 1, pauseMs: 5 }),
    async collectGarbage({ dryRun }) {
      const garbage = (name: string, bytes: number, because: string) => ({
        kind: 'bundle' as const,
        name,
        bytes,
        because
      })
      const none = { removed: [], later: [], failed: [] }
      const kept = [garbage('2 bundles', 3000, 'everything from version 1 on stays: this peer runs version 1')]
      fake.asked.push(dryRun ? 'gc --dry-run' : 'gc')
      if (dryRun) return { ...none, dryRun, removed: [garbage('c'.repeat(64), 2100, 'no version names it')], kept }
      return { ...none, dryRun, failed: fake.stuck, kept }
    },
    async submitCertificate(bytes) {
      const { serial, class: name, groups, notBeforeMs, expiresMs, peer } = parseCertificate(bytes, network)
      fake.certificates.push(bytes)
      const time = (ms: number): string => new Date(ms).toISOString()
      return {
        peer,
        certificate: {
          serial,
          class: name,
          groups: [...groups],
          notBefore: time(notBeforeMs),
          expires: expiresMs === Infinity ? undefined : time(expiresMs)
        },
        outcome: 'waits'
      }
    },
    why: (peer = self, limit) => ({
      peer: knownHere(peer),
      self: peer === self,
      summary: 'It runs version 1; version 2 waits.',
      facades: [
        { version: 1, role: 'object' },
        { version: 2, role: 'future', model: 'shadowed' }
      ],
      versions: [
        {
          version: 2,
          title: 'Colours',
          phase: 'waiting',
          summary: 'It waits for its turn.',
          back: 'NONE: a peer that has upgraded stays on the new version',
          gates: [
            { gate: 'trust', open: true, reason: 'Fresh.', waitsForCount: 0, waitsFor: [] },
            ...(fake.failedPeers === undefined
              ? []
              : [
                  {
                    gate: 'health' as const,
                    open: false,
                    reason: 'It has failed.',
                    waitsForCount: fake.failedPeers.length,
                    waitsFor: fake.failedPeers
                  }
                ]),
            {
              gate: 'schedule',
              open: false,
              reason: 'One peer upgrades at a time.',
              waitsForCount: fake.waitsFor.length,
              waitsFor: fake.waitsFor.slice(0, limit)
            }
          ]
        }
      ],
      faults:
        peer === self
          ? [
              {
                class: 'Set',
                version: 2,
                role: 'future',
                method: 'paint',
                kind: 'OutOfContract',
                count: 3,
                last: new Date(Date.now() - 5000).toISOString(),
                cause: 'It threw.'
              }
            ]
          : []
    }),
    approve: async (version, options) =>
      void fake.asked.push(`approve ${version}${options?.now === true ? ' now' : ''}`),
    hold: async target => void fake.asked.push(`hold ${target}`),
    async resume(target) {
      fake.asked.push(`resume ${target}`)
      fake.changes.versions = fake.status().versions.map(each => ({ ...each, held: false }))
    },
    policy: () => [
      { rule: 'highestVersion', from: 'operator' },
      { rule: 'windows', from: 'file', value: [{ days: ['sat'], from: '22:00', to: '06:00', zone: 'Europe/Berlin' }] },
      { rule: 'oldStates', from: 'default', value: { keepMs: 604_800_000, bytesMax: 10 * 2 ** 30 } }
    ],
    config: () => ({ names: [] }),
    changeConfig: async ({ set = {} }) => ({ names: Object.keys(set) }),
    timers: async () => [],
    clearTimers: async () => 0,
    queuedCalls: async () => [],
    clearQueuedCalls: async () => [],
    deadLetters: async () => [],
    retryDeadLetters: async (_target, evenIfRun) => {
      const call = {
        id: 'a1',
        peer: other,
        className: 'Set',
        version: 1,
        method: 'insert',
        queued: new Date(0).toISOString()
      }
      return evenIfRun
        ? { retried: [{ ...call, cause: 'unknownOutcome', mayHaveRun: true }], skipped: [] }
        : { retried: [], skipped: [{ id: call.id, why: 'mayHaveRun' }] }
    },
    dropDeadLetters: async () => [],
    async changePolicy(change) {
      fake.asked.push(`policy ${JSON.stringify(change)}`)
      return fake.policy()
    },
    async retire(version, isDryRun) {
      if (!isDryRun) fake.asked.push(`retire ${version}`)
    },
    rollBack: async version => void fake.asked.push(`rollBack ${version}`),
    async submit(submission) {
      const all = [...submission.documents, ...(submission.descriptor === undefined ? [] : [submission.descriptor])]
      return all.map((document, i) => {
        const result = verifyTrustDocument(state, document, Date.now())
        state = result.state
        if (result.verdict.verdict === 'accept') documents.push(document)
        const refusal =
          result.verdict.verdict === 'accept' ? {} : { code: result.verdict.code, detail: result.verdict.detail }
        return { document: `document ${i + 1}`, verdict: result.verdict.verdict, ...refusal }
      })
    },
    async catchUp() {
      await fake.submit({ documents: fake.ahead.splice(0) })
      return fake.neighbours
    },
    trustDocuments: async () => ({ documents, descriptors: [] }),
    announcements: async () => [],
    hear: async announcements =>
      announcements.map((_, i) => ({ document: `announcement ${i + 1}`, verdict: 'ignore' as const, code: 'Known' })),
    bundle: async id => bundleState(id),
    async putManifest(id, manifest) {
      const read = parseBundleManifest(manifest, id)
      if (read.verdict !== 'accept' || computeBundleId(read.value) !== id) throw new InstarError('BundleInvalid', 'No.')
      bundles.set(id, { paths: read.value.files.map(file => file.path), files: new Set() })
      return bundleState(id)
    },
    async putFile(id, path, bytes) {
      let count = 0
      for await (const part of bytes) count += part.byteLength
      fake.asked.push(`putFile ${path} ${count > 0 ? 'with bytes' : 'empty'}`)
      bundles.get(id)?.files.add(path)
      return bundleState(id)
    },
    async putFiles(id, bytes) {
      fake.asked.push(`putFiles ${(await buffer(bytes)).byteLength > 0 ? 'with bytes' : 'empty'}`)
      for (const path of bundleState(id).missing) bundles.get(id)?.files.add(path)
      return bundleState(id)
    },
    makeDeltas: async () => 0,
    copies: async () => [],
    names: () => ({}),
    ticket: () => encodeTicket({ network, addresses: ['/ip4/127.0.0.1/tcp/4001'] }),
    metrics: async () => 'instar_calls_total 1\n',
    async contract(request) {
      return {
        peer: request.peer ?? '12D3KooWother',
        className: 'Set',
        version: request.version ?? 2,
        role: 'past',
        methods: [
          { name: 'contains', kind: 'query' },
          { name: 'size', kind: 'query', disallowed: 'nobody counts here' }
        ]
      }
    },
    async call({ peer, class: className, version, method, args }) {
      fake.asked.push(`call ${JSON.stringify([method, args, peer?.slice(-5), className, version])}`)
      if (fake.callFailure !== undefined) throw fake.callFailure
      return { result: { echo: args }, peer: peer ?? self, version: version ?? 1, durationMs: 2 }
    },
    async *watch({ peer = self, version, method, args, lastEventId }) {
      fake.asked.push(`watch ${JSON.stringify([method, args, version, lastEventId])}`)
      for (const event of fake.watched.shift() ?? []) {
        if (event instanceof Error) throw event
        yield { ...event, peer, class: 'Set', version: version ?? 1 }
      }
    },
    log: async ({ lines }) => ({ lines: [`${lines} lines were asked for`], next: '1.1' }),
    restart: async () => ({ names: [] }),
    exec: () => Promise.reject(new Error('the fake has no program')),
    stop() {
      fake.asked.push('stop')
      // A real peer would exit now, which would also stop its control server.
      if (!fake.stays) setImmediate(() => server.release())
    },
    subscribe(listener) {
      listeners.add(listener)
      return () => listeners.delete(listener)
    }
  }

  const server = new ControlServer({
    control: new Proxy(control, {
      get:
        (of, name: keyof PeerControl) =>
        (...given: never[]) => {
          const answered = (of[name] as (...given: never[]) => unknown)(...given)
          return answered instanceof Promise ? answered.then(answer) : answer(answered)
        }
    }),
    dataDirectory,
    instar: '0.3.0',
    log: pino({ enabled: false }),
    now: Date.now
  })
  const fake: FakePeer = {
    ...control,
    asked: [],
    ahead: [],
    stuck: [],
    neighbours: [],
    changes: {},
    waitsFor: [other],
    certificates: [],
    stays: false,
    callFailure: undefined,
    watched: [],
    emit: event => listeners.forEach(listener => listener(event)),
    close: () => server.stop()
  }
  await server.start()
  return fake
}

function createSampleStatus(network: string): PeerStatus {
  const since = new Date(Date.now() - 5000).toISOString()
  return {
    peer: self,
    network,
    class: 'int-set',
    groups: ['north'],
    labels: { region: 'eu' },
    instar: '0.3.0',
    node: process.versions.node,
    epoch: 1,
    joined: true,
    addresses: ['/ip4/127.0.0.1/tcp/4001'],
    running: { version: 1, chainId: 'c'.repeat(16) },
    newest: 2,
    floor: 1,
    served: [1, 2],
    clock: { now: new Date().toISOString() },
    trust: {
      root: 1,
      targets: 2,
      timestamp: 5,
      freshUntil: '2030-01-01T00:00:00.000Z',
      fresh: true,
      expired: [],
      forks: [],
      forkSides: [],
      halts: [],
      decisions: []
    },
    admission: { admitted: true, revoked: 0, excluded: [], groups: [] },
    audit: { seq: 12, hash: 'ab'.repeat(32) },
    versions: [
      {
        version: 1,
        title: 'Genesis',
        phase: 'committed',
        since,
        held: false,
        spread: { known: 1, running: 1, failing: 0 }
      },
      {
        version: 2,
        title: 'Colours',
        phase: 'waiting',
        reason: 'waits for …other',
        since,
        held: true,
        spread: { known: 1, running: 0, failing: 0 }
      }
    ],
    host: {
      pid: 4711,
      plan: 1,
      uptimeMs: 60_000,
      restarts: 0,
      heldCalls: 0,
      stateBytes: 12_345,
      outbox: { waiting: 2, delivered: 7, refused: 0, givenUp: 1 }
    },
    expiries: [],
    peerCounts: { known: 1, admitted: 1, silent: 0, failing: 0, connected: 1 },
    peers: [
      {
        peer: other,
        class: 'int-set',
        groups: [],
        labels: {},
        instar: '0.3.0',
        epoch: 3,
        running: 1,
        floor: 1,
        served: [1, 1],
        versions: [{ version: 2, phase: 'transforming' }],
        lastHeardMs: 250,
        reachable: true,
        connected: true,
        admitted: true
      }
    ],
    problems: ['The disk is nearly full.'],
    problemRecords: [{ code: 'disk', text: 'The disk is nearly full.' }],
    needed: [],
    callsPerVersion: { 1: { calls: 3, disallowed: 1, errors: 0 } }
  }
}
