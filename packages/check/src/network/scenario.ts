import { Life, type LifeEvent } from '../history/steps.js'
import { newcomer, type NetworkSpecification } from '../network-specification.js'
import { between, pick, pickWeighted, type Random } from '../random.js'
import type { Versions } from '../versions.js'

/** An event in a test network, such as a client's action or a crash. A run skips an event that is impossible when it is due. */
export type NetworkEvent =
  | { readonly kind: 'action'; readonly name: string; readonly number: number }
  | { readonly kind: 'switch'; readonly node: string; readonly step: LifeEvent }
  | { readonly kind: 'crash' | 'restart' | 'disconnect' | 'reconnect' | 'join' | 'remove'; readonly node: string }
  | { readonly kind: 'rest' }

/** An event, and the pause before it. The seed determines all random choices until the next step. */
export type NetworkStep = NetworkEvent & { readonly pauseMs: number; readonly seed: number }

/** The planned steps of one history with several nodes. After the last step, the check ends all faults and calls `atRest`. */
export interface Scenario {
  /** The version with which the nodes of the checked class begin. */
  readonly start: number
  /** Whether the nodes of the checked class also serve the next version from the start. */
  readonly isIntroduced: boolean
  readonly slowShare: number
  readonly clocksAheadMs: Readonly<Record<string, number>>
  readonly steps: readonly NetworkStep[]
}

/**
 * The sets of pauses between steps, of which each history uses one. They produce simultaneous calls, calls in quick succession, or calls
 * between which timers fire.
 */
const paces = [
  [0, 0, 0, 0, 3, 20],
  [0, 2, 10, 25, 50, 200],
  [0, 5, 30, 30, 300, 2000, 6000]
]

/** Generates a scenario. Each one leaves out some actions and faults, so that the remaining ones interact more often (swarm testing). */
export function generateScenario(versions: Versions, network: NetworkSpecification, random: Random): Scenario {
  const previous = Math.max(versions.length - 1, 1)
  const start = pick([1, previous, previous, versions.length], random)
  const isIntroduced = random() < 0.6
  const lives = new Map(network.nodes.map(name => [name, new Life({ versions }, start)]))
  for (const life of lives.values()) if (isIntroduced && life.allows(introduce)) life.take(introduce)
  for (const [name, versions] of Object.entries(network.others ?? {})) lives.set(name, new Life({ versions }))
  const skewMs = random() < 0.3 ? (network.clockSkewMs ?? 0) : 0
  const clocksAheadMs = Object.fromEntries([...lives.keys()].map(name => [name, pick([0, skewMs], random)]))
  const pauses = pick(paces, random)
  const events = generateEvents(network, lives, () => new Life({ versions }, start), random)
  const steps = events.map(event => ({ ...event, pauseMs: pick(pauses, random), seed: random() }))
  return { start, isIntroduced, slowShare: pick([0, 0.1, 0.3, 0.5], random), clocksAheadMs, steps }
}

export const introduce: LifeEvent = { event: 'introduce' }
const upgrade: LifeEvent = { event: 'upgrade', by: 1 }
const switches: readonly LifeEvent[] = [introduce, upgrade, upgrade, { event: 'rollBack' }, { event: 'commit' }]

function generateEvents(
  network: NetworkSpecification,
  lives: Map<string, Life>,
  createLife: () => Life,
  random: Random
): readonly NetworkEvent[] {
  const isAllowed = (kind: string): boolean => !(network.without ?? []).some(each => each === kind)
  const all = Object.keys(network.actions)
  const actions = [pick(all, random), ...all.filter(() => random() < 0.7)]
  const faults = (['crash', 'disconnect'] as const).filter(isAllowed)
  const [faultWeight, switchWeight] = [faults.length * pick([0, 0.5, 1.5], random), pick([1, 4], random)]
  const events: NetworkEvent[] = []
  const recoveries: NetworkEvent[] = []

  const act = (): unknown => events.push({ kind: 'action', name: pick(actions, random), number: events.length + 1 })
  const recover = (): unknown => events.push(...recoveries.splice(between(0, recoveries.length - 1, random), 1))
  const fail = (): void => {
    const [kind, node] = [pick(faults, random), pick([...lives.keys()], random)]
    events.push({ kind, node })
    recoveries.push({ kind: kind === 'crash' ? 'restart' : 'reconnect', node })
  }
  const switchNode = (): void => {
    const [node, life] = pick([...lives], random)
    const possible = switches.filter(step => isAllowed(step.event) && life.allows(step))
    if (possible.length === 0) return
    const step = pick(possible, random)
    life.take(step)
    events.push({ kind: 'switch', node, step })
  }
  const addSome = (): void => {
    for (let left = between(4, 25, random); left > 0; left--) {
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

  addSome()
  const middle = pick(['join', 'join', 'remove', 'rest', 'rollOut', 'nothing'].filter(isAllowed), random)
  if (middle === 'join') {
    events.push({ kind: 'join', node: newcomer })
    lives.set(newcomer, createLife())
  }
  if (middle === 'remove') events.push({ kind: 'remove', node: pick(network.nodes, random) })
  if (middle === 'rest') events.push({ kind: 'rest' })
  for (const [node, life] of middle === 'rollOut' ? lives : []) {
    if (!life.allows(upgrade)) continue
    life.take(upgrade)
    events.push({ kind: 'switch', node, step: upgrade })
  }
  addSome()
  return events
}

/** Simplifies a failed scenario. @param fails runs a variant, and returns the steps that ran if it fails in the same way */
export async function shrinkScenario(
  failed: Scenario,
  fails: (scenario: Scenario) => Promise<Scenario | undefined>
): Promise<void> {
  let scenario = failed
  const attempt = async (change: Partial<Scenario>): Promise<boolean> => {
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

/** Removes steps, and adds their pauses to the next step. So later steps keep their times, and their order relative to timers and messages. */
function withoutSteps(steps: readonly NetworkStep[], from: number, count: number): readonly NetworkStep[] {
  const pauseMs = steps.slice(from, from + count + 1).reduce((sum, step) => sum + step.pauseMs, 0)
  return steps.toSpliced(from, count).map((step, i) => (i === from ? { ...step, pauseMs } : step))
}
