// Counts the databases of the servers in a rehearsal: the temporary server of each declared database, and each PostgreSQL, MariaDB or MySQL
// among the program's processes. A server is recognised by the name of its running process, because the names and variables of images are
// unreliable.
//
// A database client runs like a command of `instar exec`. So its output goes only to the code in this file, and never to a log. That also
// works in a rehearsal that mutes all other output (R23).

import { addAbortSignal } from 'node:stream'
import { setTimeout as delay } from 'node:timers/promises'
import {
  hasContainers,
  nameSuggestsTemporaryData,
  profileLimits,
  selectTablesToProfile,
  type DatabaseInventory,
  type DataInventory,
  type DeclaredRows,
  type InventoryGap,
  type TableInventory
} from '@instar/formats'
import { computeDiskReserveBytes, measureFreeDiskBytes } from '@instar/disk'
import { isServerListening, type RunningCommand, type ServerProcess } from '@instar/sandbox'
import type { ProgramEnvironment } from '../launch/environment.js'
import { awaitCommandExit } from '../launch/job.js'
import type { ProgramProcesses, ReadyProcess } from '../processes/program-processes.js'
import type { ProgramRunner } from '../processes/program-runner.js'
import {
  buildMariadbClientCommand,
  buildPostgresqlClientCommand,
  loginScriptExitCodes,
  psqlOptions
} from './server-clients.js'
import {
  buildCountStatements,
  buildProfileStatements,
  parseColumnProfiles,
  parseDatabaseNames,
  parseTableCatalog,
  parseTableCounts,
  toTableName,
  type CatalogTable
} from './server-tables.js'
import { mariadbDialect, postgresqlDialect, type SqlDialect } from './sql-dialects.js'

/** The part of an inventory that comes from database servers. */
export interface ServerInventory extends Pick<DataInventory, 'databases' | 'gaps' | 'openFiles'> {
  /**
   * The names of the processes that had crashed. This count cannot tell whether they were database servers. The peer counts both before and
   * after the migration, and only the other count shows that; see `listGapsForCrashedServers`.
   */
  readonly crashed?: readonly string[]
}

/** How to run queries on one database server, and within which limits. */
export interface DatabaseServerAccess {
  readonly dialect: SqlDialect
  /** Starts a client that runs the statements on its standard input. */
  readonly start: (database?: string) => Promise<Pick<RunningCommand, 'streams' | 'exited' | 'kill'>>
  /**
   * Returns the free disk space for the files that an overlay copies into its writable layer during the count. Absent if the count causes
   * no such copies.
   */
  readonly measureRoomBytes?: (() => Promise<number>) | undefined
  readonly signal: AbortSignal
  /** The remaining budget for output, which all clients of one server share. */
  bytesLeft: number
  /** The remaining budget for profiles, which all databases of one server share. */
  cellsLeft: number
  readonly declared: readonly DeclaredRows[]
}

type CountOptions = Pick<DatabaseServerAccess, 'declared' | 'signal'>

type DatabaseCountResult = DatabaseInventory | InventoryGap

const postgresqlNames = ['postgres', 'postmaster', 'initdb']
const serverNames = [...postgresqlNames, 'mariadbd', 'mysqld']
/** The limit for the output of a server's clients. It is enough for about 100,000 columns. */
const outputBytesMax = 8 * 1024 * 1024
const budgets = { bytesLeft: outputBytesMax, cellsLeft: profileLimits.cells }
const databasesMax = 100
/** If a database has more unreadable tables than this, the whole database is reported as one gap. */
const unreadableTablesMax = 20
const pollMs = 250

/** The reasons why data could not be counted. None quotes the output of a database client. */
const gapCauses = {
  noClient: 'the database server has no client beside it',
  noLogin: 'the database server accepts no login from its environment variables',
  starting: 'the database server was still starting',
  failed: 'the database client has failed',
  unreadable: 'the database user may not read all its rows',
  malformed: 'the database client has printed an invalid response',
  tooLarge: 'the database server has too many databases or columns',
  several: 'the service runs several database servers',
  noRoom: 'the disk has no room for a copy of the tables',
  crashed: 'the database server has crashed',
  late: 'the count ran out of time',
  notStarted: 'the database client could not be started'
} as const

class NotCountedError extends Error {
  constructor(readonly reason: keyof typeof gapCauses) {
    super(gapCauses[reason])
  }
}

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
    .map(({ name }) => ({ name, cause: gapCauses.crashed }))
}

/** Counts one database of a server, and reports it under `name`. Each unreadable table is reported as a separate gap. Never rejects. */
export async function countDatabase(
  access: DatabaseServerAccess,
  name: string,
  database?: string
): Promise<DatabaseCountResult[]> {
  const { dialect, measureRoomBytes, signal } = access
  const count = async (): Promise<DatabaseCountResult[]> => {
    const catalog = assertParsed(
      parseTableCatalog(await runStatements(access, dialect.catalog, database), access.declared)
    )
    const wanted = catalog.filter(each => !nameSuggestsTemporaryData(toTableName(each)))
    const tables = wanted.filter(each => each.isUnreadable !== true)
    const gaps = wanted
      .filter(each => each.isUnreadable)
      .map(each => ({ name: `${name}/${toTableName(each)}`, cause: gapCauses.unreadable }))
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
  try {
    // Retry once, because the program may have dropped a table between the catalog query and the count.
    return await count().catch((thrown: unknown) => {
      if (!hasReason(thrown, 'failed')) throw thrown
      return count()
    })
  } catch (thrown) {
    return [toGap(name, thrown, signal)]
  }
}

/** Adds profiles to the `counted` tables, which have the order of `tables`. If the statements fail, the counts stay valid without profiles. */
async function addProfiles(
  access: DatabaseServerAccess,
  tables: readonly CatalogTable[],
  counted: readonly TableInventory[],
  database: string | undefined
): Promise<readonly TableInventory[]> {
  const selected = new Set(selectTablesToProfile(counted, access))
  const wanted = tables.flatMap((table, i) => {
    const counts = counted[i]
    return table.columns.flatMap((column, k) => {
      const target = counts !== undefined && selected.has(counts) ? counts.columns[k] : undefined
      return target?.filled ? [{ target, statements: buildProfileStatements(access.dialect, table, column) }] : []
    })
  })
  if (wanted.length === 0) return counted
  // The profiles have their own budget for output, so that they cannot use up the budget for the counts of further databases.
  const statements = wanted.map(each => each.statements).join('\n')
  const profiles = await runStatements({ ...access, ...budgets }, statements, database).then(
    parseColumnProfiles,
    () => undefined
  )
  if (profiles?.length !== wanted.length) return counted
  const byColumn = new Map(wanted.map(({ target }, i) => [target, profiles[i]]))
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
    return [toGap(name, thrown, signal)]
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
      if (!hasReason(thrown, 'noLogin')) return [toGap(name, thrown, access.signal)]
    }
  return [{ name, cause: gapCauses.noLogin }]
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

/** Runs statements in a new session, and returns their output. */
async function runStatements(access: DatabaseServerAccess, statements: string, database?: string): Promise<string> {
  const { dialect, signal } = access
  signal.throwIfAborted()
  const client = await access.start(database)
  const { stdin, stdout, stderr } = client.streams
  // Ignore errors of the pipes, because the exit code reports any failure.
  for (const stream of [stdin, stderr]) stream?.on('error', () => undefined)
  stderr?.resume()
  stdin?.end(`${dialect.settings}\n${statements}\n`)
  const chunks: Buffer[] = []
  const collect = async (): Promise<void> => {
    for await (const chunk of stdout === null ? [] : (addAbortSignal(signal, stdout) as AsyncIterable<Buffer>)) {
      access.bytesLeft -= chunk.length
      if (access.bytesLeft < 0) throw new NotCountedError('tooLarge')
      chunks.push(chunk)
    }
  }
  try {
    const [{ code }] = await Promise.all([awaitCommandExit(client, signal), collect()])
    if (code === 0) return Buffer.concat(chunks).toString()
    const reasons = Object.keys(loginScriptExitCodes) as Array<keyof typeof loginScriptExitCodes>
    throw new NotCountedError(reasons.find(each => loginScriptExitCodes[each] === code) ?? 'failed')
  } finally {
    await client.kill()
    for (const stream of [stdin, stdout, stderr]) stream?.destroy()
  }
}

function assertParsed<T>(value: T | undefined): T {
  if (value === undefined) throw new NotCountedError('malformed')
  return value
}

function hasReason(thrown: unknown, reason: NotCountedError['reason']): boolean {
  return thrown instanceof NotCountedError && thrown.reason === reason
}

function toGap(name: string, thrown: unknown, signal: AbortSignal): InventoryGap {
  if (thrown instanceof NotCountedError) return { name, cause: thrown.message }
  return { name, cause: signal.aborted ? gapCauses.late : gapCauses.notStarted }
}
