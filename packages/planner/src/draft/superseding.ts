import {
  classesAt,
  filesOfProgram,
  InstarError,
  layoutOf,
  upgradePathTo,
  type ClassUpgrade,
  type Program,
  type VersionLog
} from '@instar/core'
import type { ClassChange } from './class-change.js'
import { defaultStartsOf, type PlaceOnPath } from './place-on-path.js'
import type { BuiltClass } from './inputs.js'

// Peers can upgrade to a repair from several versions, its starts (§4). A module is written for the state of one start. It is reused only
// for starts with the same layout, because the same contract says nothing about the stored data.

/** A built module. `from` is the version that the author has named for it with `--from`. */
export interface StartModule extends BuiltClass {
  readonly from?: number | undefined
  /** Set if `from` is a further start of the main module: one of `--reads`, or one in another channel. */
  readonly isImplied?: boolean
  /** The starts that get no upgrade from this module, even if it fits their layout. */
  readonly notFrom?: readonly number[]
}

/** The upgrade of one class from one start. */
export interface BuiltStart {
  readonly start: number
  readonly module: StartModule
  readonly change: ClassChange
}

/**
 * Gives each module its starts. A module without `--from` is for the first of the default starts that no other module covers.
 *
 * @returns the upgrades, the newest start first
 * @throws InstarError BadInput if a module has no start
 */
export async function assignStarts(
  modules: readonly StartModule[],
  log: VersionLog,
  place: PlaceOnPath,
  changeAt: (module: StartModule, start: number) => Promise<ClassChange>
): Promise<readonly BuiltStart[]> {
  const starts = [
    ...new Set([place.mainBase, ...place.supersedes, ...modules.flatMap(each => (place.channels && each.from) ?? [])])
  ]
  const own: BuiltStart[] = []
  const cover = (newClass: string, start: number): BuiltStart | undefined => {
    const found = own.filter(each => each.change.fields.newClass === newClass && fits(log, each, start))
    return found.find(each => each.start === start) ?? found.at(-1)
  }
  for (const module of modules.toSorted((a, b) => rankOf(b) - rankOf(a))) {
    const { newClass } = module.facts
    const free = starts.filter(at => !own.some(each => each.start === at && each.change.fields.newClass === newClass))
    const open = defaultStartsOf(place).filter(each => free.includes(each))
    const start = module.from ?? open.find(each => cover(newClass, each) === undefined) ?? open[0]
    if (module.isImplied === true && isChosen(cover(newClass, start ?? 0)?.module)) continue
    if (start !== undefined && free.includes(start)) own.push({ start, module, change: await changeAt(module, start) })
    else if (module.isImplied !== true && !own.some(each => each.module.source === module.source))
      throw new InstarError(
        'BadInput',
        `No peer would use ${module.source}, because another module upgrades to ${newClass} from the same version: leave one of them out.`
      )
  }
  const names = [...new Set(own.map(each => each.change.fields.newClass))]
  return starts
    .toSorted((a, b) => b - a)
    .flatMap(start => names.flatMap(name => cover(name, start) ?? []).map(each => ({ ...each, start })))
}

/** The author's modules for one start come first, and the implied starts last. */
function rankOf({ from = 0, isImplied }: StartModule): number {
  return isImplied === true ? -1 : from
}

/** Whether the author has named the start of a module. */
export function isChosen(module: StartModule | undefined): boolean {
  return module?.from !== undefined && module.isImplied !== true
}

function fits(log: VersionLog, { start, module, change: { fields } }: BuiltStart, other: number): boolean {
  if (module.notFrom?.includes(other) === true) return false
  const name = fields.oldClass ?? fields.newClass
  return layoutOf(log, name, other) === layoutOf(log, name, start)
}

/** Returns those of these starts from which some class needs an upgrade and has none. */
export function startsWithoutUpgrade(
  built: readonly BuiltStart[],
  log: VersionLog,
  mainBase: number,
  starts: readonly number[]
): number[] {
  const good = classesAt(log, mainBase)
  const classesCount = new Set(built.map(each => each.change.fields.newClass)).size
  return starts.filter(start => {
    const upgraded = built.filter(each => each.start === start).map(each => each.change.fields.oldClass)
    const superseded = [...classesAt(log, start)].filter(([name, upgrade]) => upgrade !== good.get(name))
    return upgraded.length < classesCount || superseded.some(([name]) => !upgraded.includes(name))
  })
}

/** Refuses to run the code of an earlier version on a state whose layout has changed since. @throws InstarError BadInput */
export function assertNotOlderCode(
  { facts, built, builtProgram, source }: BuiltClass,
  log: VersionLog,
  start: number
): void {
  const { newClass } = facts
  const bundlesOf = (module: string, program?: Program): string[] =>
    program === undefined ? [module] : filesOfProgram(program).map(each => each.bundle)
  const bundles = bundlesOf(built.bundle, builtProgram?.program)
  const last = upgradePathTo(log, { since: 1, className: newClass }, start).findLast(version => {
    const upgrade = classesAt(log, version).get(newClass)
    const published = upgrade === undefined ? [] : bundlesOf(upgrade.bundle, upgrade.program)
    return bundles.every(each => published.includes(each))
  })
  if (last === undefined || layoutOf(log, newClass, last) === layoutOf(log, newClass, start)) return
  throw new InstarError(
    'BadInput',
    `${source} is the code of version ${last}, but the state of version ${start} may have another layout. Use instar revert, or write an upgrade with a transform. If this code does read the newer state, add --reads ${start}.`
  )
}

/** Returns what identifies the code of a class upgrade. */
export function codeOf(upgrade: ClassUpgrade | undefined): unknown[] {
  return [upgrade?.bundle, filesOfProgram(upgrade?.program)]
}
