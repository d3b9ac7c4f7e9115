import { type LifecycleEvent, VersionLifecycle } from '../history/steps.js'
import { joiningNodeName, type NetworkSpecification } from '../network-specification.js'
import { pickRandom, pickRandomInteger, pickWeighted, type Random } from '../random.js'
import type { VersionDefinitions } from '../versions.js'

/** An event in a test network, such as a client's action or a crash. A run skips an event that is impossible when it is due. */
export type NetworkEvent =
  | { readonly kind: 'action'; readonly name: string; readonly number: number }
  | { readonly kind: 'switch'; readonly node: string; readonly step: LifecycleEvent }
  | { readonly kind: 'crash' | 'restart' | 'disconnect' | 'reconnect' | 'join' | 'remove'; readonly node: string }
  | { readonly kind: 'rest' }

/** An event, and the pause before it. The seed determines all random choices until the next step. */
export type NetworkStep = NetworkEvent & { readonly pauseMs: number; readonly seed: number }

/**
 * The planned steps of one generated test with several nodes. After the last step, the check ends all injected faults and calls the
 * author's final check, `atRest`.
 */
export interface NetworkScenario {
  /** The version with which the nodes of the checked class begin. */
  readonly start: number
  /** If true, the nodes of the checked class begin the test by serving both their own version and the next one. */
  readonly isIntroduced: boolean
  readonly slowShare: number
  readonly clocksAheadMs: Readonly<Record<string, number>>
  readonly steps: readonly NetworkStep[]
}

/**
 * Lists of possible pauses between steps. Each generated test draws its pauses from one list. The three lists produce simultaneous calls,
 * calls in quick succession, and calls between which timers fire.
 */
const pausePatternsMs = [
  [0, 0, 0, 0, 3, 20],
  [0, 2, 10, 25, 50, 200],
  [0, 5, 30, 30, 300, 2000, 6000]
]

/** Generates a scenario. Each one leaves out some actions and faults, so that the remaining ones interact more often (swarm testing). */
export function generateNetworkScenario(
  versions: VersionDefinitions,
  network: NetworkSpecification,
  random: Random
): NetworkScenario {
  const previous = Math.max(versions.length - 1, 1)
  const start = pickRandom([1, previous, previous, versions.length], random)
  const isIntroduced = random() < 0.6
  const lives = new Map(network.nodes.map(name => [name, new VersionLifecycle({ versions }, start)]))
  for (const life of lives.values())
    if (isIntroduced && life.canApply(versionIntroductionEvent)) life.apply(versionIntroductionEvent)
  for (const [name, versions] of Object.entries(network.others ?? {}))
    lives.set(name, new VersionLifecycle({ versions }))
  const skewMs = random() < 0.3 ? (network.clockSkewMs ?? 0) : 0
  const clocksAheadMs = Object.fromEntries([...lives.keys()].map(name => [name, pickRandom([0, skewMs], random)]))
  const pauses = pickRandom(pausePatternsMs, random)
  const events = generateEvents(network, lives, () => new VersionLifecycle({ versions }, start), random)
  const steps = events.map(event => ({ ...event, pauseMs: pickRandom(pauses, random), seed: random() }))
  return { start, isIntroduced, slowShare: pickRandom([0, 0.1, 0.3, 0.5], random), clocksAheadMs, steps }
}

export const versionIntroductionEvent: LifecycleEvent = { event: 'introduce' }
const upgradeEvent: LifecycleEvent = { event: 'upgrade', by: 1 }
const switchEvents: readonly LifecycleEvent[] = [
  versionIntroductionEvent,
  upgradeEvent,
  upgradeEvent,
  { event: 'rollBack' },
  { event: 'commit' }
]

function generateEvents(
  network: NetworkSpecification,
  lives: Map<string, VersionLifecycle>,
  createLife: () => VersionLifecycle,
  random: Random
): readonly NetworkEvent[] {
  const isAllowed = (kind: string): boolean => !(network.without ?? []).some(each => each === kind)
  const all = Object.keys(network.actions)
  const actions = [pickRandom(all, random), ...all.filter(() => random() < 0.7)]
  const faults = (['crash', 'disconnect'] as const).filter(isAllowed)
  const [faultWeight, switchWeight] = [faults.length * pickRandom([0, 0.5, 1.5], random), pickRandom([1, 4], random)]
  const events: NetworkEvent[] = []
  const recoveries: NetworkEvent[] = []

  const act = (): unknown =>
    events.push({ kind: 'action', name: pickRandom(actions, random), number: events.length + 1 })
  const recover = (): unknown =>
    events.push(...recoveries.splice(pickRandomInteger(0, recoveries.length - 1, random), 1))
  const fail = (): void => {
    const [kind, node] = [pickRandom(faults, random), pickRandom([...lives.keys()], random)]
    events.push({ kind, node })
    recoveries.push({ kind: kind === 'crash' ? 'restart' : 'reconnect', node })
  }
  const switchNode = (): void => {
    const [node, life] = pickRandom([...lives], random)
    const possible = switchEvents.filter(step => isAllowed(step.event) && life.canApply(step))
    if (possible.length === 0) return
    const step = pickRandom(possible, random)
    life.apply(step)
    events.push({ kind: 'switch', node, step })
  }
  const addRandomEvents = (): void => {
    for (let left = pickRandomInteger(4, 25, random); left > 0; left--) {
      const failing = recoveries.length < 2 ? faultWeight : 0
      pickWeighted(
        [
          [10, act],
          [switchWeight, switchNode],
          [failing, fail],
          [1.5 * recoveries.length, recover]
        ],
        random
      )()
    }
  }

  addRandomEvents()
  const middle = pickRandom(['join', 'join', 'remove', 'rest', 'rollOut', 'nothing'].filter(isAllowed), random)
  if (middle === 'join') {
    events.push({ kind: 'join', node: joiningNodeName })
    lives.set(joiningNodeName, createLife())
  }
  if (middle === 'remove') events.push({ kind: 'remove', node: pickRandom(network.nodes, random) })
  if (middle === 'rest') events.push({ kind: 'rest' })
  for (const [node, life] of middle === 'rollOut' ? lives : []) {
    if (!life.canApply(upgradeEvent)) continue
    life.apply(upgradeEvent)
    events.push({ kind: 'switch', node, step: upgradeEvent })
  }
  addRandomEvents()
  return events
}

/** Simplifies a failed scenario. @param fails runs a variant, and returns the steps that ran if it fails in the same way */
export async function shrinkNetworkScenario(
  failed: NetworkScenario,
  fails: (scenario: NetworkScenario) => Promise<NetworkScenario | undefined>
): Promise<void> {
  let scenario = failed
  const attempt = async (change: Partial<NetworkScenario>): Promise<boolean> => {
    const simpler = await fails({ ...scenario, ...change })
    scenario = simpler ?? scenario
    return simpler !== undefined
  }
  // Most failures need only a few kinds of step, so removing whole kinds first saves many runs.
  const kindOf = (step: NetworkStep): string => (step.kind === 'action' ? `action ${step.name}` : step.kind)
  for (const kind of new Set(scenario.steps.map(kindOf)))
    await attempt({
      steps: scenario.steps.reduceRight(
        (left, step, i) => (kindOf(step) === kind ? withoutSteps(left, i, 1) : left),
        scenario.steps
      )
    })
  for (let size = Math.ceil(scenario.steps.length / 2); size >= 1; size = Math.ceil(size / 2)) {
    const before = scenario
    if (scenario.slowShare > 0) await attempt({ slowShare: 0 })
    if (Object.values(scenario.clocksAheadMs).some(ms => ms > 0)) await attempt({ clocksAheadMs: {} })
    for (let from = scenario.steps.length - size; from >= 0; from -= size)
      if (from < scenario.steps.length) await attempt({ steps: withoutSteps(scenario.steps, from, size) })
    if (size === 1 && scenario === before) break
  }
  if (scenario.isIntroduced) await attempt({ isIntroduced: false })
  await attempt({ steps: scenario.steps.map(step => ({ ...step, pauseMs: Math.min(step.pauseMs, 50) })) })
}

/**
 * Removes steps, and adds their pauses to the next remaining step. So the later steps still happen at the same times, and in the same order
 * relative to timers and messages.
 */
function withoutSteps(steps: readonly NetworkStep[], from: number, count: number): readonly NetworkStep[] {
  const pauseMs = steps.slice(from, from + count + 1).reduce((sum, step) => sum + step.pauseMs, 0)
  return steps.toSpliced(from, count).map((step, i) => (i === from ? { ...step, pauseMs } : step))
}
