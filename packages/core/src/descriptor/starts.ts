/** The part of a descriptor that defines from which versions its class upgrades start. */
interface Starting {
  readonly version: number
  readonly supersedes: readonly number[]
  readonly withoutUpgradeFrom?: readonly number[] | undefined
  readonly classes: ReadonlyArray<{
    readonly from?: number | undefined
    readonly oldClass?: string | undefined
    readonly newClass: string
  }>
}

/** Returns the version from which a class upgrade to `version` starts. */
export function startOf({ from }: { readonly from?: number | undefined }, version: number): number {
  return from ?? version - 1
}

/**
 * Returns the versions from which peers can upgrade directly to this version, in descending order (§4). There are several only if the
 * descriptor supersedes other versions.
 */
export function startsOf({ version, supersedes }: Pick<Starting, 'version' | 'supersedes'>): readonly number[] {
  return [version - 1, ...supersedes.map(each => each - 1)]
}

/**
 * Checks that each class has exactly one upgrade from each possible starting version (§4). If the class did not exist at a starting
 * version, that upgrade has no `oldClass`. Upgrades may be missing only from the versions in `withoutUpgradeFrom`.
 */
export function flawOfStarts({ version, supersedes, withoutUpgradeFrom = [], classes }: Starting): string | undefined {
  if (withoutUpgradeFrom.some(each => !supersedes.includes(each)))
    return '`withoutUpgradeFrom` may list only superseded versions'
  const starts = startsOf({ version, supersedes })
  if (classes.some(each => each.from === version - 1))
    return `a class upgrade from version ${version - 1} must not contain \`from\`: that is the default`
  for (const start of starts) {
    const here = classes.filter(each => startOf(each, version) === start)
    const names = here.map(each => each.newClass)
    const olds = here.flatMap(each => each.oldClass ?? [])
    const from = starts.length === 1 ? '' : ` from version ${start}`
    if (new Set(names).size !== names.length) return `two class upgrades lead${from} to the same class`
    if (new Set(olds).size !== olds.length) return `two class upgrades start${from} from the same class`
  }
  for (const { newClass } of classes) {
    const missing = starts.find(
      start =>
        !withoutUpgradeFrom.includes(start) &&
        !classes.some(each => each.newClass === newClass && startOf(each, version) === start)
    )
    if (missing !== undefined)
      return `it supersedes version ${version - starts.length + 1}, and the class ${newClass} cannot be reached from version ${missing}`
  }
  const stray = classes.find(each => !starts.includes(startOf(each, version)))
  return stray === undefined
    ? undefined
    : `a class upgrade to ${stray.newClass} starts from version ${startOf(stray, version)}, which is not a valid starting point for this version`
}
