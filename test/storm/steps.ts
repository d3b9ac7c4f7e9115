// The steps of a storm, and the random scenarios that consist of them.
import * as fc from 'fast-check'
import type { ReleaseChange } from './author.js'
import { repeatedModules, stepEdits } from './sources.js'
import { codeDefects, machineFaults, minuteMs } from './world.js'

/** One step of a storm. `at` selects a peer, and `back` counts versions back from the newest. Some time passes after each step. */
export type StormStep = { readonly at?: number; readonly thenMs?: number } & (
  | ({ readonly does: 'release' } & { readonly change: ReleaseChange })
  | { readonly does: 'revert'; readonly on?: 'current' | 'snapshot' | undefined }
  | { readonly does: 'update'; readonly isBad?: boolean }
  | { readonly does: 'promote'; readonly from: string; readonly to: string }
  | { readonly does: 'peer policy channel'; readonly channel: string }
  | { readonly does: (typeof versionCommands)[number]; readonly back?: number }
  | { readonly does: 'newcomer' | 'peer backup' | 'restore backup' }
  | { readonly does: 'peer restore'; readonly back?: number }
  | { readonly does: (typeof events)[number] }
  | { readonly does: 'follow advice' }
  | { readonly does: 'trouble'; readonly trouble: (typeof machineFaults)[number] | undefined }
)

/** The commands of authors and operators that take a version number. */
const versionCommands = [
  ...(['halt', 'halt --unload', 'resume', 'resume', 'halt --local', 'resume --local'] as const),
  ...(['peer approve', 'peer approve --now', 'peer policy highest-version'] as const)
]
/** The events that can happen to a peer or to the network. */
const events = [
  'crash',
  'crash soon',
  'leave',
  'return',
  'cut off',
  'split',
  'idle',
  'hold all',
  'ask',
  'a week passes',
  'fork'
] as const

/** Whether a step is a command that takes a version number, such as `halt` or `peer approve`. */
export function isVersionCommand(
  given: StormStep
): given is Extract<StormStep, { readonly does: (typeof versionCommands)[number] }> {
  return versionCommands.some(each => each === given.does)
}

/** Whether a step leaves the machines healthy, and publishes only good code with a schedule that needs no manual approval. */
export function isHarmless(given: StormStep): boolean {
  if (given.does === 'release') return given.change.flaw === undefined && given.change.schedule !== 'manual'
  if (given.does === 'promote' || given.does === 'peer policy channel') return true
  return given.does === 'update'
    ? given.isBad !== true
    : ['idle', 'crash', 'a week passes', 'return', 'newcomer', 'peer backup'].includes(given.does)
}

export interface StormScenario {
  readonly seed: number
  readonly peersCount: number
  readonly isProgram: boolean
  /** The channel that each peer follows at first. Without it, the network has no channels. */
  readonly channels?: readonly string[]
  readonly steps: readonly StormStep[]
}

const sometimes = <T>(value: fc.Arbitrary<T>, freq = 2) =>
  fc.oneof({ weight: freq - 1, arbitrary: fc.constant(undefined) }, { weight: 1, arbitrary: value })
const timed = { at: fc.nat(19), thenMs: fc.constantFrom(0, 100, 3000, 40_000, 70_000, 4 * minuteMs, 15 * minuteMs) }
const weightedStep = (weight: number, fields: object) => ({
  weight,
  arbitrary: fc.record({ ...fields, ...timed }) as fc.Arbitrary<StormStep>
})
const changeFields = {
  flaw: sometimes(fc.constantFrom(...codeDefects)),
  flawAt: sometimes(fc.nat(2)),
  migrates: fc.boolean(),
  hasExtra: fc.boolean(),
  back: sometimes(fc.constantFrom('exact', 'none'), 4),
  extends: fc.boolean(),
  repeats: sometimes(fc.constantFrom(...repeatedModules)),
  edit: sometimes(fc.constantFrom(...stepEdits)),
  schedule: sometimes(fc.constantFrom('eager', 'manual', 'rolling'), 4)
}
const change = fc.record(changeFields)

const commonSteps = [
  weightedStep(2, { does: fc.constant('revert'), on: sometimes(fc.constantFrom('current', 'snapshot')) }),
  weightedStep(2, { does: fc.constant('update'), isBad: fc.boolean() }),
  weightedStep(6, { does: fc.constantFrom(...versionCommands), back: fc.constantFrom(0, 0, 0, 1, 2) }),
  weightedStep(2, { does: fc.constant('follow advice') }),
  weightedStep(7, { does: fc.constantFrom(...events) }),
  weightedStep(3, { does: fc.constantFrom('newcomer', 'peer backup', 'restore backup') }),
  weightedStep(1, { does: fc.constant('peer restore'), back: fc.constantFrom(0, 0, 1) }),
  weightedStep(1, { does: fc.constant('trouble'), trouble: fc.constantFrom(...machineFaults) })
]
const stepsOf = (...kinds: typeof commonSteps) =>
  fc.array(fc.oneof(...kinds, ...commonSteps), { minLength: 1, maxLength: 14, size: 'max' })

/** Most networks are small, because three peers are enough for most failures, and large networks take long. */
const networkFields = {
  seed: fc.nat(),
  peersCount: fc.oneof(
    { weight: 80, arbitrary: fc.integer({ min: 3, max: 5 }) },
    { weight: 1, arbitrary: fc.integer({ min: 6, max: 20 }) }
  ),
  isProgram: fc.boolean()
}

export const scenarios: fc.Arbitrary<StormScenario> = fc.record({
  ...networkFields,
  steps: stepsOf(weightedStep(7, { does: fc.constant('release'), change }))
})

const channel = fc.constantFrom('stable', 'stable', 'beta', 'beta', 'v1')
const changeInChannel = fc.record({
  ...changeFields,
  flaw: sometimes(fc.constantFrom(...codeDefects), 4),
  channel: fc.oneof(channel, channel, channel, fc.constant('all'))
})

export const scenariosWithChannels: fc.Arbitrary<StormScenario> = fc.record({
  ...networkFields,
  channels: fc.array(channel, { minLength: 5, maxLength: 5 }),
  steps: stepsOf(
    weightedStep(14, { does: fc.constant('release'), change: changeInChannel }),
    weightedStep(4, { does: fc.constant('promote'), from: channel, to: channel }),
    weightedStep(4, { does: fc.constant('peer policy channel'), channel })
  )
})
