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
  const lineage = called.version <= log.length ? findLineage(log, called.className, called.version) : undefined
  if (lineage === undefined) return undefined
  // The caller's code may use a former name of the class. It then means the last contract that had this name.
  let named = called.version
  while (named > lineage.since && classAt(log, lineage, named).className !== called.className) named--
  const revisions = revisionsOf(log, lineage, { ...called, version: named })
  for (let version = Math.min(high, log.length); version >= Math.max(low, lineage.since); version--) {
    const { className, revision } = classAt(log, lineage, version)
    if (version !== called.version && revisions.includes(revision) && supersederOf(log, version) === undefined)
      return { className, version }
  }
  return undefined
}

/** Returns the revisions that have the called contract. A repair can keep that contract and still have another revision number. */
function revisionsOf(log: VersionLog, lineage: Lineage, { className, version }: CalledClass): number[] {
  const { revision } = classAt(log, lineage, version)
  const repair = supersederOf(log, version)
  if (repair === undefined) return [revision]
  const upgrade = entryOf(log, repair).descriptor.classes.find(
    each => each.oldClass === className && startOf(each, repair) === version
  )
  return upgrade?.compatible === true ? [revision, classAt(log, lineage, repair).revision] : [revision]
}
