import { buffer } from 'node:stream/consumers'
import { setImmediate } from 'node:timers/promises'
import type { BundleUploadStatus } from '../../../src/operator/schema/control-types.js'
import type { RehearsalReport } from '../../../src/engine/state-rehearsals.js'
import type { PeerControl } from '../../../src/operator/control/peer-control.js'
import type { ControlEvent } from '../../../src/operator/schema/events.js'
import type { NetworkOverview, RollOut } from '../../../src/operator/schema/roll-out.js'
import type { PeerStatus } from '../../../src/operator/schema/status.js'

export const sampleBundleId = 'b'.repeat(64)

export const sampleStatus: PeerStatus = {
  peer: '12D3KooWself',
  network: 'a'.repeat(64),
  class: 'int-set',
  groups: ['north'],
  labels: {},
  instar: '0.1.0',
  node: process.versions.node,
  epoch: 2,
  joined: true,
  addresses: ['/ip4/127.0.0.1/tcp/4001'],
  running: { version: 1, chainId: 'c'.repeat(16) },
  newest: 2,
  floor: 1,
  served: [1, 2],
  clock: { now: '2026-01-01T00:00:00.000Z' },
  trust: {
    root: 1,
    targets: 2,
    timestamp: 5,
    freshUntil: '2026-01-08T00:00:00.000Z',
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
      since: '2026-01-01T00:00:00.000Z',
      held: false,
      spread: { known: 1, running: 1, failing: 0 }
    },
    {
      version: 2,
      title: 'Colours',
      phase: 'waiting',
      reason: 'rolling: 1 of 1 is upgrading',
      since: '2026-01-01T00:01:00.000Z',
      held: false,
      progress: { stage: 'loaded', done: 1, total: 2 },
      lastPauseMs: 12,
      spread: { known: 1, running: 0, failing: 0 }
    }
  ],
  host: { pid: 4711, plan: 3, uptimeMs: 60_000, restarts: 0, heldCalls: 0 },
  peerCounts: { known: 1, admitted: 1, silent: 0, failing: 0, connected: 1 },
  peers: [
    {
      peer: '12D3KooWother',
      class: 'int-set',
      groups: ['north'],
      labels: {},
      instar: '0.0.0',
      epoch: 1,
      running: 1,
      floor: 1,
      served: [1, 2],
      versions: [{ version: 2, phase: 'transforming' }],
      lastHeardMs: 250,
      reachable: true,
      connected: true,
      admitted: true
    }
  ],
  expiries: [],
  problems: [],
  problemRecords: [],
  needed: [],
  callsPerVersion: { 1: { calls: 10, disallowed: 0, errors: 0 }, 2: { calls: 4, disallowed: 1, errors: 0 } }
}

const sampleRehearsal: RehearsalReport = {
  version: 2,
  stateVersion: 1,
  entries: 1000,
  files: 0,
  bytesBefore: 64_000,
  entriesAfter: 2000,
  bytesAfter: 80_000,
  diskBytes: 160_000,
  copyMs: 40,
  transformMs: 30,
  pauseMs: 55,
  elapsedMs: 2100,
  unread: []
}

export const sampleOverview: NetworkOverview = {
  summary: 'Version 2 is rolling out.',
  level: 'busy',
  reached: '',
  releases: []
}

export const sampleRollOut: RollOut = {
  version: 2,
  title: 'Colours',
  notes: '',
  createdAt: '2026-01-01T00:00:00.000Z',
  signedBy: [],
  upgrades: [],
  outcome: 'underWay',
  summary: sampleOverview.summary,
  actions: [],
  commands: [],
  states: { waiting: 0, upgrading: 1, trial: 0, committed: 0, failed: 0, stopped: 0 },
  waves: [],
  peers: [
    { peer: '12D3KooWother', class: 'Set', running: 1, state: 'upgrading', detail: 'copying', reachable: true, wave: 0 }
  ]
}

export interface FakePeerControl extends PeerControl {
  /** A description of each request so far, in order, such as `approve 2`. */
  readonly asked: string[]
  readonly emit: (event: ControlEvent) => void
  /** Resolves when a client has subscribed to events. */
  readonly watched: () => Promise<void>
  /** If this is set, the next request throws it. */
  failWith: unknown
}

/** Creates a peer control that returns fixed values and records all requests. */
export function createFakePeerControl(): FakePeerControl {
  const listeners = new Set<(event: ControlEvent) => void>()
  const note = (text: string) => {
    fake.asked.push(text)
    const thrown = fake.failWith
    fake.failWith = undefined
    // oxlint-disable-next-line typescript/only-throw-error -- a test may throw anything
    if (thrown !== undefined) throw thrown
  }
  const state = (missing: string[]): BundleUploadStatus => ({
    id: sampleBundleId,
    complete: missing.length === 0,
    missing
  })

  const fake: FakePeerControl = {
    asked: [],
    failWith: undefined,
    emit: event => listeners.forEach(listener => listener(event)),
    async watched() {
      while (listeners.size === 0) await setImmediate()
    },
    status() {
      note('status')
      return sampleStatus
    },
    peers(query) {
      note(`peers ${JSON.stringify(query)}`)
      return { peers: sampleStatus.peers, next: '12D3KooWother' }
    },
    overview() {
      note('overview')
      return sampleOverview
    },
    rollOut(version, limit) {
      note(`rollOut ${version} ${limit}`)
      return sampleRollOut
    },
    history(version, peers) {
      note(`history ${version} ${peers.join(' ')}`)
      return { shares: [], steps: {} }
    },
    why(peer) {
      note(`why ${peer ?? 'self'}`)
      return {
        peer: peer ?? sampleStatus.peer,
        self: peer === undefined,
        summary: 'Version 2 waits.',
        facades: [],
        versions: [
          {
            version: 2,
            title: 'Colours',
            phase: 'waiting',
            summary: 'Waits for its turn.',
            gates: [
              {
                gate: 'limit',
                open: false,
                reason: 'one is upgrading',
                waitsForCount: 1,
                waitsFor: ['12D3KooWother']
              }
            ]
          }
        ],
        faults: []
      }
    },
    approve: async (version, options) => note(`approve ${version}${options?.now === true ? ' now' : ''}`),
    hold: async target => note(`hold ${target}`),
    resume: async target => note(`resume ${target}`),
    async rehearse(version) {
      note(`rehearse ${version ?? 'next'}`)
      return sampleRehearsal
    },
    async copyForBackup() {
      note('backup')
      return { folder: 'backup.new', version: 1, pauseMs: 5 }
    },
    async collectGarbage({ dryRun }) {
      note(`gc ${dryRun}`)
      return { dryRun, removed: [], later: [], kept: [], failed: [] }
    },
    policy() {
      note('policy')
      return [{ rule: 'highestVersion', value: 3, from: 'file' }]
    },
    config: () => {
      note('config')
      return { names: [] }
    },
    changeConfig: async ({ set = {} }) => {
      note('changeConfig')
      return { names: Object.keys(set) }
    },
    async timers(countMax) {
      note(`timers ${countMax}`)
      return []
    },
    async clearTimers(target) {
      note(`clearTimers ${JSON.stringify(target)}`)
      return 1
    },
    async queuedCalls(countMax, peer) {
      note(`queuedCalls ${countMax} ${peer}`)
      return []
    },
    async clearQueuedCalls(target) {
      note(`clearQueuedCalls ${JSON.stringify(target)}`)
      return []
    },
    async deadLetters(countMax, peer) {
      note(`deadLetters ${countMax} ${peer}`)
      return []
    },
    async retryDeadLetters(target, evenIfRun) {
      note(`retryDeadLetters ${JSON.stringify(target)} ${evenIfRun}`)
      return { retried: [], skipped: [] }
    },
    async dropDeadLetters(target) {
      note(`dropDeadLetters ${JSON.stringify(target)}`)
      return []
    },
    async changePolicy(change) {
      note(`changePolicy ${JSON.stringify(change)}`)
      return [{ rule: 'highestVersion', from: 'operator' }]
    },
    retire: async version => note(`retire ${version}`),
    rollBack: async version => note(`rollBack ${version}`),
    async submit({ documents, descriptor }) {
      note(`submit ${documents.map(each => each.byteLength).join('+')} descriptor ${descriptor?.byteLength ?? 'none'}`)
      return documents.map((_, i) => ({ document: `document ${i + 1}`, verdict: 'accept' as const }))
    },
    async submitCertificate(bytes) {
      note(`submitCertificate ${bytes.byteLength}`)
      const notBefore = '2026-01-01T00:00:00.000Z'
      const expires = '2026-03-01T00:00:00.000Z'
      return {
        peer: '12D3KooWother',
        certificate: { serial: '0'.repeat(32), class: 'Set', groups: ['north'], notBefore, expires },
        outcome: 'waits' as const
      }
    },
    async catchUp() {
      note('catchUp')
      return [
        { peer: '12D3KooWother', heads: { targets: { version: 3, hash: 'cc' } } },
        { peer: '12D3KooWsilent', failure: 'It did not answer.' }
      ]
    },
    async trustDocuments() {
      note('trustDocuments')
      return { documents: [new Uint8Array([1, 2, 3])], descriptors: [new Uint8Array([255])] }
    },
    async announcements() {
      note('announcements')
      return [{ envelope: new Uint8Array([7]), ageMs: 60_000 }]
    },
    async hear(announcements) {
      note(`hear ${announcements.map(({ envelope, ageMs }) => `${envelope.byteLength} bytes ${ageMs} ms`).join()}`)
      return [{ document: 'announcement 1', verdict: 'ignore' as const, code: 'Known', detail: 'it is here' }]
    },
    async bundle(id) {
      note(`bundle ${id.slice(0, 4)}`)
      return state(['a.js'])
    },
    async putManifest(_id, manifest) {
      note(`putManifest ${manifest.byteLength} bytes`)
      return state(['a.js'])
    },
    async putFile(_id, path, bytes) {
      let count = 0
      for await (const part of bytes) count += part.byteLength
      note(`putFile ${path} ${count} bytes`)
      return state([])
    },
    async putFiles(_id, bytes) {
      note(`putFiles ${(await buffer(bytes)).byteLength} bytes`)
      return state([])
    },
    async makeDeltas(_id, base) {
      note(`makeDeltas ${base.slice(0, 4)}`)
      return 7
    },
    async copies(_id, keeper) {
      note(`copies ${keeper}`)
      return [{ peer: 'two', complete: false, done: 1, total: 2 }]
    },
    names() {
      note('names')
      return {}
    },
    ticket() {
      note('ticket')
      return 'instar1abc'
    },
    metrics: async () => 'instar_calls_total 1\n',
    async contract(request) {
      note(`contract ${JSON.stringify(request)}`)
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
    async call(request) {
      note(`call ${JSON.stringify(request)}`)
      return { result: { contains: [true] }, peer: '12D3KooWother', version: 2, durationMs: 1.5 }
    },
    async *watch() {
      yield { result: true, isReset: false, id: 'a', peer: '12D3KooWother', class: 'Set', version: 2 }
    },
    async restart() {
      note('restart')
      return { names: [] }
    },
    exec: () => Promise.reject(new Error('the fake has no program')),
    async log({ lines: linesMax }) {
      note(`log ${linesMax}`)
      return { lines: ['one', 'two'], next: '1.1' }
    },
    stop: () => note('stop'),
    subscribe(listener) {
      listeners.add(listener)
      return () => listeners.delete(listener)
    }
  }
  return fake
}
