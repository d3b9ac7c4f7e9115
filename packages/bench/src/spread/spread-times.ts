import { phases, type Phase } from '@instar/core'

/**
 * The unit of each metric. Each metric is the time from the publication of an upgrade until all receiving peers have reached a given phase.
 */
export const spreadUnits = { known: 'ms', 'bundle complete': 'ms', introduced: 'ms' } as const

export type SpreadSample = Record<keyof typeof spreadUnits, number>

/** For each metric, the phase at which timing stops. A peer enters `rehearsing` once it has downloaded the whole bundle. */
const phaseOf: Readonly<Record<keyof SpreadSample, Phase>> = {
  known: 'known',
  'bundle complete': 'rehearsing',
  introduced: 'introduced'
}

/** Computes the times for one upgrade. @throws Error if a peer never reached one of the phases */
export function spreadTimes(
  publisher: ReadonlyMap<Phase, number>,
  others: ReadonlyArray<ReadonlyMap<Phase, number>>
): SpreadSample {
  const start = reached(publisher, 'known')
  const last = (metric: keyof SpreadSample): number =>
    Math.max(...others.map(began => reached(began, phaseOf[metric]) - start))
  return { known: last('known'), 'bundle complete': last('bundle complete'), introduced: last('introduced') }
}

/** Returns when a peer entered a phase. If the peer skipped that phase, returns when it entered the next one. */
export function reached(began: ReadonlyMap<Phase, number>, phase: Phase): number {
  const at = Math.min(
    ...[...began].filter(([each]) => phases.indexOf(each) >= phases.indexOf(phase)).map(([, at]) => at)
  )
  if (!Number.isFinite(at)) throw new Error(`a peer never reached ${phase}, only ${[...began.keys()].join(', ')}`)
  return at
}
