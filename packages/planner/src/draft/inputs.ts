// The inputs of a draft: the author's built code and options, and what the local peer knows about the network.

import type { BuiltBundle, ComparedBundles, ModuleMetadata, ProgramFiles, ValidatorComparison } from '@instar/bundler'
import {
  ignoreErrorCode,
  InstarError,
  omitUndefined,
  type ClassUpgrade,
  type DeclaredHealthPolicy,
  type MigrationSteps,
  type Program,
  type SourceCommit,
  type Strategy,
  type SystemRequirements,
  type VersionLog
} from '@instar/formats'
import type { PeerStatus } from '@instar/node/control'

/** The built code of an author's module, or of a class in a published version. `source` is the name by which messages refer to this code. */
export interface BuiltClass {
  readonly built: BuiltBundle
  readonly facts: ModuleMetadata
  readonly builtProgram?: BuiltProgram | undefined
  /** The contracts that the class calls, if it is the class of a published version. */
  readonly publishedCalls?: ClassUpgrade['calls']
  /** The folders with sources of old versions that the bundle contains; see `instar upgrade draft`. */
  readonly oldSources?: readonly string[]
  readonly source: string
  readonly hints: readonly string[]
}

/** The descriptor entry for an external program, and the bundles that contain the program's files. */
export interface BuiltProgram {
  readonly program: Program
  readonly bundles: readonly ProgramFiles[]
  /** The step files in the folder `migrations`, with their hashes; see `MigrationSteps.files`. */
  readonly steps?: MigrationSteps['files'] | undefined
  /**
   * The migration step files that the previous release already contained. That release did not set `migrations`, so Instar treated them as
   * ordinary files.
   */
  readonly shipped?: readonly string[]
  readonly hints: readonly string[]
}

/** A roll-out strategy, with the bundles of its scheduling functions. */
export interface BuiltSchedule {
  readonly strategy: Strategy
  readonly bundles: readonly BuiltBundle[]
  readonly hints: readonly string[]
}

/** The options of a roll-out. All durations are in milliseconds. */
export interface AuthorRollOutSettings {
  readonly notes: string
  readonly deadline: number
  readonly deadlineSpread: number
  readonly beforeLast?: number | 'approval'
  readonly retireAfter: number
  readonly retireBy?: number | undefined
  readonly stable: number
  readonly health?: DeclaredHealthPolicy | undefined
  /** The data that the release removes on purpose, in addition to the data that its module declares as removed. */
  readonly drops?: readonly string[] | undefined
  readonly probation: number
  readonly needs?: SystemRequirements | undefined
  /**
   * Whether acknowledged writes survive only a process crash (`os`) or also a power cut (`disk`). By default, each class keeps its setting.
   */
  readonly durability?: ClassUpgrade['durability'] | undefined
  readonly back?: ClassUpgrade['back'] | undefined
}

/** One value of `--from`, as in `--from 1=./from-one.ts`. */
export interface FromOptionValue {
  readonly version: number
  /**
   * The module that upgrades from `version`. The value `none` means that the peers at `version` get no upgrade. Absent for a plain `--from
   * <version>`, which says that the release's code is built on `version`.
   */
  readonly entry?: string
}

/** The command-line options that say on which versions a release is built, and which versions' data the release can read (§4). */
export interface SourceVersionOptions {
  readonly supersedes?: number | 'none' | undefined
  readonly from?: readonly FromOptionValue[]
  readonly channel?: readonly string[]
  /** The versions whose data the new code can read as it is (`--reads`). */
  readonly reads?: readonly number[]
  /** The value of `--ends`. With it, the author agrees that peers stop serving this version and all older ones. */
  readonly ends?: number | undefined
  /**
   * The values of `--had`, with which the author states that a migration step has already run under another name. Each key is a step file.
   * The value is the earlier step or the version number that made the same change, or `none` if the step is new. See
   * {@link migrationStepWildcard}.
   */
  readonly had?: Readonly<Record<string, string>>
}

/**
 * The wildcard key in the `had` map. It represents `--had none` without a step name, with which the author declares that all migration
 * steps not listed in the map are new.
 */
export const migrationStepWildcard = '*'

/** What the local peer knows about the versions and the members. */
export interface PlannerContext {
  readonly log: VersionLog
  readonly status: PeerStatus
  readonly published: {
    /**
     * Returns the class that runs at a version, without the upgrade code that was released with it.
     * @param upgrade selects one of the version's class upgrades. By default, it is the one from the version's base
     */
    at(className: string, version: number, upgrade?: ClassUpgrade): Promise<BuiltClass>
  }
  /** Gives sample values to the real validators of two bundles. Without it, a draft compares only their normal forms. */
  readonly compareValidators?: (bundles: ComparedBundles) => Promise<ValidatorComparison>
}

/** Returns the class that runs at a version, or undefined if no connected peer has its code any more. */
export function maybeLoadPublishedClass(
  { published }: Pick<PlannerContext, 'published'>,
  ...which: Parameters<PlannerContext['published']['at']>
): Promise<BuiltClass | undefined> {
  return published.at(...which).catch(ignoreErrorCode('BundleUnavailable'))
}

/** The author's settings for a version, such as its title and schedule. */
export interface ReleaseSettings extends AuthorRollOutSettings {
  readonly title: string
  readonly schedule: BuiltSchedule
  readonly nowMs: number
  /**
   * The methods that may refuse or change values which the running version accepts (`--narrows`). With `any`, the validators are not
   * reviewed, which suits code that was published before.
   */
  readonly narrows?: readonly string[] | 'any' | undefined
  /** True if the author skips the check of the release (`--no-check`). */
  readonly isUnchecked?: boolean
  /** Absent if the sources are in no git repository, or if the code comes from a published version. */
  readonly git?: GitCheckout | undefined
}

/** The git checkout that holds the author's sources. */
export interface GitCheckout extends SourceCommit {
  /** Whether this commit is in the history of the checkout. Undefined if that is unknown, as in a shallow clone. */
  contains(commit: string): Promise<boolean | undefined>
}

/** Returns the error for code or options that the author must correct. */
export function createBadInputError(message: string): InstarError {
  return new InstarError('BadInput', message)
}

/** If a program is released without a module, Instar generates a module for it. This is the name of the class in that module. */
export const generatedProgramClassName = 'Program'

/** Strips the upgrade code from a module and keeps only its new class, so that the module can be released as a patch. */
export function stripUpgradeCode(module: BuiltClass): BuiltClass {
  const { newClass, contract, state, config, uses, options, turnedOff, assets, transformHash } = module.facts
  const { collections, hasUntypedData, afterRedirect } = module.facts
  const facts = {
    kind: 'class',
    newClass,
    contract,
    state,
    ...omitUndefined({ config, uses, options, turnedOff, assets, transformHash, collections, hasUntypedData }),
    ...omitUndefined({ afterRedirect }),
    transform: 'none',
    compatible: false
  } as const
  if (module.builtProgram === undefined) return { ...module, facts }
  const { migrate: _migrate, reverse: _reverse, ...program } = module.builtProgram.program
  return { ...module, facts, builtProgram: { ...module.builtProgram, program } }
}
