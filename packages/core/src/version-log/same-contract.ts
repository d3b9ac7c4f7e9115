import { startOf } from '../descriptor/starts.js'
import { classAt, entryOf, findLineage, supersederOf, type Lineage, type VersionLog } from './version-log.js'

/** A class and a version, as a call names them. */
export interface CalledClass {
  readonly className: string
  readonly version: number
}

/**
 * Finds the newest other version in a range at which a class has the same contract. A call can go to that version unchanged. Superseded
 * versions are left out, because most peers refuse them.
 *
 * @param served the lowest and the highest version that the receiver serves
 */
export function findSameContract(
  log: VersionLog,
  called: CalledClass,
  [low, high]: readonly [number, number]
): CalledClass | undefined {
  const lineage = findNamed(log, called)?.lineage
  if (lineage === undefined) return undefined
  const id = contractIdOf(log, called)
  for (let version = Math.min(high, log.length); version >= Math.max(low, lineage.since); version--) {
    if (version === called.version || supersederOf(log, version) !== undefined) continue
    const other = { className: classAt(log, lineage, version).className, version }
    if (contractIdOf(log, other) === id) return other
  }
  return undefined
}

/**
 * Returns the id of the called contract: the first 16 hexadecimal digits of the hash of the bundle in which the contract first appeared.
 * Unlike a version number, the id cannot mean another contract after a fork (§6). Undefined if the version or the class is unknown.
 */
export function contractIdOf(log: VersionLog, called: CalledClass): string | undefined {
  const found = findNamed(log, called)
  if (found === undefined) return undefined
  const { revision } = classAt(log, found.lineage, found.named)
  const { className, upgrade } = classAt(log, found.lineage, revision)
  // A repair can keep the contract of a version that it supersedes. The contract has then first appeared in that version.
  const kept = entryOf(log, revision).descriptor.classes.find(each => each.newClass === className && each.compatible)
  if (kept?.oldClass === undefined) return upgrade.bundle.slice(0, 16)
  return contractIdOf(log, { className: kept.oldClass, version: startOf(kept, revision) })
}

/** Returns the {@link contractIdOf id} of each contract that the code of a version can call, by class name. Former names are included. */
export function contractIdsAt(log: VersionLog, version: number): Readonly<Record<string, string>> {
  const names = new Set(
    log.slice(0, version).flatMap(({ descriptor }) => descriptor.classes.map(each => each.newClass))
  )
  const ids: Record<string, string> = {}
  for (const className of names) {
    const id = contractIdOf(log, { className, version })
    if (id !== undefined) ids[className] = id
  }
  return ids
}

/** Finds the called class, and the last version at which it had the called name. The caller's code may use a former name. */
function findNamed(
  log: VersionLog,
  { className, version }: CalledClass
): { lineage: Lineage; named: number } | undefined {
  const lineage = version <= log.length ? findLineage(log, className, version) : undefined
  if (lineage === undefined) return undefined
  let named = version
  while (named > lineage.since && classAt(log, lineage, named).className !== className) named--
  return { lineage, named }
}
