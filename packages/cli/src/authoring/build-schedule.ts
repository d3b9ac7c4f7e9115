import { resolve } from 'node:path'
import type { BuiltBundle } from '@instar/bundler'
import type { AvailabilityGroup } from '@instar/core'
import {
  flattenStrategy,
  formatDuration,
  InstarError,
  messageOf,
  type Schedule,
  type SimpleStrategy,
  type Strategy
} from '@instar/formats'
import { ScheduleSandbox } from '@instar/node/schedule'
import type { BuiltSchedule } from '@instar/planner'
import type { Io } from '../io.js'
import type { SimpleStrategyArgument, StrategyArgument } from '../options/schedule.js'
import { type Situation, situationToScheduleInputs } from './situation.js'

/** The sandbox in which this CLI process runs all scheduling functions. */
export const sharedScheduleSandbox = new ScheduleSandbox()

/**
 * Builds the scheduling functions of a strategy, and makes one test call to each. A failed call causes only a warning, because the function
 * may need labels that only real peers have.
 *
 * @throws InstarError `BundleBuildFailed`, `BundleLoadFailed`
 */
export async function buildSchedule(written: StrategyArgument, io: Pick<Io, 'cwd' | 'now'>): Promise<BuiltSchedule> {
  const bundles: BuiltBundle[] = []
  const hints: string[] = []

  async function buildPart(part: SimpleStrategyArgument): Promise<SimpleStrategy> {
    if (part.type !== 'module') return part
    const { built, decide } = await buildSchedulingFunction(resolve(io.cwd, part.path), io.now())
    bundles.push(built)
    await decide({ now: io.now() }).catch((thrown: unknown) =>
      hints.push(
        `${part.path} failed in a test call: ${messageOf(thrown)}. The example peer had no labels and knew no other peer. A peer waits as long as the function fails.`
      )
    )
    return { type: 'function', bundle: built.bundle, entry: built.entry }
  }

  async function buildStrategy(): Promise<Strategy> {
    if (written.type === 'firstThen')
      return { ...written, first: await buildPart(written.first), others: await buildPart(written.others) }
    if (!('of' in written)) return buildPart(written)
    const of: SimpleStrategy[] = []
    for (const part of written.of) of.push(await buildPart(part))
    return { type: written.type, of }
  }

  return { strategy: await buildStrategy(), bundles, hints }
}

/**
 * Builds a scheduling function, and checks that it loads. The returned `decide` runs the function in the sandbox.
 *
 * @throws InstarError `BundleBuildFailed`, `BundleLoadFailed`
 */
export async function buildSchedulingFunction(module: string, nowMs: number) {
  const { buildScheduleBundle } = await import('@instar/bundler')
  const built = await buildScheduleBundle(module)
  await sharedScheduleSandbox.load(built.code, nowMs).catch((cause: unknown) => {
    const message = `The scheduling function ${module} cannot be loaded: ${messageOf(cause)}.`
    throw new InstarError('BundleLoadFailed', message, { cause })
  })
  return {
    built,
    decide: async (situation: Situation = {}) =>
      sharedScheduleSandbox.decide(built.code, situationToScheduleInputs(situation))
  }
}

/** The data needed to check whether a schedule can ever let a peer upgrade. */
interface ScheduleValidationContext {
  readonly nowMs: number
  /** Minimum duration of each trial. */
  readonly stableMs: number
  /** The names of all classes at the new version. */
  readonly classes: readonly string[]
  /** The replica groups, each with the maximum number of members that may be down at once. */
  readonly groups: ReadonlyArray<Pick<AvailabilityGroup, 'group' | 'limit' | 'members'>>
}

/** Returns a sentence that explains why peers could never follow this schedule, or undefined if the schedule is feasible. */
export function validateScheduleFeasibility(
  { strategy, deadline }: Schedule,
  context: ScheduleValidationContext
): string | undefined {
  const parts = flattenStrategy(strategy)
  return (
    validateBigFlip(strategy, parts, context) ??
    parts.map(part => validateSchedulePart(part, Date.parse(deadline), context)).find(problem => problem !== undefined)
  )
}

function validateSchedulePart(
  part: SimpleStrategy,
  deadlineMs: number,
  context: ScheduleValidationContext
): string | undefined {
  const { nowMs, stableMs, classes } = context
  const late = (reason: string): string =>
    `${reason}, and the deadline is ${new Date(deadlineMs).toISOString()}: give a later --deadline.`
  switch (part.type) {
    case 'at':
    case 'bigFlip':
      return Date.parse(part.time) >= deadlineMs ? late(`The schedule ${part.type} begins at ${part.time}`) : undefined
    case 'gradual':
      return nowMs + part.overMs > deadlineMs
        ? late(`The schedule gradual takes ${formatDuration(part.overMs)}`)
        : undefined
    case 'canary': {
      const leastMs = part.stages.length * stableMs
      return nowMs + leastMs >= deadlineMs
        ? late(`The stages of the canary take at least ${formatDuration(leastMs)} before the last one begins`)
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
function validateBigFlip(
  strategy: Strategy,
  parts: readonly SimpleStrategy[],
  { groups }: ScheduleValidationContext
): string | undefined {
  if (!parts.some(part => part.type === 'bigFlip')) return undefined
  const rolling = strategy.type === 'all' ? parts.find(part => part.type === 'rolling') : undefined
  if (rolling !== undefined)
    return `bigFlip upgrades all peers at once, and rolling only ${rolling.maxUnavailable} at a time: leave out one of them.`
  const limited = groups.find(({ limit, members }) => limit < members.length)
  return limited === undefined
    ? undefined
    : `bigFlip upgrades all peers at once, and group ${limited.group} allows only ${limited.limit} of its ${limited.members.length} members to be down at the same time: raise the limit with \`instar member group\`, or choose another schedule.`
}
