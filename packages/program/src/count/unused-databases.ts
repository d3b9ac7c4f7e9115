// A release can leave its SQLite database untouched, and open another one: an empty one that already exists, or one in /tmp. The counts
// before and after the migration are then equal, but prove nothing. So the peer looks at which databases each release uses. A release uses
// a database if it holds the file open, or has changed it.

import { posix } from 'node:path'
import {
  backupPath,
  createUntestedFinding,
  nameSuggestsTemporaryData,
  toOneLine,
  type DatabaseInventory,
  type DataInventory,
  type Finding
} from '@instar/formats'
import { isInsideFolder } from '@instar/disk'
import { dataFolderOf } from '@instar/driver/files'
import type { ProgramJob } from '../launch/environment.js'
import type { ProgramRunner } from '../processes/program-runner.js'
import { toPrintableName } from './counter-output.js'

/**
 * Lists the files that the running release has open for writing, by their names in an inventory. A file outside the data folder, the volumes
 * and the counted parts of an image keeps its absolute path.
 */
export async function listOpenFiles({ started }: ProgramRunner): Promise<string[]> {
  const names: string[] = []
  for (const { command, job } of started?.processes.runs.filter(each => !each.over.aborted) ?? []) {
    const mounts = listMounts(job).sort((a, b) => b.path.length - a.path.length)
    for (const path of await command.listFilesOpenForWriting()) {
      const mount = mounts.find(each => isInsideFolder(each.path, path))
      const isInImage = job.process.image !== undefined && !/^(\/var)?\/tmp\//.test(path)
      if (mount !== undefined) names.push(posix.join(mount.name, posix.relative(mount.path, path)))
      else names.push(isInImage ? `${job.process.name}:${path}` : path)
    }
  }
  return names.map(toPrintableName)
}

/** Lists the data folder and the volumes, each with the path at which the job's process sees it. */
function listMounts({ process, program, volumes, shownDirectory }: ProgramJob): Array<{ name: string; path: string }> {
  const folders = [{ name: 'data', path: dataFolderOf(shownDirectory) }, ...(volumes?.mountsOf(program) ?? [])]
  if (process.image === undefined) return folders
  const declared = Object.entries(process.image.mounts ?? {}).flatMap(([path, { volume, subpath = '' }]) =>
    volume === undefined ? [] : { name: posix.join(volume, subpath), path }
  )
  return [...declared, ...folders.map(({ name }) => ({ name, path: `/instar/volumes/${name}` }))]
}

/**
 * Finds the SQLite databases with rows that the peer has not seen the new release use. Such a database is a finding if the old release held
 * it open, and the new release uses a substitute. Otherwise the new release may open it only for a request, and it is listed in `unused`.
 */
export function findUnusedDatabases(before: DataInventory, after: DataInventory) {
  const [findings, unused] = [new Array<Finding>(), new Array<string>()]
  const stamps = new Map(before.databases.map(each => [each.name, each.stamp]))
  const [wasOpen, isOpen] = [new Set(before.openFiles), new Set(after.openFiles)]
  const isUsed = ({ name, stamp }: DatabaseInventory): boolean =>
    stamp === undefined || stamp !== stamps.get(name) || isOpen.has(name)
  for (const database of after.databases.filter(
    each => !isUsed(each) && !backupPath.test(each.name) && !nameSuggestsTemporaryData(each.name)
  )) {
    const [largest] = database.tables
      .filter(each => !nameSuggestsTemporaryData(each.name))
      .sort((a, b) => b.rows - a.rows)
    if (largest === undefined || largest.rows === 0) continue
    const rowsIn = ({ tables }: DatabaseInventory) => tables.find(each => each.name === largest.name)?.rows
    const twins = after.databases.filter(
      each => each !== database && rowsIn(each) !== undefined && !backupPath.test(each.name)
    )
    // The rules of the count compare a new database with the old one.
    if (twins.some(each => !stamps.has(each.name))) continue
    // With more than one twin, each tenant may have a database, and a release opens them in any order.
    const twin = twins.length === 1 ? twins.find(each => isUsed(each) && !wasOpen.has(each.name)) : undefined
    if (twin !== undefined && (rowsIn(twin) ?? 0) >= largest.rows) continue
    const findOutside = ({ openFiles = [] }: DataInventory) => openFiles.find(each => isOutsideDatabase(each, database))
    const substitute = twin?.name ?? (findOutside(before) === undefined ? findOutside(after) : undefined)
    if (substitute === undefined || !wasOpen.has(database.name)) unused.push(database.name)
    else {
      const result = `the running release uses this database, but the new release opens ${shorten(substitute)} instead`
      findings.push({ check: 'unusedDatabase', subject: shorten(database.name), result })
    }
  }
  return { findings, unused }
}

/** Reports that the count proves nothing about these unused databases. */
export function describeUnusedDatabases(names: readonly string[]): Finding[] {
  return names.map(name =>
    createUntestedFinding('count', 'inapplicable', shorten(name), 'the peer has not seen the new release use it')
  )
}

/** Whether an open file lies outside the counted data, and its name suggests a database in place of `database`. */
function isOutsideDatabase(path: string, database: DatabaseInventory): boolean {
  const name = posix.basename(path)
  if (!path.startsWith('/') || nameSuggestsTemporaryData(name)) return false
  return /\.(db3?|sqlite3?)$/i.test(name) || name === posix.basename(database.name)
}

function shorten(name: string): string {
  return toOneLine(name).slice(0, 200)
}
