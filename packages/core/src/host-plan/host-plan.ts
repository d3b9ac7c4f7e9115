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

/** What a prepared switch waits for, while the running program still serves. */
interface SwitchPreconditions {
  /** How long requests that are still transferring a body may delay the switch. */
  readonly transfersMs: number
  /** Whether the program's `settled` check must then pass. If it fails, the switch ends with the reason `unsettled`. */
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
      /** Set if the old class takes over the object's state, although an extension has added to the contract since. */
      readonly isExtended?: true
    }
  | { readonly by: 'transform' }

/** How the host routes outgoing calls and timers that use one contract (R2). */
export interface CalledContract {
  /** The id of the contract. The peer uses it to find a version with this contract at the receiver; see `contractIdOf`. */
  readonly contractId?: string | undefined
  /** The revision under which this object serves the contract, for its timers. Absent for the contract of another class. */
  readonly revision?: number | undefined
}

/** Code that can call other peers. */
interface CallingCode extends CodeRef {
  /** The id of the contract that this code serves. */
  readonly contractId?: string
  /** Set if that contract comes from an extension. The code may then use the contracts that it extends, without declaring them. */
  readonly isExtension?: true
  /** One entry for each contract that the code declares in `calls`, in the same order. */
  readonly calls?: readonly CalledContract[]
}

/** The code of the object itself. */
export interface ObjectPlan extends CallingCode {
  /** Present if the object is an external program. */
  readonly program?: ProgramPlan
  /** The migration steps that are recorded as applied for new or adopted data; see `StateMeta.steps`. */
  readonly record?: readonly string[]
  /** The port of 127.0.0.1 at which the routes of the object are served. The driver of a program adds it for the host. */
  readonly port?: number
  /** The newest version that changed the code of this object. `meta.current` has the same value. */
  readonly version: number
  /** A prefix of the hash of the version history up to `version`. It shows which fork the state belongs to (§6). */
  readonly chainId: string
  /** The version in which this object's contract first appeared. */
  readonly revision: number
}

/** The code of one simulation object. */
export interface SimulationPlan extends CallingCode {
  /** The class name of an old program. It overrides the name in the module, which differs if the program had no contract at that version. */
  readonly className?: string
  /** The version in which the contract that this simulation object serves first appeared. */
  readonly revision: number
  readonly model: SimulationModel
  /** The index of the upgrade in the `simulations` of the module's class. Absent if the module itself is the upgrade. */
  readonly index?: number
  /** Set if the host derives the simulation object of an extension. The module then only supplies the served contract. */
  readonly isDerived?: true
}

/** One upgrade in a host plan, which converts the state of version `from` to version `to`. */
export interface UpgradeStep extends CodeRef {
  /** The external program of version `to`, if there is one. The step runs the program's `migrate` command. */
  readonly program?: ProgramPlan
  readonly from: number
  readonly to: number
  /** The chain id prefix of version `to`. */
  readonly chainId: string
  readonly transform: TransformKind
  /** The migration steps that have not been applied to the program's data, in order. They run after the transform. */
  readonly missing?: readonly MissingStep[]
  /** The migration steps that are recorded as applied after this upgrade; see `StateMeta.steps`. */
  readonly record?: readonly string[]
  /** Set if version `to` only restores earlier code. The program's `onUpgrade` does not run then. */
  readonly isRevert?: true
  /** In a release of Instar 0.3.0: the migrations of another channel that run before the transform, in order. */
  readonly included?: readonly IncludedMigration[]
  /** Set if the step runs only the `included` migrations, and has none of its own. */
  readonly isOnlyIncluded?: true
  /** Set for a patch that a later step replaces. The host does not load its code, so the bundle may be missing. */
  readonly isSkipped?: true
  /** The revisions of the contract before and after the upgrade. They are equal if the upgrade does not change the contract. */
  readonly fromRevision: number
  readonly toRevision: number
}

/** A migration step that has not been applied yet, and the version whose files contain it. */
interface MissingStep {
  readonly name: string
  readonly version: number
  /** The program of that version, if it is an earlier one. */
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
  /** The chain id prefix of version `current` (R1). */
  readonly chainId: string
  readonly revision: number
  /** The migration steps that have been applied to a program's data. Absent until the first release with steps; see `listAppliedMigrationSteps`. */
  readonly steps?: readonly string[] | undefined
  /** Set while the program's `onUpgrade` command has not run on new data yet. */
  readonly isNew?: true | undefined
  /** Increases each time a new state is built. The number is part of the state's key prefixes. */
  readonly generation: number
  readonly spaces: StateSpaces
  /**
   * The bundle of each future simulation object, keyed by the revision of its contract. A repair has one module for each version that it
   * starts from, so the revision alone does not say which code has written a state (§4).
   */
  readonly futureBundles?: Readonly<Record<string, string>>
  /** The cause of failure of each simulation object that was removed (§7), keyed by the revision of its contract. */
  readonly withdrawn?: {
    readonly past: Readonly<Record<string, string>>
    readonly future: Readonly<Record<string, string>>
  }
  /**
   * The key prefixes of a new state that was built in advance, entry by entry, for the version `chainId`. The new state becomes stale as
   * soon as a host serves another call (§8).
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
   * After a twin upgrade, the old class keeps running on its own state. This field records the version that wrote each of these old states,
   * keyed by the revision of the old class's contract.
   */
  readonly outgrown?: Readonly<Record<string, { readonly current: number; readonly chainId: string }>>
  /** The states of earlier versions that the operator can restore, oldest first. The peer's policy limits how long they are kept. */
  readonly kept?: readonly KeptState[]
  /**
   * The states that hold the only copy of some acknowledged writes, each with the version that wrote them. When such a state is no longer
   * used, the host sets it aside for the operator instead of deleting it.
   */
  readonly unique?: Readonly<Record<string, number>>
  /**
   * The last exact rollback of a state with files. `added` lists some of the files that version `from` created, and that remain under
   * version `to`.
   */
  readonly traces?: { readonly from: number; readonly to: number; readonly added: readonly string[] }
}

/** The stored state of one version. */
type VersionState = Pick<StateMeta, 'current' | 'chainId' | 'revision' | 'spaces' | 'steps' | 'isNew'>

/** A backup of the state of an earlier version, which the operator can restore. */
export interface KeptState extends VersionState {
  /** The id of this backup. It is the `generation` number of the first `StateMeta` record that listed the backup. */
  readonly generation: number
  /** The wall clock time at which the object stopped using this state. The backup lacks all later changes. */
  readonly sinceMs: number
}

/** The key prefixes in the state database for the object, and for simulation objects that have a state. */
export interface StateSpaces {
  readonly object: string
  /** The key prefixes of the simulation objects. `past` and `future` are indexed by contract revision. */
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
