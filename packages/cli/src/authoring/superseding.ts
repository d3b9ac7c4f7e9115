import { classesAt, InstarError, type ClassUpgrade, type StateKind, type VersionLog } from '@instar/core'
import type { BuiltBundle } from '@instar/bundler'
import type { ClassChange } from './class-change.js'

/** An upgrade module for peers that run an older version, from an option such as `--from 1=./from-one.ts`. */
export interface StartModule {
  readonly version: number
  readonly entry: string
}

/** An upgrade module, the version that it upgrades from, and the classes of that version. */
interface Start {
  readonly entry: string
  /** The version that this module upgrades from. If omitted, the module upgrades from the newest version. */
  readonly from?: number
  readonly known: ReadonlyMap<string, ClassUpgrade>
}

export interface BuiltStart extends Start {
  readonly built: BuiltBundle
  readonly change: ClassChange
}

interface Superseding {
  readonly entries: readonly string[]
  readonly supersedes?: number | undefined
  readonly from?: readonly StartModule[] | undefined
}

/** Returns the versions that the next version supersedes, the newest first. */
export function supersededBy({ supersedes: lowest }: Pick<Superseding, 'supersedes'>, version: number): number[] {
  return lowest === undefined ? [] : Array.from({ length: version - lowest }, (_, i) => version - 1 - i)
}

/**
 * Returns all modules to build, each with the version that it upgrades from.
 *
 * @throws InstarError BadInput if a superseded version does not exist, or if a module's starting version is invalid
 */
export function modulesOf(init: Superseding, log: VersionLog): readonly Start[] {
  const newest = log.length
  const { supersedes, from: starts = [] } = init
  if (supersedes !== undefined && (supersedes < 2 || supersedes > newest))
    throw new InstarError(
      'BadInput',
      `Version ${supersedes} cannot be superseded: the network has the versions 1 to ${newest}, and version 1 can never be superseded.`
    )
  const wrong = starts.find(each => each.version < (supersedes ?? Infinity) - 1 || each.version >= newest)
  if (wrong !== undefined) throw new InstarError('BadInput', wrongStart(wrong, supersedes, newest))
  return [
    ...init.entries.map(entry => ({ entry, known: classesAt(log, newest) })),
    ...starts.map(({ entry, version }) => ({ entry, from: version, known: classesAt(log, version) }))
  ]
}

function wrongStart({ version }: StartModule, supersedes: number | undefined, newest: number): string {
  if (supersedes === undefined)
    return `--from ${version}=… works only together with --supersedes: add it, with the lowest version to supersede.`
  return version === newest
    ? `Version ${newest} is the newest one: name its modules without --from.`
    : `No peer upgrades from version ${version}: with --supersedes ${supersedes}, peers start from the versions ${supersedes - 1} to ${newest}.`
}

/**
 * Returns class upgrades for every version that peers may still run (§4). One module can cover several versions that have the same class.
 *
 * @throws InstarError BadInput if one of these versions has no upgrade module
 */
export function upgradesFromAllVersions(
  built: readonly BuiltStart[],
  log: VersionLog,
  lowest: number
): readonly BuiltStart[] {
  const all = [...built]
  const newest = log.length
  for (let start = newest - 1; start >= lowest && lowest < newest; start--) {
    for (const newClass of new Set(built.map(each => each.change.fields.newClass))) {
      if (all.some(each => each.from === start && each.change.fields.newClass === newClass)) continue
      const same = all.find(each => each.change.fields.newClass === newClass && isSameAt(log, each, start))
      if (same === undefined)
        throw new InstarError(
          'BadInput',
          `Some peers may run version ${start}, and no module upgrades them to ${newClass}: add --from ${start}=<module> with an upgrade from version ${start}.`
        )
      all.push({ ...same, from: start })
    }
  }
  return all
}

/** Whether the class to be replaced has the same code in version `start` as in the version that the module upgrades from. */
function isSameAt(log: VersionLog, { from, change }: BuiltStart, start: number): boolean {
  const { oldClass } = change.fields
  if (oldClass === undefined) return !classesAt(log, start).has(change.fields.newClass)
  const there = classesAt(log, from ?? log.length).get(oldClass)
  const here = classesAt(log, start).get(oldClass)
  return here !== undefined && here.bundle === there?.bundle && here.entry === there.entry
}

export function kindsOf({ known }: Pick<Start, 'known'>): ReadonlyMap<string, StateKind> {
  return new Map([...known].map(([name, { state }]) => [name, state]))
}
