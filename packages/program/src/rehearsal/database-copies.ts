// A rehearsal gets a copy of each of the program's own (not shared) PostgreSQL databases, in a temporary server. That server has its own
// sandbox, so it keeps running while the rehearsal's programs stop and start. It also has its own network, so it cannot connect to
// anything. The programs reach it through a port forward (program-network.ts).
//
// The temporary server is given the roles, the locale and the main settings of the real server, but no password. Its output is never
// logged, because errors quote the values of statements.

import { randomBytes } from 'node:crypto'
import { writeFile } from 'node:fs/promises'
import type { Socket } from 'node:net'
import { dirname, join } from 'node:path'
import {
  createUntestedFinding,
  type Finding,
  formatSize,
  listDatabaseVolumes,
  messageOf,
  stripFullStop,
  toDatabaseBinding,
  type ProgramPlan
} from '@instar/formats'
import { computeDiskReserveBytes, measureFreeDiskBytes, symlinkSafeFs } from '@instar/disk'
import type { RunningCommand, SharedNamespaces } from '@instar/sandbox'
import type { ConfigValues } from '@instar/simulator-runtime'
import { ProgramDatabases, type UnsharedDatabase } from '../databases/databases.js'
import { assertDatabaseCommandSucceeded, createPostgresqlTools } from '../databases/postgresql.js'
import { getInheritedEnvironment } from '../launch/command-line.js'
import type { ProgramJob } from '../launch/environment.js'
import { awaitCommandExit, withTransformTimeout } from '../launch/job.js'
import { listDatabaseAddresses } from '../network/database-watch.js'
import { loopback } from '../network/ports.js'
import type { DatabaseCopy } from '../network/program-network.js'

interface TemporaryServer extends DatabaseCopy {
  readonly namespaces: SharedNamespaces
  server?: RunningCommand
}

/** The result of the query `describeServerQuery` at the real database server. */
interface RealServerInfo extends Readonly<Record<'user' | 'database' | 'roles' | 'settings', string>> {
  readonly major: number
  readonly bytes: number
}

/** The copied files and databases of one rehearsal. `databaseCopies` starts empty, and only this module changes it. */
export interface RehearsalData {
  /** The state directory of the rehearsal's copy of the data. */
  readonly stateDirectory: string
  readonly databaseCopies: TemporaryServer[]
}

const serverPort = 5432
/**
 * The default loopback port at which a program reaches a database copy. If the real server is on loopback too, the copy uses the real
 * server's port instead.
 */
const forwardedPortDefault = 25_432
/** The disk space that an empty PostgreSQL server needs, including its write-ahead log. */
const emptyServerBytes = 200 * 1024 * 1024

/** Returns why a rehearsal cannot copy the databases of these programs, or undefined if it can. The first program must be the new version. */
export function findDatabaseCopyBlocker(programs: readonly ProgramPlan[], values: ConfigValues): string | undefined {
  for (const [name, { kind }] of programs.flatMap(listDatabaseVolumes)) {
    if (kind !== 'postgresql') return `the database ${name} is not PostgreSQL, so the peer cannot run a copy of it`
    if (toDatabaseBinding(values[`database.${name}`])?.isOwn !== true)
      return `the database ${name} is shared, and the peer copies only its own databases`
    if (programs[0]?.volumes?.[name] === undefined) return `the new version no longer declares the database ${name}`
  }
  return undefined
}

/**
 * Gives a rehearsal fresh copies of the databases that only this peer's program uses. Call `discardDatabaseCopies` afterwards.
 * @param job the context for running the new version's commands in the live environment
 * @param unrehearsed an already known reason why no program may run on the copy. The function then only measures how long the dumps take
 * @returns how long the switch will take to save and check the databases, and any such reason
 * @throws InstarError DatabaseFailed if a real database cannot be saved
 */
export async function copyDatabases(job: ProgramJob, data: RehearsalData, unrehearsed?: Finding) {
  await discardDatabaseCopies(data)
  let checkMs = 0
  const copy = async (database: UnsharedDatabase, dump: string): Promise<void> => {
    if (unrehearsed !== undefined) return
    await withTransformTimeout(job, async limited => {
      try {
        checkMs += await startCopy(limited, data, database, dump)
      } catch (thrown) {
        await discardDatabaseCopies(data)
        job.signal.throwIfAborted()
        const why = limited.signal.aborted ? 'that took longer than transformMs' : stripFullStop(messageOf(thrown))
        unrehearsed = createUndecidedRehearsal(
          `the database ${database.name} could not be copied into a temporary server: ${why}`
        )
      }
    })
  }
  const savingMs = job.databases === undefined ? 0 : await new ProgramDatabases(job.databases, job).measureSaveMs(copy)
  return { savingMs: savingMs + checkMs, unrehearsed }
}

/** Replaces the database copies, which a failed release may have changed, with fresh ones. If that is impossible, returns the reason. */
export async function recreateDatabaseCopies(job: ProgramJob, data: RehearsalData): Promise<Finding | undefined> {
  if (data.databaseCopies.length === 0) return undefined
  const fault = await discardDatabaseCopies(data)
  return fault === undefined ? (await copyDatabases(job, data)).unrehearsed : createUndecidedRehearsal(fault)
}

/** Reports that a rehearsal has no verdict. `cause` follows the word "because". */
export function createUndecidedRehearsal(cause: string): Finding {
  return createUntestedFinding('rehearsal', 'undecided', '', cause)
}

/**
 * Stops the temporary database servers of a rehearsal, and deletes their files. If a server had a problem that the release has not caused,
 * such as a missing extension, returns a description of that problem.
 */
export async function discardDatabaseCopies(data: RehearsalData): Promise<string | undefined> {
  let fault: string | undefined
  const copies = data.databaseCopies.splice(0)
  for (const { name, namespaces, server, connect } of copies) {
    const isUp = await connect().then(
      socket => socket.destroy().destroyed,
      () => false
    )
    const exit = await server?.kill()
    await namespaces.close()
    if (!isUp) fault = `the temporary server of the database ${name} has ended`
    if (/ERROR: +(extension "\S+" is not available|could not open extension control)/.test(exit?.lastStderr ?? ''))
      fault = `this machine lacks an extension that the new version creates in the database ${name}`
  }
  if (copies.length > 0) await symlinkSafeFs.remove(serversFolderOf(data.stateDirectory))
  return fault
}

/**
 * Returns the folder of the temporary servers. It lies outside the copy's state directory, so that it does not count as disk space that the
 * upgrade needs.
 */
function serversFolderOf(stateDirectory: string): string {
  return `${stateDirectory}.databases`
}

/**
 * Starts one temporary server, and restores the dump into it. It then times the schema check that a real switch also runs, and returns that
 * duration in milliseconds.
 */
async function startCopy(job: ProgramJob, data: RehearsalData, database: UnsharedDatabase, dump: string) {
  const { launcher, version, signal } = job
  const { stateDirectory, databaseCopies } = data
  const described = await database.tools.query?.(describeServerQuery, `${dump}.json`)
  if (described === undefined) return 0
  const real = JSON.parse(described) as RealServerInfo
  // Allow twice the size of the database, because a migration may rewrite all tables.
  const needed = emptyServerBytes + 2 * real.bytes + (await computeDiskReserveBytes(stateDirectory))
  const free = await measureFreeDiskBytes(stateDirectory)
  if (free < needed) throw new Error(`it needs ${formatSize(needed)} of disk space, and ${formatSize(free)} are free`)

  const namespaces = await launcher.openNamespaces({ roots: new Map(), isVolatile: true })
  const connect = (): Promise<Socket> => namespaces.connect(loopback, serverPort)
  const cwd = join(serversFolderOf(stateDirectory), database.name)
  const { PATH = '' } = getInheritedEnvironment()
  const env = { PATH, PGHOST: loopback, PGUSER: 'instar_rehearsal' }
  const reach = { write: [cwd], namespaces, isRehearsal: true, isUnprivileged: true }
  const startClient = (argv: readonly string[]) =>
    launcher.start({ argv, cwd, version, source: 'exec', env: { ...env, PGDATABASE: real.database }, reach })
  const copy: TemporaryServer = {
    ...chooseCopyAddress(job, database, real, databaseCopies),
    namespaces,
    connect,
    startClient
  }
  databaseCopies.push(copy)
  namespaces.write('hosts', `${loopback} localhost\n`)
  await symlinkSafeFs.makeFolder(cwd)
  for (const name of ['roles', 'settings'] as const) await writeFile(join(cwd, name), real[name])

  // Debian and Red Hat install the server's executables outside the PATH. Restoring the dump needs the pg_restore from the PATH, which may
  // be newer than the server.
  const ofServer = `/usr/lib/postgresql/${real.major}/bin:/usr/pgsql-${real.major}/bin:${PATH}`
  const start = (argv: readonly string[], path: string, ...write: string[]) =>
    launcher.start({
      argv,
      cwd,
      version,
      source: 'check',
      env: { ...env, PATH: path },
      reach: { ...reach, write: [cwd, ...write] }
    })
  const run = async (argv: readonly string[], path = PATH): Promise<void> =>
    assertDatabaseCommandSucceeded(await awaitCommandExit(await start(argv, path, dirname(dump)), signal))
  await run(['sh', '-ec', createServerScript, 'sh', `${real.major}`], ofServer)
  copy.server = await start(['postgres', '-D', 'data', ...serverOptions], ofServer)
  await Promise.race([
    copy.server.exited.then(assertDatabaseCommandSucceeded),
    run(['sh', '-ec', createDatabaseScript, 'sh', dump])
  ])
  const tools = createPostgresqlTools(urlOf(real, serverPort), words => run(words))
  await tools.restore(dump).catch((cause: unknown) => {
    throw new Error(`${stripFullStop(messageOf(cause))}; a rollback may fail in the same way`, { cause })
  })
  // Without planner statistics, the migration would be slower than on the real server.
  await tools.query('analyze', `${dump}.analyzed`)
  const begunMs = performance.now()
  await tools.assertRestorable(dump)
  return performance.now() - begunMs
}

/**
 * Chooses the port and the URL of a database copy. If the real server is on loopback, the copy gets the same port, because the program's
 * own settings may contain that port.
 */
function chooseCopyAddress(
  { values }: ProgramJob,
  { name, address }: UnsharedDatabase,
  real: RealServerInfo,
  others: readonly TemporaryServer[]
) {
  const [server] = listDatabaseAddresses({ volumes: { [name]: { kind: 'postgresql' } } }, values)
  let port = server?.host === loopback || server?.host === 'localhost' ? server.port : forwardedPortDefault
  while (others.some(each => each.port === port)) port++
  const url = urlOf(real, port, `:${randomBytes(12).toString('hex')}`).replace(/^\w+/, address.replace(/:.*/, ''))
  // Drop the real URL's parameters, which may name sockets and certificates. If the real URL had a query string, give the new URL one too,
  // because a program may append further parameters to it.
  return { name, port, binding: `own:${url}${address.includes('?') ? '?sslmode=disable' : ''}` }
}

function urlOf({ user, database }: RealServerInfo, port: number, secret = ''): string {
  return `postgresql://${encodeURIComponent(user)}${secret}@${loopback}:${port}/${encodeURIComponent(database)}`
}

const createServerScript = `postgres --version 2> /dev/null | grep -Eq "[)] $1[^0-9]" ||
  { echo "error: the server of PostgreSQL $1 is missing, so install it on this machine" >&2; exit 1; }
initdb --pgdata=data --username="$PGUSER" --auth=trust --encoding=UTF8 --no-locale --no-sync
cat settings >> data/postgresql.conf`

const serverOptions = [
  ...[
    `--listen_addresses=${loopback}`,
    `--port=${serverPort}`,
    '--unix_socket_directories=',
    '--restart_after_crash=off'
  ],
  ...['--fsync=off', '--full_page_writes=off', '--max_wal_size=64MB', '--log_min_error_statement=panic']
]

/**
 * A shell script that creates the roles and the empty database. With an empty `--use-list`, pg_restore creates only the database, with its
 * owner, locale and settings.
 */
const createDatabaseScript = `until psql --no-psqlrc --dbname=template1 -c '' 2> /dev/null; do sleep 0.05; done
psql --no-psqlrc --dbname=template1 --set=ON_ERROR_STOP=1 --file=roles
pg_restore --dbname=template1 --create --clean --if-exists --no-tablespaces --exit-on-error --use-list=/dev/null "$1"`

/**
 * An SQL query for the roles and settings of the real server. Only a superuser may read which libraries the server preloads, but most
 * libraries can be recognized by the settings that they define. The temporary server preloads the libraries that the database uses. It also
 * preloads timescaledb and pg_cron, because a migration could not otherwise create these extensions.
 */
const describeServerQuery = String.raw`select json_build_object(
  'user', session_user, 'database', current_database(), 'bytes', pg_database_size(current_database()),
  'major', current_setting('server_version_num')::int / 10000,
  'roles', array_to_string(array(
    select concat_ws(' ', 'create role', oid::regrole, 'login', case when rolsuper then 'superuser' end,
      case when rolcreatedb then 'createdb' end, case when rolcreaterole then 'createrole' end,
      case when rolreplication then 'replication' end, case when rolbypassrls then 'bypassrls' end,
      case when not rolinherit then 'noinherit' end) from pg_roles where rolname !~ '^pg_'
    union all select concat('grant ', roleid::regrole, ' to ', member::regrole, case when admin_option then ' with admin option' end)
      from pg_auth_members where pg_get_userbyid(member) !~ '^pg_'), ';'),
  'settings', (select string_agg(format(E'%s = %s\n', name, ltrim(quote_literal(value), 'E')), '') from (
    select option_name, option_value from pg_roles, pg_options_to_table(rolconfig) where rolname = session_user and option_name ~ '[.]'
    union all select name, reset_val from pg_settings where name in ('search_path', 'TimeZone', 'DateStyle', 'default_text_search_config',
      'max_connections', 'max_locks_per_transaction', 'max_prepared_transactions', 'timescaledb.license', 'cron.database_name')
      or (name, setting) = ('wal_level', 'logical')
    union all select 'shared_preload_libraries', coalesce(string_agg(known.name, ','), '') from pg_available_extensions known
      where (installed_version is not null or known.name in ('timescaledb', 'pg_cron')) and exists (select from pg_settings
        where starts_with(name, known.name || '.') or name = 'shared_preload_libraries' and strpos(setting, known.name) > 0)
  ) as settings (name, value)))`
