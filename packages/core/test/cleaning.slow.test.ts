import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { type ClassUpgrade, sha256Hex } from '@instar/formats'
import { propertyRuns } from '../../../test/property-budget.js'
import { type PeerAdmission, type PeerState, previewCleanUp } from '../src/index.js'
import { classUpgrade, createVersionLog, twinUpgrade } from '../../formats/test/descriptors.js'
import { Simulation, type SimulatedPeer } from './simulation.js'

const loses = 'what came last'
/** The test's versions cycle through these rollback modes. */
const kinds: readonly Partial<ClassUpgrade>[] = [{ back: 'copy' }, { back: 'transform', loses }, { back: 'none' }]

type Move =
  | { readonly move: 'publish' | 'wait' | 'cleanAll' }
  | { readonly move: 'kill' | 'boot' | 'clean' | 'rollBack' | 'release'; readonly peer: number }
  | { readonly move: 'restore'; readonly peer: number; readonly which: number; readonly isKilled: boolean }

const peers = 3
const peer = fc.nat(peers - 1)
const moves: fc.Arbitrary<Move> = fc.oneof(
  { weight: 5, arbitrary: fc.record({ move: fc.constantFrom('publish', 'publish', 'cleanAll', 'wait') }) },
  {
    weight: 3,
    arbitrary: fc.record({ move: fc.constantFrom('kill', 'boot', 'boot', 'release', 'clean', 'rollBack'), peer })
  },
  { weight: 1, arbitrary: fc.record({ move: fc.constant('restore'), peer, which: fc.nat(2), isKilled: fc.boolean() }) }
)
const keepMs = 2500
const retentionMs = 500

function world(seed: number): Simulation {
  const oldStates = { keepMs, bytesMax: 250 }
  return new Simulation({
    peers,
    seed,
    policy: { oldStates },
    scarceBundles: { retentionMs },
    timing: { cleanEveryMs: 700, introduceGraceMs: 300, unreachableAfterMs: 300 }
  })
}

const pace: Partial<ClassUpgrade> = {
  probationMs: 10,
  stableMs: 200,
  // The retirement date is in the past, so peers retire a version even if other peers still run it.
  retirement: { quietMs: 0, notAfter: '2026-01-01T00:00:00.000Z' }
}

const log = createVersionLog(7, version => {
  const kind = version === 1 ? {} : kinds[version % kinds.length]
  return { classes: [version % 4 === 0 ? twinUpgrade(version, pace) : classUpgrade(version, { ...pace, ...kind })] }
})

function cleanAll(simulation: Simulation): void {
  for (const each of simulation.peers) each.input({ fact: 'clean' })
}

function pass(simulation: Simulation, ms: number): void {
  const until = simulation.nowMs + ms
  let isOver = false
  const first = simulation.peers[0] as SimulatedPeer
  simulation.always(first, ms, () => (isOver = true))
  simulation.run(() => isOver || simulation.nowMs > until, ms + 1)
}

function act(simulation: Simulation, move: Move, published: { count: number }): void {
  const at = (index: number): SimulatedPeer => simulation.peers[index] as SimulatedPeer
  switch (move.move) {
    case 'publish': {
      const entry = log[published.count]
      if (entry === undefined) return
      published.count++
      return simulation.publish(entry.descriptor)
    }
    case 'wait':
      return pass(simulation, 2000)
    case 'cleanAll':
      return cleanAll(simulation)
    case 'clean':
      return at(move.peer).input({ fact: 'clean' })
    case 'kill':
      return at(move.peer).kill()
    case 'boot':
      if (!at(move.peer).isUp) at(move.peer).boot()
      return
    case 'release':
      return at(move.peer).input({ fact: 'policy', set: {}, unset: ['hold'] })
    case 'rollBack': {
      const { running } = at(move.peer).state
      return at(move.peer).input({ fact: 'operator', word: 'rollBack', version: running })
    }
    case 'restore': {
      const old = at(move.peer).disk.old[move.which]
      const phase = at(move.peer).state.versions.get(at(move.peer).state.running)?.phase
      if (old === undefined || phase === 'trial' || phase === 'rollingBack') return
      // Restart the peer before the restore, so that it finishes any interrupted work. The real restore command does the same.
      at(move.peer).kill()
      at(move.peer).boot()
      at(move.peer).kill()
      return at(move.peer).restore(old, move.isKilled)
    }
  }
}

test('cleanup deletes nothing that a peer still needs, and eventually deletes everything else (§14)', async () => {
  await fc.assert(
    fc.property(fc.nat(), fc.array(moves, { minLength: 12, maxLength: 30, size: 'max' }), (seed, history) => {
      const simulation = world(seed)
      const published = { count: 1 }
      simulation.publish(log[0]!.descriptor)
      // The last peer joins later.
      for (const each of simulation.peers.slice(0, -1)) each.boot()
      for (const move of history) {
        act(simulation, move, published)
        pass(simulation, 700)
      }
      // Late, new and restored peers must all reach the newest version, using only the bundles that the other peers have kept.
      for (const each of simulation.peers) {
        if (!each.isUp) each.boot()
        each.input({ fact: 'policy', set: {}, unset: ['hold'] })
        for (const version of each.state.versions.keys()) each.input({ fact: 'operator', word: 'resume', version })
      }
      simulation.run(
        () =>
          simulation.peers.every(
            each =>
              each.state.running === published.count && each.state.versions.get(published.count)?.phase !== 'trial'
          ),
        200_000
      )
      simulation.run(() => simulation.peers.every(each => each.state.lowest === published.count), 200_000)
      // Clean twice. The first run removes the old states, so the second run can remove their bundles.
      pass(simulation, keepMs + 1000)
      cleanAll(simulation)
      pass(simulation, retentionMs + 1000)
      cleanAll(simulation)
      for (const each of simulation.peers) {
        expect(each.disk.old).toEqual([])
        // All peers now run the newest version. So each one may keep only two bundles: the newest one and the one before it.
        const code = published.count === 1 ? [1] : [published.count - 1, published.count]
        const allowed = code.map(version => sha256Hex(`bundle ${version}`))
        expect(
          [...each.disk.bundles].filter(bundle => !allowed.includes(bundle)),
          each.describe()
        ).toEqual([])
        expect(each.disk.bundles.has(sha256Hex(`bundle ${published.count}`)) || published.count === 1).toBe(true)
      }
    }),
    { numRuns: propertyRuns(8) }
  )
})

/** Starts an isolated peer, and asks after `afterMs` which bundles it would keep. Returns the lowest kept version and the reason. */
function unanswered(
  afterMs: number,
  others: ReadonlyArray<{ readonly floor: number; readonly admission: PeerAdmission }>
) {
  const simulation = new Simulation({ peers: 2, seed: 1, policy: { oldStates: { keepMs: 0, bytesMax: 0 } } })
  const [alone, other] = simulation.peers as [SimulatedPeer, SimulatedPeer]
  alone.boot()
  const history = createVersionLog(3, version => ({ classes: [classUpgrade(version, version === 1 ? {} : pace)] }))
  for (const { descriptor } of history) simulation.publish(descriptor)
  simulation.run(() => alone.isSettledAt(3))
  const state: PeerState = alone.state
  state.synced = false
  state.oldStates = []
  const wallMs = simulation.wallMs()
  const monoMs = state.startedMonoMs + afterMs
  for (const { floor, admission } of others)
    state.roster.set(other.id, {
      announcement: { ...alone.announced!, peer: other.id, floor },
      heardMonoMs: 0,
      silentMonoMs: monoMs - 2 * 86_400_000,
      admission,
      troubleMonoMs: new Map()
    })
  const { bundles, because } = previewCleanUp(state, { wallMs, monoMs }).bundles
  return {
    from: bundles === 'all' ? 'all' : Math.min(...[1, 2, 3].filter(v => bundles.has(sha256Hex(`bundle ${v}`)))),
    because
  }
}

const minuteMs = 60_000
const certified: PeerAdmission = {
  by: 'certificate',
  fromMs: 0,
  untilMs: Number.MAX_SAFE_INTEGER,
  class: 'Counter1',
  groups: [],
  serial: '0'.repeat(32)
}
const stranger: PeerAdmission = { by: 'nothing', code: 'NotAdmitted', reason: 'it has presented no certificate' }

test('an isolated peer keeps all bundles at first, and later uses its stored announcements to decide (§14)', () => {
  expect(unanswered(minuteMs, [])).toMatchObject({
    from: 'all',
    because: expect.stringContaining('2 min') as string
  })
  expect(unanswered(26 * minuteMs, []).from).toBe(2)
  expect(unanswered(26 * minuteMs, [{ floor: 1, admission: stranger }]).from).toBe(2)
  // An isolated peer keeps all bundles for a day if it knows another peer. That peer may reconnect and report peers that need the bundles.
  expect(unanswered(26 * minuteMs, [{ floor: 3, admission: certified }]).from).toBe('all')
  expect(unanswered(1441 * minuteMs, [{ floor: 3, admission: certified }]).from).toBe(2)
  expect(unanswered(1441 * minuteMs, [{ floor: 1, admission: certified }])).toMatchObject({
    from: 1,
    because: expect.stringContaining('may still run version 1') as string
  })
})
