import type { Change } from './author.js'
import type { troubles } from './world.js'

/** One step of a storm. `at` selects a peer, and `back` counts versions back from the newest. Some time passes after each step. */
export type Step = { readonly at?: number; readonly thenMs?: number } & (
  | ({ readonly does: 'release' } & { readonly change: Change })
  | { readonly does: 'revert'; readonly on?: 'current' | 'snapshot' | undefined }
  | { readonly does: 'update'; readonly isBad?: boolean }
  | { readonly does: 'promote'; readonly from: string; readonly to: string }
  | { readonly does: 'peer policy channel'; readonly channel: string }
  | { readonly does: (typeof orders)[number]; readonly back?: number }
  | { readonly does: (typeof events)[number] }
  | { readonly does: 'trouble'; readonly trouble: (typeof troubles)[number] | undefined }
)

/** The commands that name a version. */
export const orders = [
  ...(['halt', 'halt --unload', 'resume', 'resume', 'halt --local', 'resume --local'] as const),
  ...(['peer approve', 'peer approve --now', 'peer policy highest-version'] as const)
]
/** What can happen to a peer or to the network. */
export const events = [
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

/** Whether a step is one of the `orders`. */
export function isOrder(given: Step): given is Extract<Step, { readonly does: (typeof orders)[number] }> {
  return orders.some(each => each === given.does)
}

/** Whether a step leaves the machines healthy, and publishes only good code with a schedule that needs no person. */
export function isHarmless(given: Step): boolean {
  if (given.does === 'release') return given.change.flaw === undefined && given.change.schedule !== 'manual'
  if (given.does === 'promote' || given.does === 'peer policy channel') return true
  return given.does === 'update'
    ? given.isBad !== true
    : ['idle', 'crash', 'a week passes', 'return'].includes(given.does)
}
