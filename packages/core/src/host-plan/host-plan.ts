import type { ProgramPlan } from '../descriptor/program.js'
import type { CodeRef, SimulationModel, stateKinds, transformKinds } from '../descriptor/fields.js'

/**
 * The versions and the code that a host process runs (§10). A running host never loads more code, so a change usually needs a new process
 * with a new plan.
 *
 * A plan identifies each contract by its *revision*: the version in which that contract first appeared (§6). The peer translates the
 * version of each call to a revision. So a version that does not change the class does not change the plan.
 */
export interface HostPlan {
  /** Set if the upgrade or its rollback skips a version that is bad for this peer (R4). */
  readonly skips?: true
  readonly format: 1
  /** A sequence number that increases with each new plan of this peer. Logs and the journal use it to identify the host process. */
  readonly plan: number
  /** The class of the object. Used only in messages. */
  readonly className: string
  readonly object: ObjectPlan
  /** The simulation objects, nearest to the object first. So `past` has descending revisions, and `future` has ascending ones. */
  readonly past: readonly SimulationPlan[]
  readonly future: readonly SimulationPlan[]
  /**
   * The upgrade steps that lead to this object's version, oldest first. The host skips steps that are already applied to the stored state.
   * A step without a transform keeps the state unchanged.
   */
  readonly steps: readonly UpgradeStep[]
  /** How the host rolls the state back when it starts. Set if the stored state was written by a newer version than this plan runs. */
  readonly rollBack: Rollback['by'] | undefined
  /** The contract ids of the extensions that an exact rollback undoes. The old class then takes over the object's state. */
  readonly undoneExtensions?: readonly string[]
  /**
   * The rollback steps, newest first. Set only with `rollBack: 'transform'`. The host skips steps that are already undone in the stored
   * state.
   */
  readonly reverse?: readonly ReverseStep[]
  /** How the object can still roll back from the last upgrade (§8). Absent if it cannot roll back. */
  readonly rollback?: Rollback
  /** How many times the operator has changed the service's configuration since the peer started. Default: 0. */
  readonly configChanges?: number
  readonly durability: 'os' | 'disk'
  readonly limits: HostLimits
  /** What the switch waits for while the running program still serves. It applies only to the switch that changes the version. */
  readonly patience?: SwitchPreconditions
}

/** The conditions for which a prepared switch waits before it stops the running program. The program keeps serving meanwhile. */
interface SwitchPreconditions {
  /** How long requests that are still transferring a body may delay the switch. */
  readonly transfersMs: number
  /**
   * Whether the program's `settled` check must pass after the transfers have ended. If the check fails, the switch ends with the reason
   * `unsettled`.
   */
  readonly mustSettle: boolean
}

/**
 * How an object can roll back.
 *
 * - `copy`: the host restores the saved state of version `to` (`StateMeta.before`).
 * - `exact`: the old class stays loaded and takes over without loss. After a twin upgrade, the old class has its own state. After a
 *   compatible upgrade or an extension, both classes share one state.
 * - `transform`: the host runs the reverse transform in the object's module.
 */
export type Rollback =
  | { readonly by: 'copy'; readonly to: number }
  | {
      readonly by: 'exact'
      readonly object: ObjectPlan
      /** Set if a patch repairs the old code. The host does not load that code, because even its import may crash the process. */
      readonly isRepaired?: true
      /**
       * Set if the rollback undoes an extension. The old class then takes over the object's state, although the contract has grown in the
       * meantime.
       */
      readonly isExtended?: true
    }
  | { readonly by: 'transform' }

/** How the host routes outgoing calls and timers that use one contract (R2). */
export interface CalledContract {
  /** The id of the contract. The peer uses it to find a version with this contract at the receiver; see `contractIdOf`. */
  readonly contractId?: string | undefined
  /**
   * The revision (the version in which the contract first appeared) under which this object serves the contract. The object's timers call
   * that revision. Absent for the contract of another class.
   */
  readonly revision?: number | undefined
}

/** Code that can call other peers. */
interface CallingCode extends CodeRef {
  /** The id of the contract that this code serves. */
  readonly contractId?: string
  /**
   * Set if the contract that this code serves comes from an extension. The code may then use the earlier contracts that the extension
   * builds on, without declaring them.
   */
  readonly isExtension?: true
  /** One entry for each contract that the code declares in `calls`, in the same order. */
  readonly calls?: readonly CalledContract[]
}

/** The code of the object itself. */
export interface ObjectPlan extends CallingCode {
  /** Present if the object is an external program. */
  readonly program?: ProgramPlan
  /** The migration steps to record as already applied when the program starts with new or adopted data; see `StateMeta.steps`. */
  readonly record?: readonly string[]
  /** The port on 127.0.0.1 at which a program serves its routes. The program's driver fills in this field for the host. */
  readonly port?: number
  /** The newest version that changed the code of this object. `StateMeta.current` stores the same value. */
  readonly version: number
  /** A prefix of the hash of the version history up to `version`. It shows which fork the state belongs to (§6). */
  readonly chainId: string
  /** The version in which this object's contract first appeared. */
  readonly revision: number
}

/** The code of one simulation object. */
export interface SimulationPlan extends CallingCode {
  /**
   * The class name under which an old version of a program is served. It overrides the class name in the module. The two names differ if
   * the program had no contract at that version.
   */
  readonly className?: string
  /** The version in which the contract that this simulation object serves first appeared. */
  readonly revision: number
  readonly model: SimulationModel
  /**
   * The position of this simulation object's upgrade in the `simulations` list of the class that the module exports. Absent if the module
   * exports the upgrade itself.
   */
  readonly index?: number
  /**
   * Set if the upgrade is an extension, whose simulation object the host derives from the two contracts. The module then supplies only the
   * contract that the simulation object serves.
   */
  readonly isDerived?: true
}

/** One upgrade in a host plan, which converts the state of version `from` to version `to`. */
export interface UpgradeStep extends CodeRef {
  /** The external program of version `to`, if there is one. The step runs the program's `migrate` command. */
  readonly program?: ProgramPlan
  readonly from: number
  readonly to: number
  /** A prefix of the chain id of version `to`. A chain id is the hash of the version history up to that version. */
  readonly chainId: string
  readonly transform: TransformKind
  /** The migration steps that have not been applied to the program's data, in order. They run after the transform. */
  readonly missing?: readonly MissingStep[]
  /** The migration steps that are recorded as applied after this upgrade; see `StateMeta.steps`. */
  readonly record?: readonly string[]
  /** Set if version `to` only restores earlier code. The program's `onUpgrade` does not run then. */
  readonly isRevert?: true
  /** The migrations from another channel that run before the transform, in order. Only releases that were built with Instar 0.3.0 have them. */
  readonly included?: readonly IncludedMigration[]
  /** Set if the step runs only the `included` migrations, and has none of its own. */
  readonly isOnlyIncluded?: true
  /** Set for a patch that a later step replaces. The host does not load its code, so the bundle may be missing. */
  readonly isSkipped?: true
  /**
   * The revisions of the contract (the versions in which it last changed) before and after the upgrade. They are equal if the upgrade does
   * not change the contract.
   */
  readonly fromRevision: number
  readonly toRevision: number
}

/** A migration step that has not been applied yet, and the version whose files contain it. */
interface MissingStep {
  readonly name: string
  readonly version: number
  /** The program of `version`. Set only if `version` is earlier than the target of the upgrade. */
  readonly program?: ProgramPlan | undefined
}

/** The migration of an earlier version, with the code of that version. */
interface IncludedMigration extends CodeRef {
  readonly version: number
  readonly program?: ProgramPlan
}

/** A rollback step, which undoes one upgrade by running its reverse transform (§8). */
export interface ReverseStep extends Omit<UpgradeStep, 'transform'> {
  /** The external program of version `from`, if there is one. The step runs the program's `reverse` command. */
  readonly program?: ProgramPlan
  /** The version that the object rolls back from. `to` is the version that it rolls back to. */
  readonly from: number
  /** The id of the contract of version `from`. */
  readonly contractId?: string | undefined
}

/** One of `transformKinds`. */
export type TransformKind = (typeof transformKinds)[number]

/** One of {@link stateKinds}. */
export type StateKind = (typeof stateKinds)[number]

/** Returns all modules that a host with this plan loads. */
export function listPlanModules({ object, past, future, steps, reverse = [], rollback }: HostPlan): readonly CodeRef[] {
  const run = steps.filter(step => step.isSkipped !== true)
  return [
    object,
    ...past,
    ...future,
    ...run,
    ...run.flatMap(step => step.included ?? []),
    ...reverse,
    ...(rollback?.by === 'exact' ? [rollback.object] : [])
  ]
}

/** Whether no step of a plan has a transform, so that the new class gets the stored entries unchanged. */
export function planKeepsState({ steps }: Pick<HostPlan, 'steps'>): boolean {
  return steps.every(step => step.transform === 'none')
}

/** Returns all programs whose commands the peer may run for a host with this plan. */
export function listPlanPrograms({ object, steps, reverse = [], rollback }: HostPlan): readonly ProgramPlan[] {
  const parts = [
    object,
    ...steps,
    ...steps.flatMap(({ included = [], missing = [] }) => [...included, ...missing]),
    ...reverse,
    ...(rollback?.by === 'exact' ? [rollback.object] : [])
  ]
  return parts.flatMap(each => each.program ?? [])
}

/** The limits of a host process. */
interface HostLimits {
  /** The time limit for starting the process and loading its code. */
  readonly loadMs: number
  /** Running calls get this much time to finish, while new calls wait. */
  readonly drainMs: number
  readonly transformMs: number
  readonly heapMiB: number
  /** Multiplies the time limits of simulation objects. Default: 1. */
  readonly limitFactor?: number
}

/**
 * The record in the state database that determines which version runs (§10). The host writes the record in the same transaction as the
 * changes that it describes, and syncs it to disk. The record lists all key prefixes that are in use. Data under other prefixes is deleted.
 */
export interface StateMeta {
  readonly format: 1
  readonly network: string
  /** The version of the object's code (`ObjectPlan.version`). */
  readonly current: number
  /** A prefix of the chain id of version `current` (R1). A chain id is the hash of the version history up to that version. */
  readonly chainId: string
  readonly revision: number
  /** The migration steps that have been applied to a program's data. Absent until the first release with steps; see `listAppliedMigrationSteps`. */
  readonly steps?: readonly string[] | undefined
  /** Set if the program's data is new, and its `onUpgrade` command has not run on that data yet. */
  readonly isNew?: true | undefined
  /** Increases each time a new state is built. The number is part of the state's key prefixes. */
  readonly generation: number
  readonly spaces: StateKeyPrefixes
  /**
   * The bundle of each future simulation object, keyed by the revision of its contract. The revision alone does not identify the code that
   * has written a state, because a repair has a separate module for each version from which it can be installed (§4).
   */
  readonly futureBundles?: Readonly<Record<string, string>>
  /** Why each removed simulation object has failed (§7). The key is the revision of the simulation object's contract. */
  readonly withdrawn?: {
    readonly past: Readonly<Record<string, string>>
    readonly future: Readonly<Record<string, string>>
  }
  /**
   * The key prefixes of a new state that was built in advance, entry by entry, for the version that `chainId` identifies. The new state
   * becomes stale as soon as a host serves another call (§8).
   */
  readonly prepared?: { readonly chainId: string; readonly object: string; readonly past: string }
  /**
   * A checkpoint of an upgrade through several versions, written after each completed step (§14). The rest of this record describes the
   * original state until the whole upgrade is done. The checkpoint is out of date as soon as a host serves another call.
   */
  readonly walked?: { readonly className: string; readonly meta: Omit<StateMeta, 'walked'> }
  /** The state before the upgrade, if the upgrade can roll back by `copy`. It is kept until the commit. */
  readonly before?: VersionState
  /**
   * After a twin upgrade, the old class keeps running on its own state. For each such old state, this field records the version that wrote
   * it. The key is the revision of the old class's contract.
   */
  readonly outgrown?: Readonly<Record<string, { readonly current: number; readonly chainId: string }>>
  /** The states of earlier versions that the operator can restore, oldest first. The peer's policy limits how long they are kept. */
  readonly kept?: readonly RestorableState[]
  /**
   * The states that hold the only copy of some acknowledged writes, each with the version that wrote them. When such a state is no longer
   * used, the host sets it aside (saves it for the operator) instead of deleting it.
   */
  readonly unique?: Readonly<Record<string, number>>
  /**
   * What the last lossless (`exact`) rollback has left behind, if the state has files. `added` lists some of the files that version `from`
   * created, and that remain under version `to`.
   */
  readonly traces?: { readonly from: number; readonly to: number; readonly added: readonly string[] }
}

/** The stored state of one version. */
type VersionState = Pick<StateMeta, 'current' | 'chainId' | 'revision' | 'spaces' | 'steps' | 'isNew'>

/** A backup of the state of an earlier version, which the operator can restore. */
export interface RestorableState extends VersionState {
  /** The id of this backup. It is the `generation` number of the first `StateMeta` record that listed the backup. */
  readonly generation: number
  /** The wall clock time at which the object stopped using this state. The backup lacks all later changes. */
  readonly sinceMs: number
}

/** The key prefixes under which the state database stores the state of the object, and of each simulation object that has a state. */
export interface StateKeyPrefixes {
  readonly object: string
  /**
   * The key prefixes of the simulation objects. `past` and `future` are indexed by the revision of the contract, which is the version in
   * which the contract first appeared.
   */
  readonly past: Readonly<Record<string, string>>
  readonly future: Readonly<Record<string, string>>
}

/** The stages of the effect `switchHost`, in order. Each stage is reported at most once. */
export const switchStages = [
  'spawned',
  'loaded',
  'holding',
  'drained',
  'closed',
  'opened',
  'transforming',
  'transformed',
  'activated'
] as const
/** One of {@link switchStages}. */
export type SwitchStage = (typeof switchStages)[number]
