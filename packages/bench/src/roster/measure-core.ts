import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { chainIdPrefix, invariant, parseAnnouncement, type Fact, type Phase, type Strategy } from '@instar/core'
import { announcementOf, type Crowd } from './crowd.js'
import { className, cpuMicros, network, peerId, startWallMs, WaitingCore } from './waiting-core.js'

/** A benchmark scenario: the measured peer waits to upgrade while other peers send announcements. */
export interface Situation {
  readonly strategy: Strategy
  /** The phases that the other peers announce. */
  readonly phases: readonly Phase[]
  /** The phase in which the measured peer waits. */
  readonly waitsIn: Phase
}

/** Processor time for one announcement in microseconds, and memory for one known peer in bytes. */
export type CoreSample = Record<'cpu' | 'strategy' | 'memory', number>

/**
 * The interval between two announcements of one peer in an idle network. This gives the highest cost per announcement. During a real
 * upgrade, announcements arrive faster, so one evaluation of the schedule covers several of them.
 */
const roundMs = 600_000

/**
 * Measures the cost of handling one announcement in three modes. The first is normal operation. The second removes the rate limit on
 * schedule evaluations. The third also recounts all peers for each announcement. Each mode uses about `budgetMicros` of processor time.
 */
export function measureCore(
  { strategy, phases, waitsIn }: Situation,
  size: number,
  budgetMicros: number
): Record<string, CoreSample> {
  const core = new WaitingCore(strategy, waitsIn === 'rehearsing' ? 86_400_000 : 0)
  const ref = (version: number) => ({ version, chainId: chainIdPrefix(core.log, version) ?? '' })
  const peers = Array.from({ length: size }, (_, i) => peerId(String(i)))
  const crowd = { network, className, from: ref(1), to: ref(2), peers, phases }
  let index = 0
  const hear = (fact: Fact): void => {
    core.pass(roundMs / size)
    core.input(fact)
  }
  const measure = (beforeEach?: () => void): Omit<CoreSample, 'memory'> => {
    const firstIndex = index
    let micros = 0
    core.strategyMicros = 0
    for (let length = 1; micros < budgetMicros; length = Math.min(2 * length, 256)) {
      const facts = Array.from({ length }, () => factOf(crowd, index++))
      const before = cpuMicros()
      for (const fact of facts) {
        beforeEach?.()
        hear(fact)
      }
      micros += cpuMicros() - before
    }
    invariant(core.state.versions.get(2)?.phase === waitsIn, `the upgrade must stay in the phase ${waitsIn}`)
    const count = index - firstIndex
    return { cpu: (micros - core.strategyMicros) / count, strategy: core.strategyMicros / count }
  }

  while (index < size) hear(factOf(crowd, index++))
  core.trust(2)
  // The first measurement is a warm-up, which lets V8 optimize the code.
  measure()
  const kept = measure()
  const withoutRest = measure(() => (core.state.schedulesRestMonoMs = -Infinity))
  const recount = measure(() => {
    core.state.schedulesRestMonoMs = -Infinity
    core.state.roster.dropTallies()
  })
  const fullBytes = heapBytes()
  Object.assign(core.state, new WaitingCore(strategy).state)
  const memory = (fullBytes - heapBytes()) / crowd.peers.length
  return {
    tallies: { ...kept, memory },
    'tallies, schedule each time': { ...withoutRest, memory },
    recount: { ...recount, memory }
  }
}

/** Parses the announcement as a peer does, so that it shares no memory with other announcements. */
function factOf(crowd: Crowd, index: number): Fact {
  const parsed = parseAnnouncement(Buffer.from(JSON.stringify(announcementOf(crowd, index))))
  invariant(parsed.verdict === 'accept', 'the benchmark makes valid announcements')
  const serial = Buffer.from(parsed.value.peer.slice(-16)).toString('hex')
  const untilMs = startWallMs + 90 * 86_400_000
  return {
    fact: 'announcement',
    announcement: parsed.value,
    ageMs: 0,
    admission: { by: 'certificate', fromMs: startWallMs, untilMs, class: className, groups: [], serial }
  }
}

function heapBytes(): number {
  setFlagsFromString('--expose-gc')
  runInNewContext('gc(); gc()')
  return process.memoryUsage().heapUsed
}
