// Saves and restores a PostgreSQL database with the machine's pg_dump, pg_restore and psql. A restore first empties the database, because
// `pg_restore --clean` leaves newer tables behind, and doubles the rows of a table that it cannot drop. The database itself is never
// dropped, so its user needs no right to create databases. postgresql-privileges.ts restores its privileges and settings.
//
// PostgreSQL writes some dumps that it cannot restore (findings/postgresql-dumps-a-check-that-it-cannot-restore.sh). So emptying and
// restoring are one transaction. pg_restore cannot join a transaction, so it passes its statements to psql.

import { readFile, writeFile } from 'node:fs/promises'
import { extractErrorLine } from '@instar/formats'
import { symlinkSafeFs } from '@instar/disk'
import { describeProcessExit, type ProcessExit } from '@instar/sandbox'
import {
  buildDatabasePropertiesScript,
  resetBuiltInPrivilegesSql,
  resetDefaultPrivilegesSql
} from './postgresql-privileges.js'

/** The operations that the peer can run on one database. Each method throws if its command fails. */
export interface DatabaseTools {
  save(file: string): Promise<void>
  /** Replaces the whole content of the database with a dump. It is idempotent. */
  restore(file: string): Promise<void>
  /** Checks the permissions for a restore, without disturbing a running program. */
  assertPermitted?(): Promise<void>
  /** Tries a restore in a transaction, and rolls it back. This locks all tables. */
  assertRestorable?(file: string): Promise<void>
  assertEmpty?(): Promise<void>
  /** Ends the sessions of killed processes, whose statements would otherwise keep running. */
  disconnect?(): Promise<void>
  /**
   * Returns a string that changes with each successful restore. This method exists only if the tools' restore is atomic, so that a failed
   * restore changes nothing.
   * @param file a temporary file
   */
  fingerprint?(file: string): Promise<string>
  /** Runs statements, and returns the value that the last one selects. @param file a temporary file */
  query?(sql: string, file: string): Promise<string>
}

/** Returns the tools for the database at `address`. @param run runs a command with the password, and with access to the folder of `file` */
export function createPostgresqlTools(
  address: string,
  run: (args: readonly string[], file?: string) => Promise<void>
): Required<DatabaseTools> {
  const connection = ['--no-password', `--dbname=${address}`]
  const quiet = ['--no-psqlrc', '--quiet', '--output=/dev/null', '--set=ON_ERROR_STOP=1', '--set=VERBOSITY=terse']
  const psql = (...args: string[]) => ['psql', ...connection, ...quiet, '-c', sessionSettingsSql, ...args]
  const replace = (file: string, option: string, first: string, last: string, ...more: string[]): Promise<void> => {
    const emptying = ['begin', first, resetDefaultPrivilegesSql, dropAllSql, resetBuiltInPrivilegesSql].flatMap(
      each => ['-c', each]
    )
    // Restore the extensions before the database's settings, because only a superuser may change the settings of an extension that the
    // session has not loaded yet.
    const before = [...emptying, `--file=${file}.sql`, ...more, '-c', prepareTimescaleSql]
    return run(['sh', '-ec', pipeDumpScript, 'sh', file, option, ...psql(...before, '--file=-', '-c', last)], file)
  }
  async function query(sql: string, file: string): Promise<string> {
    await run(psql('--no-align', '--tuples-only', `--output=${file}`, '-c', `set names 'utf8'`, '-c', sql), file)
    return (await symlinkSafeFs.on(file, pinned => readFile(pinned, 'utf8'))).trim()
  }
  async function restore(file: string): Promise<void> {
    await run(['sh', '-ec', printPropertiesScript, 'sh', file, ...connection], file)
    // Read the scripts as Latin-1 to preserve their bytes, because they use the database's encoding.
    const load = (name: string) => symlinkSafeFs.on(`${file}.${name}`, pinned => readFile(pinned, 'latin1'))
    const script = buildDatabasePropertiesScript(await load('saved'), await load('present'))
    await symlinkSafeFs.on(`${file}.saved`, pinned => writeFile(pinned, script, 'latin1'))
    const properties = `--file=${file}.saved`
    try {
      await replace(file, '--single-transaction', lockRestoresSql, assertCommittedSql, properties)
    } catch (thrown) {
      // The failed restore does not matter if the database already equals the dump. That is common, because a release that fails at its
      // start often changes no row.
      await run(['sh', '-ec', compareDumpScript, 'sh', file, ...connection], file).catch(() => {
        throw thrown
      })
      await run(psql('-c', 'begin', properties, '-c', 'commit'), file)
    }
  }
  return {
    save: file => run(['pg_dump', ...connection, '--format=custom', '--lock-wait-timeout=10s', `--file=${file}`], file),
    restore,
    assertPermitted: () => run(psql('-c', failIfAny(restoreBlockersQuery))),
    assertRestorable: file => replace(file, '--schema-only', forbidCommitSql, 'rollback'),
    assertEmpty: () => run(psql('-c', failIfAny(`select format('it contains %s', oid::regclass) from ${tables}`))),
    disconnect: () => run(psql('-c', terminateSessionsSql)),
    fingerprint: file => query(`${lockRestoresSql}; ${objectIdsQuery}`, file),
    query
  }
}

/** Throws if a database command has failed, with the most useful line of its error output. */
export function assertDatabaseCommandSucceeded(exit: ProcessExit): void {
  if (exit.code === 0) return
  // If pg_restore fails, the error of psql is only a consequence.
  const line =
    /^pg_restore: error: (?!could not write).+/m.exec(exit.lastStderr)?.[0] ?? extractErrorLine(exit.lastStderr)
  const error = /\berror: +(.+)/i.exec(line)?.[1] ?? describeProcessExit(exit)
  throw new Error(
    error.replace(/out of shared memory.*/, 'its server has too few locks, so raise max_locks_per_transaction')
  )
}

/**
 * Writes the schemas and extensions of a dump to a script, and pipes the rest of the dump into a command, because the rest can be too large
 * for a file. If the rest includes rows, pg_restore needs `--single-transaction` (findings/pg-restore-script-commits-at-large-objects.sh).
 */
const pipeDumpScript = `dump=$1 option=$2; shift 2
pg_restore --list --file="$dump.list" "$dump"
first='/^[0-9]+; [0-9]+ [0-9]+ (SCHEMA|EXTENSION) /'
sed -E "$first!d" "$dump.list" > "$dump.first"
sed -E "$first d" "$dump.list" > "$dump.rest"
pg_restore --use-list="$dump.first" --file="$dump.sql" "$dump"
pg_restore --use-list="$dump.rest" "$option" --file=- "$dump" | "$@"`

/** Writes the two scripts that `buildDatabasePropertiesScript` compares. */
const printPropertiesScript = `dump=$1; shift
pg_restore --create --list --file="$dump.list" "$dump"
sed -E '/^[0-9]+; 0 0 ACL - DATABASE /!d' "$dump.list" > "$dump.first"
pg_restore --create --use-list="$dump.first" --file="$dump.saved" "$dump"
pg_dump "$@" --create --schema-only --exclude-schema='*' --no-blobs --lock-wait-timeout=10s --file="$dump.present"`

/**
 * Succeeds if a database has exactly the content of a dump. It compares hashes of the scripts that pg_restore prints, and leaves out the
 * random `\restrict` key in each script.
 */
const compareDumpScript = String.raw`dump=$1; shift
pg_dump "$@" --format=custom --lock-wait-timeout=10s --file="$dump.now"
digest() { { pg_restore --file=- "$1" || echo "$1"; } | { sed -E '/^\\(un)?restrict [[:alnum:]]+$/d' || echo "$1"; } | sha256sum; }
saved=$(digest "$dump")
[ "$saved" = "$(digest "$dump.now")" ]`

/** This statement fails inside a transaction, so it detects a restore script that was cut off before its COMMIT. */
const assertCommittedSql = 'discard all'

/** Takes an advisory lock, because the server may still be committing the restore of a killed peer. The lock's number is "instar" in ASCII. */
const lockRestoresSql = `do $$ begin perform pg_advisory_xact_lock(x'696e73746172'::bigint); end $$`

/** Selects the ids of the database and of the schema `public`. The schema's id changes with each restore, because a restore recreates the schema. */
const objectIdsQuery = `select concat(oid, '.', to_regnamespace('public')::oid) from pg_database where datname = current_database()`

/**
 * Calls `timescaledb_pre_restore`, and makes the commit call `timescaledb_post_restore`. The first function also stops the background jobs,
 * and a failed transaction would leave them stopped. So the script also requests a restart of the jobs. That restart takes effect when the
 * transaction ends.
 */
const prepareTimescaleSql = `do $$ declare home regnamespace; begin
  select extnamespace into home from pg_extension where extname = 'timescaledb';
  if not found then return; end if;
  perform set_config('search_path', format('_timescaledb_functions, _timescaledb_internal, %s', home), true);
  perform timescaledb_pre_restore(), restart_background_workers();
  create function pg_temp.finish() returns trigger language plpgsql set search_path from current
    as 'begin perform timescaledb_post_restore(); return null; end';
  create temporary table restoring ();
  create constraint trigger finish after insert on restoring initially deferred for each row execute function pg_temp.finish();
  insert into restoring default values;
end $$`

/** Sets the session's settings explicitly, because a release may have changed the database's defaults. */
const sessionSettingsSql = `set search_path = ''; set client_min_messages = error; set lock_timeout = '10s'; set statement_timeout = 0;
  set default_transaction_read_only = off; set idle_in_transaction_session_timeout = 0`

const schemas = `pg_namespace where nspname !~ '^pg_' and nspname <> 'information_schema'`

const tables = `pg_class where relkind in ('r', 'p', 'v', 'm', 'f') and relnamespace in (select oid from ${schemas})
  and oid not in (select objid from pg_depend where classid = 'pg_class'::regclass and deptype = 'e')`

const restoreBlockersQuery = `
  select format('the user %I does not own the %s, so change its owner or bind a superuser', current_user, name) from (
    select 'database', datdba from pg_database where datname = current_database()
    union all select 'schema ' || nspname, nspowner from ${schemas}
    union all select 'table ' || relname, relowner from ${tables}
  ) as objects (name, owner) where not pg_has_role(owner, 'usage')
  union all select format('only a superuser can create the extension %s, so bind one', name)
    from pg_available_extension_versions where installed and superuser and not trusted and current_setting('is_superuser') = 'off'`

/**
 * Empties the database, and recreates the schema `public` as it is in a new database, because a dump expects that schema. Before PostgreSQL
 * 15, a dump lacks that schema's owner and may lack its grants to all users, so the script preserves the owner and those grants. A schema
 * that belongs to an extension can only be dropped with that extension.
 */
const dropAllSql = `do $$ declare command text; rights text; begin
  if current_setting('server_version_num')::int >= 150000 then
    rights = 'grant usage on schema public to public; alter schema public owner to pg_database_owner';
  else
    select format('%s alter schema public owner to %s', (select string_agg(format('grant %s on schema public to public;', privilege_type), '')
      from aclexplode(nullif(nspacl, '{}')) where grantee = 0), nspowner::regrole) into rights from pg_namespace where nspname = 'public';
  end if;
  for command in select format('drop extension if exists %I cascade', extname) from pg_extension
      where oid in (select refobjid from pg_depend where classid = 'pg_namespace'::regclass and deptype = 'e')
    union all select format('drop schema if exists %I cascade', nspname) from ${schemas}
    union all select format('drop publication %I', pubname) from pg_publication
  loop execute command; end loop;
  perform lo_unlink(oid) from pg_largeobject_metadata;
  create schema public;
  execute coalesce(rights, '');
  comment on schema public is 'standard public schema';
end $$`

/**
 * Violates a deferred constraint on purpose, so that any commit of the transaction fails. Then not even a COMMIT in the restore script can
 * make a test restore permanent.
 */
const forbidCommitSql = `create temporary table attempt (n int unique deferrable initially deferred);
  insert into attempt values (1), (1)`

const terminateSessionsSql = `select pg_terminate_backend(pid) from pg_stat_activity
  where datname = current_database() and usename = session_user and pid <> pg_backend_pid()`

function failIfAny(query: string): string {
  return `do $$ declare reason text; begin for reason in ${query} loop raise '%', reason; end loop; end $$`
}
