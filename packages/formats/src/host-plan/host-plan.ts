import type { ProgramPlan } from '../descriptor/program.js'
import type { CodeRef, SimulationModel, stateKinds, transformKinds } from '../descriptor/fields.js'

/**
 * The versions and the code that a host process runs (§10). A running host never loads more code, so a change usually needs a new process
 * with a new plan.
 *
 * A plan identifies each contract by its revision (§6). Before the peer passes a call to the host, it replaces the call's version with the
 * revision. So a new version that leaves the class unchanged needs no new plan.
 */
export interface HostPlan {
  /** Set if the upgrade or its rollback skips a version that does not work at this peer (R4). */
  readonly skips?: true
  readonly format: 1
  /** A sequence number that increases with each new plan of this peer. Logs and the journal use it to identify the host process. */
  readonly plan: number
  /** The class of the object. Used only in messages. */
  readonly className: string
  readonly object: ObjectPlan
  /**
   * The simulation objects, beginning with the one whose version is closest to the running object's. So `past` goes from newer to older
   * contracts, and `future` from older to newer ones.
   */
  readonly past: readonly SimulationPlan[]
  readonly future: readonly SimulationPlan[]
  /**
   * The upgrade steps that lead to this object's version, oldest first. The host skips steps that are already applied to the stored state.
   * A step without a transform keeps the state unchanged.
   */
  readonly steps: readonly UpgradeStep[]
  /**
   * The method by which the host process rolls the state back during its start. Set only if the stored state comes from a newer version
   * than the one in this plan.
   */
  readonly rollBack: Rollback['by'] | undefined
  /**
   * Set if a lossless (`exact`) rollback undoes extensions. Lists the ids of their contracts. The old class continues with the current
   * state.
   */
  readonly undoneExtensions?: readonly string[]
  /**
   * The reverse transforms to run, newest version first. Set only with `rollBack: 'transform'`. The host skips each one that has already
   * been applied to the stored state.
   */
  readonly reverse?: readonly ReverseTransformStep[]
  /** The modules whose converters the stored state needs; see `StateMeta.conversions`. */
  readonly conversions?: readonly CodeRef[]
  /** How the object can still roll back from the last upgrade (§8). Absent if it cannot roll back. */
  readonly rollback?: Rollback
  /** How many times the operator has changed the service's configuration since the peer started. Default: 0. */
  readonly configChanges?: number
  readonly durability: 'os' | 'disk'
  readonly limits: HostLimits
  /** The conditions that must hold before the peer stops the running program. They apply only when the version changes, and not to other restarts. */
  readonly patience?: SwitchPreconditions
}

/**
 * The conditions that must hold before the peer stops the running program for an upgrade. The program keeps serving while the peer waits
 * for them.
 */
interface SwitchPreconditions {
  /** How long requests that are still transferring a body may delay the switch. */
  readonly transfersMs: number
  /**
   * Whether the program must also pass its `settled` check, which shows that it has no work in progress. The check runs after uploads and
   * downloads have ended. If it fails, the switch is aborted with the reason `unsettled`.
   */
  readonly mustSettle: boolean
}

/**
 * How an object can roll back.
 *
 * - `copy`: the host restores the state that it saved before the upgrade, which belongs to version `to` (`StateMeta.before`).
 * - `exact`: the old class stays loaded, and resumes serving without data loss. After a twin upgrade, the old class has its own state. If
 *   the upgrade kept the contract or only added to it, both classes share one state.
 * - `transform`: the host converts the state back, by running the reverse transform in the object's module.
 */
export type Rollback =
  | { readonly by: 'copy'; readonly to: number }
  | {
      readonly by: 'exact'
      readonly object: ObjectPlan
      /**
       * Set if the new version is a patch that replaces a bad old version. The host then does not load the old code, because merely
       * importing it may crash the process.
       */
      readonly isRepaired?: true
      /** Set if no peer has the old version's code any more. The host then starts without that code. */
      readonly isLost?: true
      /**
       * Set if the rollback undoes an extension. The old class then continues with the current state, even though its contract differs from
       * the new one.
       */
      readonly isExtended?: true
    }
  | { readonly by: 'transform' }

/** Identifies a contract that the code calls, so that the host can route the code's outgoing calls and timers to the right version (R2). */
export interface CalledContract {
  /** The id of the contract. The calling peer uses the id to find a version in which the receiving peer serves this contract; see `contractIdOf`. */
  readonly contractId?: string | undefined
  /**
   * The version that first defined this contract. The object's timers address their calls to that version. Absent if the contract belongs
   * to another class.
   */
  readonly revision?: number | undefined
}

/** Code that can call other peers. */
interface CallingCode extends CodeRef {
  /** The id of the contract that this code serves. */
  readonly contractId?: string
  /**
   * Set if this code serves the contract of an extension. The code may then call the earlier contracts that it extends without declaring
   * them in `calls`.
   */
  readonly isExtension?: true
  /** One entry for each contract that the code declares in `calls`, in the same order. */
  readonly calls?: readonly CalledContract[]
}

/** The code of the running object, as opposed to its simulation objects. */
export interface ObjectPlan extends CallingCode {
  /** Present if the object is an external program. */
  readonly program?: ProgramPlan
  /**
   * The migration steps to record as already applied when the program starts with new data, or with an existing folder that the operator
   * has adopted; see `StateMeta.steps`.
   */
  readonly record?: readonly string[]
  /** The port on 127.0.0.1 at which a program serves its routes. The program's driver fills in this field for the host. */
  readonly port?: number
  /** The newest version that changed the code of this object. `StateMeta.current` stores the same value. */
  readonly version: number
  /**
   * A prefix of the hash of all versions up to `version`. If the version history has forked, this hash identifies the branch to which the
   * state belongs (§6).
   */
  readonly chainId: string
  /** The version in which this object's contract first appeared. */
  readonly revision: number
}

/** The code of one simulation object. */
export interface SimulationPlan extends CallingCode {
  /**
   * The class name under which this simulation object serves the old version of a program. It overrides the name that the module declares.
   * The two names differ if the old version had no contract of its own.
   */
  readonly className?: string
  /** The version that first defined the contract that this simulation object serves. */
  readonly revision: number
  readonly model: SimulationModel
  /**
   * Where the module keeps the code of this simulation object. If the module exports a class, this is an index into the class's
   * `simulations` list. Absent if the module exports the upgrade directly.
   */
  readonly index?: number
  /**
   * Set if the upgrade is an extension. The host then generates the simulation object from the old and the new contract. The module
   * supplies only the contract to serve.
   */
  readonly isDerived?: true
}

/** One upgrade in a host plan, which converts the state of version `from` to version `to`. */
export interface UpgradeStep extends CodeRef {
  /** The external program of version `to`, if there is one. The step runs the program's `migrate` command. */
  readonly program?: ProgramPlan
  readonly from: number
  readonly to: number
  /** A prefix of the chain id of version `to`. */
  readonly chainId: string
  readonly transform: TransformKind
  /** The migration steps that have not been applied to the program's data, in order. They run after the transform. */
  readonly missing?: readonly MissingStep[]
  /** The names of the migration steps to record as applied once this upgrade is done; see `StateMeta.steps`. */
  readonly record?: readonly string[]
  /** Set if version `to` only restores earlier code. The program's `onUpgrade` does not run then. */
  readonly isRevert?: true
  /** Set if version `to` returns to earlier collections. The host fits the entries to them, as in a rollback. */
  readonly restoresCollections?: true
  /**
   * Migrations that this release has taken over from another release channel. They run in order, before the transform. Only releases that
   * were built with Instar 0.3.0 have this field.
   */
  readonly included?: readonly IncludedMigration[]
  /** Set if this step has no migration of its own, and runs only the migrations in `included`. */
  readonly isOnlyIncluded?: true
  /** Set if this step is a patch whose code is replaced by a later step. The host does not load the patch, so its bundle need not be on the disk. */
  readonly isSkipped?: true
  /** The contract's revision before and after the upgrade. The two are equal if the upgrade keeps the contract. */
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
export interface ReverseTransformStep extends Omit<UpgradeStep, 'transform'> {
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
export function listPlanModules(plan: HostPlan): readonly CodeRef[] {
  const { object, past, future, steps, reverse = [], conversions = [], rollback } = plan
  const run = steps.filter(step => step.isSkipped !== true)
  return [
    object,
    ...past,
    ...future,
    ...run,
    ...run.flatMap(step => step.included ?? []),
    ...reverse,
    ...conversions,
    ...(rollback?.by === 'exact' && rollback.isLost !== true ? [rollback.object] : [])
  ]
}

/** Whether no step of a plan has a transform, so that the new class gets the stored entries unchanged. */
export function planLeavesStateUnchanged({ steps }: Pick<HostPlan, 'steps'>): boolean {
  return steps.every(step => step.transform === 'none')
}

/** Returns all programs whose commands the peer may run for a host with this plan. */
export function listPlanPrograms({ object, steps, reverse = [], rollback }: HostPlan): readonly ProgramPlan[] {
  const parts = [
    object,
    ...steps,
    ...steps.flatMap(({ included = [], missing = [] }) => [...included, ...missing]),
    ...reverse,
    ...(rollback?.by === 'exact' && rollback.isLost !== true ? [rollback.object] : [])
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
  /** A prefix of the chain id of version `current` (R1). */
  readonly chainId: string
  readonly revision: number
  /** The migration steps that have been applied to a program's data. Absent until the first release with steps; see `listAppliedMigrationSteps`. */
  readonly steps?: readonly string[] | undefined
  /** Set if the program's data is new, and its `onUpgrade` command has not run on that data yet. */
  readonly isNew?: true | undefined
  /** Increases each time a new state is built. The number is part of the state's key prefixes. */
  readonly generation: number
  readonly spaces: StateKeyPrefixes
  /** The catalog of each state that has collections, by the state's key prefix. */
  readonly collections?: Readonly<Record<string, CollectionCatalog>>
  /** The conversions that have left entries in their old form, oldest first. */
  readonly conversions?: readonly UnfinishedConversion[]
  /**
   * The bundle of each future simulation object. The key is the version that introduced the simulation object's contract. That version
   * alone does not identify the code that has written a state, because a repair has a separate module for each version from which it can be
   * installed (§4).
   */
  readonly futureBundles?: Readonly<Record<string, string>>
  /**
   * For each simulation object that was removed after a failure, the cause of that failure (§7). The key is the version that introduced the
   * simulation object's contract.
   */
  readonly withdrawn?: {
    readonly past: Readonly<Record<string, string>>
    readonly future: Readonly<Record<string, string>>
  }
  /**
   * The key prefixes of a new state that was built entry by entry before the switch. `chainId` identifies the version for which it was
   * built. This state becomes stale as soon as a host serves another call (§8). `failure` is set if one of the last writes cannot be converted.
   */
  readonly prepared?: {
    readonly chainId: string
    readonly object: string
    readonly past: string
    readonly failure?: string
  }
  /**
   * A checkpoint of a multi-version upgrade, written after each completed step (§14). Until the whole upgrade is done, the other fields of
   * this record still describe the state from before the upgrade. The checkpoint becomes stale as soon as a host serves another call.
   */
  readonly walked?: { readonly className: string; readonly meta: Omit<StateMeta, 'walked'> }
  /** The state from before the upgrade. Set only if a rollback would return to this copy (mode `copy`). It is kept until the commit. */
  readonly before?: VersionState
  /**
   * After a twin upgrade, the old class keeps running on its own state. For each such old state, this field records the version that wrote
   * the state. The key is the version that introduced the old class's contract.
   */
  readonly outgrown?: Readonly<Record<string, { readonly current: number; readonly chainId: string }>>
  /** The states of earlier versions that the operator can restore, oldest first. The peer's policy limits how long they are kept. */
  readonly kept?: readonly RestorableState[]
  /**
   * The states that hold the only copy of some acknowledged writes. Each key is a state's key prefix, and each value is the version that
   * made the writes. When such a state is no longer used, the host saves it for the operator instead of deleting it.
   */
  readonly unique?: Readonly<Record<string, number>>
  /**
   * The files that the last lossless (`exact`) rollback has left behind. Set only if the state consists of files. `added` lists some of the
   * files that version `from` created, and that still exist after the rollback to version `to`.
   */
  readonly traces?: { readonly from: number; readonly to: number; readonly added: readonly string[] }
}

/** What a host must know about the stored collections of one state. */
export interface CollectionCatalog {
  /** The key prefix of each complete index, by the index's id. */
  readonly indexes: Readonly<Record<string, string>>
  /** A hash of the types with which each collection was last served, by its name. */
  readonly types?: Readonly<Record<string, string>>
  /**
   * The unique indexes from before the last upgrade. They are no longer maintained. A rollback reads them to learn which of two duplicates
   * is older. After a sweep, the list also has the first owners that the conversion has recorded.
   */
  readonly former?: Readonly<Record<string, string>>
  /** The collections that a patch or an extension has begun empty. If a rollback leaves their entries behind, a derived upgrade keeps those. */
  readonly created?: readonly string[]
  /** The version that was rolled back. Set until the entries have been fitted to the old version's collections. */
  readonly rolledBackFrom?: number
  /** The collections that are known to fit after that rollback. */
  readonly fitting?: readonly string[]
}

/**
 * A derived upgrade that has switched without rewriting its collections (§8). The module of the upgrade converts their entries at each read
 * and write, until a sweep has stored them in the new form.
 */
export interface UnfinishedConversion extends CodeRef {
  /** The version whose upgrade this is. */
  readonly version: number
  /** The key prefix of the converted state. */
  readonly state: string
  /** The key prefix of the rebuilt entries. It identifies the conversion, and begins the names of its other key prefixes. */
  readonly space: string
  readonly layout: ConversionLayout
  /** The time zone in which the author's converters run, even if the machine's zone changes. */
  readonly timeZone?: string
  /** The key prefix of each index that only the old version has, by the index's id. */
  readonly oldIndexes: Readonly<Record<string, string>>
  /** The key prefix of each index that has the same rows in both versions, by its id in the old version. */
  readonly sharedIndexes: Readonly<Record<string, string>>
  /** The key prefix with the first owners of the old unique values, if a revert has taken it over from the finished conversion. */
  readonly owners?: string
}

/** What a derived upgrade does with each collection of its two classes. */
export interface ConversionLayout {
  /** These collections do not change. */
  readonly kept: readonly string[]
  /** The entries of these collections are converted at each read and write. */
  readonly converted: readonly string[]
  /** These collections are built before the switch, or are added or dropped. */
  readonly rebuilt: readonly string[]
  /** Whether the data outside collections is built before the switch too. Otherwise it does not change. */
  readonly rebuildsUntyped: boolean
}

/** Lists the conversions whose code a host needs: those of the served states, and of the copy that a rollback restores. */
export function listActiveConversions({ conversions = [], spaces, before }: StateMeta): UnfinishedConversion[] {
  const used = [spaces, before?.spaces ?? spaces].flatMap(({ object, past, future }) => [
    object,
    ...Object.values(past),
    ...Object.values(future)
  ])
  return conversions.filter(each => used.includes(each.state))
}

/** The stored state of one version. */
type VersionState = Pick<StateMeta, 'current' | 'chainId' | 'revision' | 'spaces' | 'steps' | 'isNew'>

/** A backup of the state of an earlier version, which the operator can restore. */
export interface RestorableState extends VersionState {
  /** The id of this backup. It is the value that `StateMeta.generation` had when the backup was first listed. */
  readonly generation: number
  /** The wall clock time at which the object stopped using this state. The backup lacks all later changes. */
  readonly sinceMs: number
  /**
   * Set if the state is in a checkpoint: a copy of the database that shares its table files. The live database has gone on to change the
   * key prefixes in `spaces`. `bundles` are those of the checkpoint's unfinished conversions.
   */
  readonly checkpoint?: { readonly bytes: number; readonly bundles: readonly string[] }
}

/** The key prefixes under which the state database stores the state of the object, and of each simulation object that has a state. */
export interface StateKeyPrefixes {
  readonly object: string
  /** The key prefixes of the simulation objects. In `past` and `future`, each key is the version that introduced the simulation object's contract. */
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

/** A backup of the state of an earlier version, which the operator can restore. */
export interface OldStateBackup {
  readonly generation: number
  /** The version of the code that wrote the state (`ObjectPlan.version`). */
  readonly version: number
  readonly chainId: string
  /** The wall clock time at which the object stopped using this state. The backup lacks all later changes. */
  readonly sinceMs: number
  /** The approximate size on disk. */
  readonly bytes: number
  /**
   * Set if this state was in use until the operator restored another backup. The state's last writes then exist nowhere else, so a clean-up
   * moves this backup to a separate folder instead of deleting it.
   */
  readonly isUnique?: true
  /** The bundles of the state's unfinished conversions. A restored state cannot be read without them. */
  readonly bundles?: readonly string[]
}
