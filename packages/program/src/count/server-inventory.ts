// Counts the databases of the servers in a rehearsal: the temporary server of each declared database, and each PostgreSQL, MariaDB or MySQL
// among the program's processes. A server is recognised by the name of its running process, because the names and variables of images are
// unreliable.
//
// A client runs like a command of `instar exec`. So its output reaches only this file, and never a log, even on a copy whose other output
// is muted (R23).

import { addAbortSignal } from 'node:stream'
import { setTimeout as delay } from 'node:timers/promises'
import { hasContainers, isTransient } from '@instar/core'
import { freeBytes, spareBytes } from '@instar/disk'
import { hasAddress, type RunningCommand, type ServerProcess } from '@instar/sandbox'
import type { Environment } from '../launch/environment.js'
import { untilExit } from '../launch/job.js'
import type { ProgramProcesses, ReadyProcess } from '../processes/program-processes.js'
import type { ProgramRunner } from '../processes/program-runner.js'
import type { DatabaseInventory, Gap, Inventory } from './inventory.js'
import { buildMariadbClient, buildPostgresqlClient, clientExits, psqlOptions } from './server-clients.js'
import { buildCounts, parseCatalog, parseCounts, parseDatabaseNames, toTableName } from './server-tables.js'
import { mariadb, postgresql, type Dialect } from './sql-dialects.js'

/** The part of an inventory that comes from database servers. */
export interface ServerInventory extends Pick<Inventory, 'databases' | 'gaps'> {
  /**
   * The names of the processes that had crashed. Only the other count, before or after the migration, shows whether they were database
   * servers; see `listCrashGaps`.
   */
  readonly crashed?: readonly string[]
}

/** How to run queries on one database server, and within which limits. */
export interface ServerAccess {
  readonly dialect: Dialect
  /** Starts a client that runs the statements on its standard input. */
  readonly start: (database?: string) => Promise<Pick<RunningCommand, 'streams' | 'exited' | 'kill'>>
  /** Returns the free space for the files that an overlay copies up during the count. Absent if the count copies none. */
  readonly measureRoomBytes?: (() => Promise<number>) | undefined
  readonly signal: AbortSignal
  /** The remaining budget for output, which all clients of one server share. */
  bytesLeft: number
}

type Counted = DatabaseInventory | Gap

const postgresqlNames = ['postgres', 'postmaster', 'initdb']
const serverNames = [...postgresqlNames, 'mariadbd', 'mysqld']
/** This is enough for about 100,000 columns. */
const outputBytesMax = 8 * 1024 * 1024
const databasesMax = 100
/** If a database has more unreadable tables than this, the whole database is reported as one gap. */
const unreadableTablesMax = 20
const pollMs = 250

/** The causes of gaps. None quotes the output of a client. */
const causes = {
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

class NotCounted extends Error {
  constructor(readonly reason: keyof typeof causes) {
    super(causes[reason])
  }
}

/**
 * Counts all server databases of the release that runs in a rehearsal's `runner`. Call it while that release runs. Never rejects: each
 * failure is reported as a gap, and so is each database that is still uncounted when `signal` aborts.
 */
export async function takeServerInventory(
  { environment, started }: ProgramRunner,
  signal: AbortSignal
): Promise<ServerInventory> {
  const all: Counted[] = []
  for (const { name, startClient } of environment.databaseCopies) {
    const start = () => startClient(['psql', ...psqlOptions])
    all.push(...(await countDatabase({ dialect: postgresql, start, signal, bytesLeft: outputBytesMax }, name)))
  }
  if (started !== undefined)
    for (const run of started.processes.runs) all.push(...(await countProcess(started.processes, run, signal)))
  return {
    databases: all.filter(each => 'tables' in each),
    gaps: all.filter(each => 'cause' in each),
    crashed: started?.processes.runs.flatMap(({ over, spec }) => (over.aborted ? spec.name : [])) ?? []
  }
}

/**
 * Returns a gap for each database in `other` whose server had crashed during this count. Other crashed processes get no gap, because that
 * could hide a loss.
 */
export function listCrashGaps({ crashed = [] }: ServerInventory, other: ServerInventory): Gap[] {
  return other.databases
    .filter(({ name }) => crashed.some(process => name.startsWith(`${process}/`)))
    .map(({ name }) => ({ name, cause: causes.crashed }))
}

/** Counts one database of a server, and reports it under `name`. Each unreadable table is reported as a separate gap. Never rejects. */
export async function countDatabase(access: ServerAccess, name: string, database?: string): Promise<Counted[]> {
  const { dialect, measureRoomBytes, signal } = access
  const count = async (): Promise<Counted[]> => {
    const catalog = assertParsed(parseCatalog(await query(access, dialect.catalog, database)))
    const wanted = catalog.filter(each => !isTransient(toTableName(each)))
    const tables = wanted.filter(each => each.isUnreadable !== true)
    const gaps = wanted
      .filter(each => each.isUnreadable)
      .map(each => ({ name: `${name}/${toTableName(each)}`, cause: causes.unreadable }))
    if (gaps.length > unreadableTablesMax) throw new NotCounted('unreadable')
    if (tables.length === 0) return [{ name, tables: [] }, ...gaps]
    // Skip the count if its copies could fill the disk, because that would abort the whole rehearsal.
    if (measureRoomBytes !== undefined && dialect.copiedBytes !== undefined)
      if (Number(await query(access, dialect.copiedBytes, database)) > (await measureRoomBytes()))
        throw new NotCounted('noRoom')
    const output = await query(access, buildCounts(dialect, tables).join('\n'), database)
    return [{ name, tables: assertParsed(parseCounts(output, tables)) }, ...gaps]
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

/** Counts the server that a process runs, if there is one. A ready process may still be creating or recovering its databases. */
async function countProcess(processes: ProgramProcesses, run: ReadyProcess, signal: AbortSignal): Promise<Counted[]> {
  const { name, readyMs } = run.spec
  const find = async () => (run.over.aborted ? [] : run.command.findServers(serverNames))
  try {
    if ((await find()).length === 0) return []
    for (const begunMs = performance.now(); performance.now() - begunMs < readyMs;) {
      const [server, other] = (await find()).filter(hasAddress)
      if (other !== undefined) throw new NotCounted('several')
      if (server !== undefined) {
        const counted = await countServer(name, listAccesses(processes, run, server, signal))
        // Accept the result only if the same server still runs, because images create their first databases through a temporary server.
        if (counted !== undefined && (await find()).some(each => each.pid === server.pid)) return counted
      }
      if (run.over.aborted) throw new NotCounted('crashed')
      await delay(pollMs, undefined, { signal })
    }
    throw new NotCounted('starting')
  } catch (thrown) {
    return [toGap(name, thrown, signal)]
  }
}

/** Counts all databases of a server, with the first of `accesses` that can log in. Returns undefined while the server starts or stops. */
async function countServer(name: string, accesses: readonly ServerAccess[]): Promise<Counted[] | undefined> {
  for (const access of accesses)
    try {
      const databases = assertParsed(parseDatabaseNames(await query(access, access.dialect.databases)))
      if (databases.length > databasesMax) throw new NotCounted('tooLarge')
      const counted: Counted[] = []
      for (const each of databases) counted.push(...(await countDatabase(access, `${name}/${each}`, each)))
      return counted
    } catch (thrown) {
      if (hasReason(thrown, 'starting')) return undefined
      if (!hasReason(thrown, 'noLogin')) return [toGap(name, thrown, access.signal)]
    }
  return [{ name, cause: causes.noLogin }]
}

/**
 * Lists the ways to run the client: as the container's user, and then as the server's user. A server from a distribution's package lets
 * only its own user log in without a password.
 */
function listAccesses(
  processes: ProgramProcesses,
  { job }: ReadyProcess,
  server: ServerProcess,
  signal: AbortSignal
): ServerAccess[] {
  const [dialect, buildClient] = postgresqlNames.includes(server.name)
    ? [postgresql, buildPostgresqlClient]
    : [mariadb, buildMariadbClient]
  const [{ image }, { uid }, plans] = [job.process, server, [job.process]]
  if (image !== undefined && hasContainers(job.process) && uid !== undefined && uid !== (image.uid ?? 0))
    plans.push({ ...job.process, image: { ...image, uid } })
  return plans.map(process => ({
    dialect,
    signal,
    bytesLeft: outputBytesMax,
    measureRoomBytes: job.overlays?.size ? () => measureOverlayRoomBytes(job) : undefined,
    start: database =>
      processes.exec({ ...job, process }, buildClient(server, database), undefined, new AbortController())
  }))
}

async function measureOverlayRoomBytes({ overlays }: Environment): Promise<number> {
  let bytes = Infinity
  for (const { directory } of overlays?.values() ?? [])
    bytes = Math.min(bytes, (await freeBytes(directory)) - (await spareBytes(directory)))
  return bytes
}

/** Runs statements in a new session, and returns their output. */
async function query(access: ServerAccess, statements: string, database?: string): Promise<string> {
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
      if (access.bytesLeft < 0) throw new NotCounted('tooLarge')
      chunks.push(chunk)
    }
  }
  try {
    const [{ code }] = await Promise.all([untilExit(client, signal), collect()])
    if (code === 0) return Buffer.concat(chunks).toString()
    const reasons = Object.keys(clientExits) as Array<keyof typeof clientExits>
    throw new NotCounted(reasons.find(each => clientExits[each] === code) ?? 'failed')
  } finally {
    await client.kill()
    for (const stream of [stdin, stdout, stderr]) stream?.destroy()
  }
}

function assertParsed<T>(value: T | undefined): T {
  if (value === undefined) throw new NotCounted('malformed')
  return value
}

function hasReason(thrown: unknown, reason: NotCounted['reason']): boolean {
  return thrown instanceof NotCounted && thrown.reason === reason
}

function toGap(name: string, thrown: unknown, signal: AbortSignal): Gap {
  if (thrown instanceof NotCounted) return { name, cause: thrown.message }
  return { name, cause: signal.aborted ? causes.late : causes.notStarted }
}
