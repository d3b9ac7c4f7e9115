import {
  defined,
  appendVersion,
  classAt,
  classesAt,
  contractIdOf,
  findLineage,
  InstarError,
  soakMsOf,
  type ClassUpgrade,
  type Descriptor,
  type Health,
  type Needs,
  type VersionLog
} from '@instar/core'
import type { BuiltBundle, ProgramFiles } from '@instar/bundler'
import { instarVersion } from '@instar/node/control'
import type { Proposal } from '@instar/signer'
import { buildClass, type BuiltClass } from './build-class.js'
import type { BuiltSchedule } from './build-schedule.js'
import { changeOf, healthOf, patchOf, type ClassChange } from './class-change.js'
import type { ReadTrust } from './read-trust.js'
import type { RunningContract } from './running-contracts.js'
import { flawOfSchedule } from './schedule-flaws.js'
import {
  kindsOf,
  modulesOf,
  upgradesFromAllVersions,
  supersededBy,
  type BuiltStart,
  type StartModule
} from './superseding.js'
import { rollbackHint, rollbackModeOf } from './rollback.js'
import { twinHints } from './twin-hints.js'

export interface UpgradeTerms {
  readonly entries: readonly string[]
  readonly trust: ReadTrust
  /** The lowest version that a live peer serves. */
  readonly lowestServed: number
  readonly title: string
  readonly notes: string
  readonly schedule: BuiltSchedule
  readonly deadline: string
  readonly deadlineSpread: number
  readonly retireAfter: number
  readonly retireBy?: string | undefined
  readonly stable: number
  readonly introduceOver: number
  readonly health?: Health | undefined
  readonly probation: number
  readonly needs?: Needs | undefined
  /**
   * Whether acknowledged writes survive only a process crash (`os`) or also a power cut (`disk`). By default, each class keeps its setting.
   */
  readonly durability?: ClassUpgrade['durability'] | undefined
  readonly back?: ClassUpgrade['back'] | undefined
  readonly nowMs: number
}

interface Repair {
  /** The lowest faulty version that this upgrade replaces. It also replaces all later published versions (§4). */
  readonly supersedes?: number | undefined
  /** Additional modules, for peers that run an older version than the newest one. */
  readonly from?: readonly StartModule[] | undefined
}

export type UpgradeInit = UpgradeTerms &
  Repair &
  (
    | { readonly kind: 'upgrade'; readonly compatible?: true | undefined }
    | { readonly kind: 'patch'; readonly contractOf: (className: string) => Promise<RunningContract> }
  )

export interface BuiltUpgrade {
  readonly descriptor: Descriptor
  readonly proposal: Proposal
  readonly bundles: readonly BuiltBundle[]
  readonly programFiles: readonly ProgramFiles[]
  readonly hints: readonly string[]
}

/** Builds the bundles, descriptor and proposal of the version after the peer's newest trusted version. Writes no files. */
export async function buildUpgrade(init: UpgradeInit): Promise<BuiltUpgrade> {
  const { admissionOf, nextVersionFields, propose } = await import('@instar/signer')
  const { trusted, upgrades } = init.trust
  const log = upgrades.map(each => each.descriptor).reduce<VersionLog>(appendVersion, [])
  const starts = modulesOf(init, log)
  const { version } = nextVersionFields(trusted.state)
  const lowest = version - 1 - supersededBy(init, version).length
  const built: BuiltStart[] = []
  const programFiles: ProgramFiles[] = []
  for (const start of starts) {
    const each = await buildClass(start.entry)
    programFiles.push(...(each.builtProgram?.bundles ?? []))
    const change =
      init.kind === 'patch' && start.from === undefined
        ? await patchOf(each, init.contractOf)
        : changeOf(each, kindsOf(start), isCompatible(init, each), start.from)
    const health = healthOf(each, change, init.health)
    const hints = [...each.hints, ...change.hints]
    const made = {
      ...start,
      built: each.built,
      change: { ...change, hints, ...defined({ health }) }
    }
    built.push(made)
    if (init.kind === 'patch' && start.from === undefined)
      built.push(...patchedBelow(made, { log, lowest, named: starts }))
  }
  const classes = upgradesFromAllVersions(built, log, lowest)
  const descriptor: Descriptor = {
    format: 1,
    ...nextVersionFields(trusted.state),
    title: init.title,
    notes: init.notes,
    createdAt: new Date(init.nowMs).toISOString(),
    runtime: `>=${instarVersion}`,
    supersedes: supersededBy(init, version),
    classes: classes.map(each => ({
      ...defined({ from: each.from }),
      ...classUpgradeOf(each.built, each.change, each.known, init)
    }))
  }
  const extended = appendVersion(log, descriptor)
  const around = {
    nowMs: init.nowMs,
    classes: [...classesAt(extended, version).keys()],
    groups: [...admissionOf(trusted.state).groups.values()]
  }
  for (const { schedule, stableMs } of descriptor.classes) {
    const flaw = flawOfSchedule(schedule, { ...around, stableMs })
    if (flaw !== undefined) throw new InstarError('BadInput', flaw)
  }
  const code = [...built.map(each => each.built), ...init.schedule.bundles]
  const bundles = [...new Map(code.map(each => [each.bundle, each])).values()]
  const manifests = bundles.map(each => each.manifest)
  const proposal = propose('upgrade', { descriptor, manifests }, { trusted: trusted.state, nowMs: init.nowMs })
  return {
    descriptor,
    proposal,
    bundles,
    programFiles,
    hints: built
      .flatMap(({ change }) => [
        ...change.hints,
        ...(init.back === undefined ? [rollbackHint(change)].filter(each => each !== undefined) : [])
      ])
      .concat(twinHints(extended, init.lowestServed), init.schedule.hints)
  }
}

/**
 * Whether to build the module as a compatible upgrade, which keeps the class's contract. With `--supersedes`, the `--compatible` flag
 * applies only to modules whose contract is unchanged.
 */
function isCompatible(init: UpgradeInit, { facts }: BuiltClass): boolean {
  if (init.kind === 'patch') return facts.compatible
  return init.compatible === true && (init.supersedes === undefined || facts.compatible)
}

/**
 * Reuses a patch as the upgrade from each older version, down to `lowest`. Skips versions that have a different contract, and versions for
 * which the author gave a separate module.
 */
function patchedBelow(
  patch: BuiltStart,
  { log, lowest, named }: { log: VersionLog; lowest: number; named: readonly Pick<BuiltStart, 'from'>[] }
): readonly BuiltStart[] {
  const newest = log.length
  const lineage = findLineage(log, patch.change.fields.newClass, newest)
  if (lineage === undefined) return []
  // Compare contract ids, because a repair can keep a contract and still have another revision number.
  const contractAt = (version: number) =>
    contractIdOf(log, { className: classAt(log, lineage, version).className, version })
  const found: BuiltStart[] = []
  for (let start = newest - 1; start >= Math.max(lowest, lineage.since); start--) {
    if (named.some(each => each.from === start) || contractAt(start) !== contractAt(newest)) continue
    found.push({ ...patch, from: start, known: classesAt(log, start), change: { ...patch.change, hints: [] } })
  }
  return found
}

function classUpgradeOf(
  { bundle, entry }: BuiltBundle,
  change: ClassChange,
  known: ReadonlyMap<string, ClassUpgrade>,
  init: UpgradeInit
): ClassUpgrade {
  const { oldClass, newClass } = change.fields
  return {
    ...change.fields,
    bundle,
    entry,
    // Callers rely on the current durability, so keep it unless the author chooses another one.
    durability: init.durability ?? known.get(oldClass ?? newClass)?.durability ?? 'os',
    ...rollbackModeOf(change, init.back),
    schedule: { strategy: init.schedule.strategy, deadline: init.deadline, deadlineSpreadMs: init.deadlineSpread },
    introduceOverMs: init.introduceOver,
    probationMs: init.probation,
    ...defined({ needs: init.needs }),
    // The next roll-out stage starts when this stage's trials end. So each trial must last at least the schedule's soak time.
    stableMs: Math.max(init.stable, soakMsOf(init.schedule.strategy)),
    ...defined({ health: change.health }),
    retirement: { quietMs: init.retireAfter, ...defined({ notAfter: init.retireBy }) }
  }
}
