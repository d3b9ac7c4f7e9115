import type { StateMeta, UpgradeStep } from '@instar/core'
import type { HostRuntimeInit } from '../host-types.js'
import type { Database } from '../state/merged-entries.js'
import type { LoadedCode } from './load-code.js'

/** The inputs of `applyPlanToState`, which all of its steps share. */
export interface ApplyPlanInit extends Pick<
  HostRuntimeInit,
  'network' | 'plan' | 'programs' | 'random' | 'onProgress'
> {
  readonly db: Database
  readonly directory: string
  readonly code: LoadedCode
  readonly signal: AbortSignal
  readonly nowMs: number
  /** Present only in a rehearsal, which runs the upgrade on a copy of the state. */
  readonly rehearsal?: RehearsalHooks
}

/** Functions that a rehearsal adds to the steps of an upgrade. */
interface RehearsalHooks {
  /** Returns whether the rehearsal still needs a stored state that would otherwise be deleted as unused. */
  readonly keeps: (space: string) => boolean
  readonly onAccess: () => void
  /** Called after each step. The next step waits for it. */
  readonly onStep: (step: UpgradeStep, from: StateMeta, to: StateMeta) => Promise<void>
}
