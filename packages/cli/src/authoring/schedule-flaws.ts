import { durationWords, partsOf, type Schedule, type SimpleStrategy, type Strategy } from '@instar/core'

/** The data needed to check whether a schedule can ever let a peer upgrade. */
interface Surroundings {
  readonly nowMs: number
  /** Minimum duration of each trial. */
  readonly stableMs: number
  /** The names of all classes at the new version. */
  readonly classes: readonly string[]
  /** The replica groups, each with the maximum number of members that may be down at once. */
  readonly groups: ReadonlyArray<{
    readonly group: string
    readonly limit: number
    readonly members: readonly string[]
  }>
}

/** Returns a sentence that explains why peers could never follow this schedule, or undefined if the schedule is feasible. */
export function flawOfSchedule({ strategy, deadline }: Schedule, around: Surroundings): string | undefined {
  const parts = partsOf(strategy)
  return (
    flawOfFlip(strategy, parts, around) ??
    parts.map(part => flawOfPart(part, Date.parse(deadline), around)).find(flaw => flaw !== undefined)
  )
}

function flawOfPart(part: SimpleStrategy, deadlineMs: number, around: Surroundings): string | undefined {
  const { nowMs, stableMs, classes } = around
  const late = (words: string): string =>
    `${words}, and the deadline is ${new Date(deadlineMs).toISOString()}: give a later --deadline.`
  switch (part.type) {
    case 'at':
    case 'bigFlip':
      return Date.parse(part.time) >= deadlineMs ? late(`The schedule ${part.type} begins at ${part.time}`) : undefined
    case 'gradual':
      return nowMs + part.overMs > deadlineMs
        ? late(`The schedule gradual takes ${durationWords(part.overMs)}`)
        : undefined
    case 'canary': {
      const leastMs = part.stages.length * stableMs
      return nowMs + leastMs >= deadlineMs
        ? late(`The stages of the canary take at least ${durationWords(leastMs)} before the last one begins`)
        : undefined
    }
    case 'afterClass':
      return classes.includes(part.class)
        ? undefined
        : `The schedule afterClass waits for class ${part.class}, and the new version has only ${classes.join(', ')}.`
    default:
      return undefined
  }
}

/** Checks that no availability limit conflicts with the `bigFlip` strategy, which takes all peers down at once. */
function flawOfFlip(
  strategy: Strategy,
  parts: readonly SimpleStrategy[],
  { groups }: Surroundings
): string | undefined {
  if (!parts.some(part => part.type === 'bigFlip')) return undefined
  const rolling = strategy.type === 'all' ? parts.find(part => part.type === 'rolling') : undefined
  if (rolling !== undefined)
    return `bigFlip upgrades all peers at once, and rolling only ${rolling.maxUnavailable} at a time: leave out one of them.`
  const limited = groups.find(({ limit, members }) => limit < members.length)
  return limited === undefined
    ? undefined
    : `bigFlip upgrades all peers at once, and group ${limited.group} allows only ${limited.limit} of its ${limited.members.length} members to be down at the same time: raise the limit with \`instar group set\`, or choose another schedule.`
}
