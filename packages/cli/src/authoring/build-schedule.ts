import { resolve } from 'node:path'
import type { BuiltBundle } from '@instar/bundler'
import { InstarError, messageOf, type SimpleStrategy, type Strategy } from '@instar/core'
import { ScheduleSandbox } from '@instar/node/schedule'
import type { Io } from '../io.js'
import type { WrittenPart, WrittenStrategy } from '../options/schedule.js'
import { inputsOf, type Situation } from '../testing/situation.js'

/** A scheduling strategy in descriptor format, and the bundles of its scheduling functions. */
export interface BuiltSchedule {
  readonly strategy: Strategy
  readonly bundles: readonly BuiltBundle[]
  readonly hints: readonly string[]
}

const sandbox = new ScheduleSandbox()

/**
 * Builds the scheduling functions of a strategy, and makes one test call to each. A failed call causes only a warning, because the function
 * may need labels that only real peers have.
 *
 * @throws InstarError `BundleBuildFailed`, `BundleLoadFailed`
 */
export async function buildSchedule(written: WrittenStrategy, io: Pick<Io, 'cwd' | 'now'>): Promise<BuiltSchedule> {
  const bundles: BuiltBundle[] = []
  const hints: string[] = []

  async function buildPart(part: WrittenPart): Promise<SimpleStrategy> {
    if (part.type !== 'module') return part
    const { built, decide } = await buildFunction(resolve(io.cwd, part.path), io.now())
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
export async function buildFunction(module: string, nowMs: number) {
  const { buildScheduleBundle } = await import('@instar/bundler')
  const built = await buildScheduleBundle(module)
  await sandbox.load(built.code, nowMs).catch((cause: unknown) => {
    const message = `The scheduling function ${module} cannot be loaded: ${messageOf(cause)}.`
    throw new InstarError('BundleLoadFailed', message, { cause })
  })
  return { built, decide: async (situation: Situation = {}) => sandbox.decide(built.code, inputsOf(situation)) }
}
