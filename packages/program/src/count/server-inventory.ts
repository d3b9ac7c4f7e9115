// Counts the databases of the servers in a rehearsal: the temporary server of each declared database, and each PostgreSQL, MariaDB or MySQL
// among the program's processes. A server is recognised by the name of its running process, because the names and variables of images are
// unreliable.

import { setTimeout as delay } from 'node:timers/promises'
import {
  chooseSampleSize,
  hasContainers,
  type DatabaseInventory,
  type DataInventory,
  type DeclaredRows,
  type InventoryGap,
  type TableInventory
} from '@instar/formats'
import { computeDiskReserveBytes, measureFreeDiskBytes } from '@instar/disk'
import { isServerListening, type ServerProcess } from '@instar/sandbox'
import type { ProgramEnvironment } from '../launch/environment.js'
import type { ProgramProcesses, ReadyProcess } from '../processes/program-processes.js'
import type { ProgramRunner } from '../processes/program-runner.js'
import { buildMariadbClientCommand, buildPostgresqlClientCommand, psqlOptions } from './server-clients.js'
import { buildHeadStatements, buildScanStatement, parseColumnHeads, parseScans, planScans } from './server-profiles.js'
import { NotCountedError, omissions, runStatements, type DatabaseServerAccess } from './server-statements.js'
import {
  buildCountStatements,
  parseDatabaseNames,
  parseTableCatalog,
  parseTableCounts,
  toTableName,
  type CatalogTable
} from './server-tables.js'
import { mariadbDialect, postgresqlDialect } from './sql-dialects.js'

/** The part of an inventory that comes from database servers. */
export interface ServerInventory extends Pick<DataInventory, 'databases' | 'gaps' | 'openFiles'> {
  /**
   * The names of the processes that had crashed. This count cannot tell whether they were database servers. The peer counts both before and
   * after the migration, and only the other count shows that; see `listGapsForCrashedServers`.
   */
  readonly crashed?: readonly string[]
  /** Set if the release had not passed its `settled` check at the time of the count. */
  readonly isUnsettled?: true
}

type CountOptions = Pick<DatabaseServerAccess, 'declared' | 'signal'>

type DatabaseCountResult = DatabaseInventory | InventoryGap

const postgresqlNames = ['postgres', 'postmaster', 'initdb']
const serverNames = [...postgresqlNames, 'mariadbd', 'mysqld']
/** The limit for the output of a server's clients, and the silence after which the peer asks whether the server still works. */
const budgets = { bytesLeft: 128 * 1024 * 1024, silenceMs: 300_000 }
const databasesMax = 100
/** If a database has more unreadable tables than this, the whole database is reported as one gap. */
const unreadableTablesMax = 20
const attemptsMax = 3
const pollMs = 250

/**
 * Counts all server databases of the release that runs in a rehearsal's `runner`. Call it while that release runs. Never rejects: each
 * failure is reported as a gap, and so is each database that is still uncounted when `signal` aborts.
 */
export async function takeServerInventory(
  { environment, started }: ProgramRunner,
  declared: readonly DeclaredRows[],
  signal: AbortSignal
): Promise<ServerInventory> {
  const all: DatabaseCountResult[] = []
  for (const { name, startClient } of environment.databaseCopies) {
    const start = () => startClient(['psql', ...psqlOptions])
    all.push(...(await countDatabase({ dialect: postgresqlDialect, start, declared, signal, ...budgets }, name)))
  }
  if (started !== undefined)
    for (const run of started.processes.runs)
      all.push(...(await countServerOfProcess(started.processes, run, { declared, signal })))
  return {
    databases: all.filter(each => 'tables' in each),
    gaps: all.filter(each => 'cause' in each),
    crashed: started?.processes.runs.flatMap(({ over, spec }) => (over.aborted ? spec.name : [])) ?? []
  }
}

/**
 * Returns a gap for each database that the inventory `other` lists, but whose server had crashed during this count. A crashed process that
 * was no database server causes no gap, because a gap could hide a data loss.
 */
export function listGapsForCrashedServers({ crashed = [] }: ServerInventory, other: ServerInventory): InventoryGap[] {
  return other.databases
    .filter(({ name }) => crashed.some(process => name.startsWith(`${process}/`)))
    .map(({ name }) => ({ name, ...omissions.crashed }))
}

/** Marks the servers that have crashed or never started as inapplicable. Use it for the running release, which must not block its repair. */
export function excuseBrokenServers(gaps: readonly InventoryGap[]): InventoryGap[] {
  const causes: string[] = [omissions.crashed.cause, omissions.starting.cause]
  return gaps.map(gap =>
    causes.includes(gap.cause) ? { name: gap.name, cause: gap.cause, kind: 'inapplicable' } : gap
  )
}

/** Counts one database of a server, and reports it under `name`. Each unreadable table is reported as a separate gap. Never rejects. */
export async function countDatabase(
  access: DatabaseServerAccess,
  name: string,
  database?: string
): Promise<DatabaseCountResult[]> {
  const { dialect, measureRoomBytes } = access
  const count = async (): Promise<DatabaseCountResult[]> => {
    const catalog = assertParsed(
      parseTableCatalog(await runStatements(access, dialect.catalog, database), access.declared)
    )
    const tables = catalog.filter(each => each.isUnreadable !== true)
    const gaps = catalog
      .filter(each => each.isUnreadable)
      .map(each => ({ name: `${name}/${toTableName(each)}`, ...omissions.unreadable }))
    if (gaps.length > unreadableTablesMax) throw new NotCountedError('unreadable')
    if (tables.length === 0) return [{ name, tables: [] }, ...gaps]
    // Counting can make the overlay copy the database's files. Skip the count if those copies could fill the disk, because a full disk
    // would abort the whole rehearsal.
    if (measureRoomBytes !== undefined && dialect.copiedBytes !== undefined)
      if (Number(await runStatements(access, dialect.copiedBytes, database)) > (await measureRoomBytes()))
        throw new NotCountedError('noRoom')
    const output = await runStatements(access, buildCountStatements(dialect, tables).join('\n'), database)
    const counted = assertParsed(parseTableCounts(output, tables))
    return [{ name, tables: await addProfiles(access, tables, counted, database) }, ...gaps]
  }
  for (let attempt = 1; ; attempt++)
    try {
      return await count()
    } catch (thrown) {
      // Retry, because the program may have dropped a table between the catalog query and the count.
      if (!hasReason(thrown, 'failed') || attempt === attemptsMax) return [toGap(name, thrown)]
    }
}

/** Adds profiles to the `counted` tables, which have the order of `tables`. */
async function addProfiles(
  access: DatabaseServerAccess,
  tables: readonly CatalogTable[],
  counted: readonly TableInventory[],
  database: string | undefined
): Promise<readonly TableInventory[]> {
  const { dialect } = access
  const columns = tables.flatMap((table, i) =>
    table.columns.flatMap((column, k) => {
      const target = counted[i]?.columns[k]
      return target?.filled ? { ...column, table, target, filled: target.filled } : []
    })
  )
  if (columns.length === 0) return counted
  const readHeads = (hasPrefixes: boolean): Promise<string> =>
    runStatements(access, columns.map(each => buildHeadStatements(dialect, each, hasPrefixes)).join('\n'), database)
  // Only a hint needs the prefixes, and MySQL 5 lacks the function that finds them.
  const output = await readHeads(true).catch((thrown: unknown) => {
    if (!hasReason(thrown, 'failed')) throw thrown
    return readHeads(false)
  })
  const heads = assertParsed(parseColumnHeads(output))
  if (heads.length !== columns.length) throw new NotCountedError('malformed')
  const scans = planScans(columns, heads, chooseSampleSize(columns.length))
  const statements = scans.map(each => buildScanStatement(dialect, each)).join('\n')
  const profiles = assertParsed(parseScans(await runStatements(access, statements, database), scans))
  const byColumn = new Map(columns.map(({ target }, id) => [target, profiles.get(id)]))
  return counted.map(table => ({
    ...table,
    columns: table.columns.map(each => ({ ...each, profile: byColumn.get(each) }))
  }))
}

/**
 * Counts the databases of the server that a process runs, if it runs one. It waits for the server, because even a ready process may still
 * be creating or recovering its databases.
 */
async function countServerOfProcess(
  processes: ProgramProcesses,
  run: ReadyProcess,
  options: CountOptions
): Promise<DatabaseCountResult[]> {
  const [{ name, readyMs }, { signal }] = [run.spec, options]
  const find = async () => (run.over.aborted ? [] : run.command.findServers(serverNames))
  try {
    if ((await find()).length === 0) return []
    for (const begunMs = performance.now(); performance.now() - begunMs < readyMs;) {
      const [server, other] = (await find()).filter(isServerListening)
      if (other !== undefined) throw new NotCountedError('several')
      if (server !== undefined) {
        const counted = await countServer(name, listServerAccesses(processes, run, server, options))
        // Accept the result only if the same server still runs, because images create their first databases through a temporary server.
        if (counted !== undefined && (await find()).some(each => each.pid === server.pid)) return counted
      }
      if (run.over.aborted) throw new NotCountedError('crashed')
      await delay(pollMs, undefined, { signal })
    }
    throw new NotCountedError('starting')
  } catch (thrown) {
    return [toGap(name, thrown)]
  }
}

/** Counts all databases of a server, with the first of `accesses` that can log in. Returns undefined while the server starts or stops. */
async function countServer(
  name: string,
  accesses: readonly DatabaseServerAccess[]
): Promise<DatabaseCountResult[] | undefined> {
  for (const access of accesses)
    try {
      const databases = assertParsed(parseDatabaseNames(await runStatements(access, access.dialect.databases)))
      if (databases.length > databasesMax) throw new NotCountedError('tooLarge')
      const counted: DatabaseCountResult[] = []
      for (const each of databases) counted.push(...(await countDatabase(access, `${name}/${each}`, each)))
      return counted
    } catch (thrown) {
      if (hasReason(thrown, 'starting')) return undefined
      if (!hasReason(thrown, 'noLogin')) return [toGap(name, thrown)]
    }
  return [{ name, ...omissions.noLogin }]
}

/**
 * Lists the ways to run the client: as the container's user, and then as the server's user. A server from a distribution's package lets
 * only its own user log in without a password.
 */
function listServerAccesses(
  processes: ProgramProcesses,
  { job }: ReadyProcess,
  server: ServerProcess,
  options: CountOptions
): DatabaseServerAccess[] {
  const [dialect, buildClient] = postgresqlNames.includes(server.name)
    ? [postgresqlDialect, buildPostgresqlClientCommand]
    : [mariadbDialect, buildMariadbClientCommand]
  const [{ image }, { uid }, plans] = [job.process, server, [job.process]]
  if (image !== undefined && hasContainers(job.process) && uid !== undefined && uid !== (image.uid ?? 0))
    plans.push({ ...job.process, image: { ...image, uid } })
  return plans.map(process => ({
    dialect,
    ...options,
    ...budgets,
    measureRoomBytes: job.overlays?.size ? () => measureOverlayRoomBytes(job) : undefined,
    start: database =>
      processes.exec({ ...job, process }, buildClient(server, database), undefined, new AbortController())
  }))
}

async function measureOverlayRoomBytes({ overlays }: ProgramEnvironment): Promise<number> {
  let bytes = Infinity
  for (const { directory } of overlays?.values() ?? [])
    bytes = Math.min(bytes, (await measureFreeDiskBytes(directory)) - (await computeDiskReserveBytes(directory)))
  return bytes
}

function assertParsed<T>(value: T | undefined): T {
  if (value === undefined) throw new NotCountedError('malformed')
  return value
}

function hasReason(thrown: unknown, reason: NotCountedError['reason']): boolean {
  return thrown instanceof NotCountedError && thrown.reason === reason
}

function toGap(name: string, thrown: unknown): InventoryGap {
  return { name, ...omissions[thrown instanceof NotCountedError ? thrown.reason : 'notStarted'] }
}
