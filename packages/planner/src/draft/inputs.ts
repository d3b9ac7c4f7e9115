// What a draft is made from: the author's built code and options, and the knowledge of one peer.

import type { BuiltBundle, ModuleFacts, ProgramFiles } from '@instar/bundler'
import {
  defined,
  InstarError,
  type ClassUpgrade,
  type Health,
  type Needs,
  type Program,
  type Steps,
  type Strategy,
  type VersionLog
} from '@instar/core'
import type { PeerStatus } from '@instar/node/control'

/** An author's module, or the class of a published version. `source` names it in messages. */
export interface BuiltClass {
  readonly built: BuiltBundle
  readonly facts: ModuleFacts
  readonly builtProgram?: BuiltProgram | undefined
  /** The contracts that the class calls, if it is the class of a published version. */
  readonly publishedCalls?: ClassUpgrade['calls']
  readonly source: string
  readonly hints: readonly string[]
}

/** The descriptor entry for an external program, and the bundles that contain the program's files. */
export interface BuiltProgram {
  readonly program: Program
  readonly bundles: readonly ProgramFiles[]
  /** The files in the folder `migrations`; see `Steps.files`. */
  readonly steps?: Steps['files'] | undefined
  /** Those of them that the previous release had as plain files, without `migrations`. */
  readonly shipped?: readonly string[]
  readonly hints: readonly string[]
}

/** A strategy, with the code of its scheduling functions. */
export interface BuiltSchedule {
  readonly strategy: Strategy
  readonly bundles: readonly BuiltBundle[]
  readonly hints: readonly string[]
}

/** The options of a roll-out. All durations are in milliseconds. */
export interface UpgradeTerms {
  readonly notes: string
  readonly deadline: number
  readonly deadlineSpread: number
  readonly beforeLast?: number | 'approval'
  readonly retireAfter: number
  readonly retireBy?: number | undefined
  readonly stable: number
  readonly health?: Health | undefined
  /** The data that the release removes on purpose, besides what its module declares. */
  readonly drops?: readonly string[] | undefined
  readonly probation: number
  readonly needs?: Needs | undefined
  /**
   * Whether acknowledged writes survive only a process crash (`os`) or also a power cut (`disk`). By default, each class keeps its setting.
   */
  readonly durability?: ClassUpgrade['durability'] | undefined
  readonly back?: ClassUpgrade['back'] | undefined
}

/** One value of `--from`, as in `--from 1=./from-one.ts`. */
export interface NamedSourceVersion {
  readonly version: number
  /** Absent if the release is built on that version. `none` leaves its peers without an upgrade. */
  readonly entry?: string
}

/** The options that say on which versions and data a release builds (§4). */
export interface RepairOptions {
  readonly supersedes?: number | 'none' | undefined
  readonly from?: readonly NamedSourceVersion[]
  readonly channel?: readonly string[]
  /** The versions whose data the code reads. */
  readonly reads?: readonly number[]
  /** The release may end this served version and all older ones. */
  readonly ends?: number | undefined
  /** For the file of a step: the earlier step or the number of the version that has done the same, or `none`. See {@link otherSteps}. */
  readonly had?: Readonly<Record<string, string>>
}

/** The key in `had` for `--had none`, which says that all other steps are new. */
export const otherSteps = '*'

/** What the local peer knows about the versions and the members. */
export interface Knowledge {
  readonly log: VersionLog
  readonly status: PeerStatus
  readonly published: {
    /** Returns a class as it is at a version, without the upgrade that introduced it. */
    at(className: string, version: number): Promise<BuiltClass>
  }
}

/** What the author has chosen for a version, besides its code. */
export interface ReleaseTerms extends UpgradeTerms {
  readonly title: string
  readonly schedule: BuiltSchedule
  readonly nowMs: number
}

/** Returns the error for code or options that the author must correct. */
export function badInput(message: string): InstarError {
  return new InstarError('BadInput', message)
}

/** The name of the class in the generated module of a program. */
export const routelessClass = 'Program'

/** Returns only the class to which a module leads, so that the module can serve as a patch. */
export function withoutUpgrade(module: BuiltClass): BuiltClass {
  const { newClass, contract, state, config, uses } = module.facts
  const facts = {
    kind: 'class',
    newClass,
    contract,
    state,
    ...defined({ config, uses }),
    transform: 'none',
    compatible: false
  } as const
  if (module.builtProgram === undefined) return { ...module, facts }
  const { migrate: _migrate, reverse: _reverse, ...program } = module.builtProgram.program
  return { ...module, facts, builtProgram: { ...module.builtProgram, program } }
}
