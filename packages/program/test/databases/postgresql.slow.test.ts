import { execFile } from 'node:child_process'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { expect, it } from 'vitest'
import { needs } from '../../../../test/fixtures/needs.js'
import { startPostgresql } from '../../../../test/fixtures/postgresql-server.js'
import { createPostgresqlTools } from '../../src/databases/postgresql.js'
import { createTemporaryFolder } from '../files/folders.js'

const options = needs('PostgreSQL')

async function setUp() {
  const server = await startPostgresql()
  const [dump, log] = [join(createTemporaryFolder(tmpdir()), 'db'), new Array<string>()]
  const env = { PATH: `${server.bin}:${process.env['PATH']!}` }
  const run = async (words: readonly string[]) =>
    void log.push((await promisify(execFile)('env', words, { env })).stderr)
  server.sql('postgres', 'create role reports; create role "odd; ""röle"', 'postgres')
  const create = (name: string) => {
    const tools = createPostgresqlTools(server.create(name), run)
    const administer = (text: string) => server.sql(name, text, 'postgres')
    const properties = `select concat(datdba::regrole, datconnlimit, unnest(coalesce(datacl, acldefault('d', datdba))))
      from pg_database where datname = '${name}' union select concat(setrole::regrole, unnest(setconfig))
      from pg_db_role_setting join pg_database on oid = setdatabase and datname = '${name}' order by 1`
    administer('alter schema public owner to app')
    return {
      administer,
      sql: (text: string) => server.sql(name, text),
      save: () => tools.save(dump).then(() => tools.assertRestorable(dump)),
      restore: () => tools.restore(dump),
      look: () => server.contents(name) + administer(properties)
    }
  }
  return { create, log, ...create('shop') }
}

it('a restore brings back rights and settings, also into another database (R26)', options, async () => {
  const { create, sql, save, restore, look } = await setUp()
  sql(String.raw`create schema closed; create table secrets (id serial, word text); create type mood as enum ();
    create function one() returns int language sql as 'select 1'; grant select (id) on secrets to reports; create extension pg_trgm;
    alter default privileges grant select on tables to reports; alter default privileges revoke all on functions from public, app;
    revoke all on database shop from public; grant connect on database shop to "odd; ""röle" with grant option;
    alter database shop set search_path = "$user", "it's; $$ ä\
-- odd", public; alter role app in database shop set work_mem = '5MB'`)
  const before = look()
  await save()
  for (const kind of ['sequences', 'types', 'schemas']) sql(`alter default privileges grant all on ${kind} to reports`)
  sql(`grant all on database shop to reports, public; grant all on schema public to reports; alter database shop connection limit 9;
    select show_limit(); alter database shop set pg_trgm.similarity_threshold = 0.5; alter database shop set search_path = next;
    alter role app in database shop reset all; alter role app in database shop set default_transaction_read_only = on`)
  await restore()
  expect(look()).toBe(before)
  const other = create('other')
  await other.restore()
  expect(other.look()).toBe(before)
})

it("a superuser's restore also covers the owner, other roles and built-in objects (R26)", options, async () => {
  const { sql, administer, save, restore, look } = await setUp()
  administer(`alter role app superuser; revoke select on pg_roles from public; grant select (rolname) on pg_authid to reports;
    revoke all on function pg_sleep from public; revoke all on type money from public; revoke all on language plpgsql from public`)
  const rights = `select has_table_privilege('reports', 'pg_roles', 'select'), has_type_privilege('reports', 'money', 'usage'),
    has_function_privilege('reports', 'pg_sleep(float8)', 'execute'), has_language_privilege('reports', 'plpgsql', 'usage')`
  const before = look()
  await save()
  sql(`grant select on pg_roles, pg_shadow to public; grant select (rolpassword) on pg_authid to reports;
    grant all on function pg_read_file(text) to reports; revoke all on schema pg_catalog from public; grant all on language plpgsql to reports;
    alter database shop owner to reports; alter role "odd; ""röle" in database shop set app.tenant = 1`)
  await restore()
  expect([look(), sql(rights)]).toEqual([before, 'f|f|f|f'])
})

it("an administrator's settings and rows that cannot be restored do not block a rollback (R26)", options, async () => {
  const { sql, administer, save, restore, log } = await setUp()
  administer('alter database shop set log_statement = ddl')
  sql(`create table known (); create function is_known() returns bool language plpgsql as 'begin perform from known; return true; end';
    create table checked (check (is_known())); insert into checked default values`)
  await save()
  administer('alter database shop set log_duration = on')
  sql('alter database shop set search_path = next')
  await restore()
  expect(['search_path', 'log_statement'].map(name => sql(`show ${name}`))).toEqual(['"$user", public', 'ddl'])
  expect(log.join().match(/was not restored.*/g)).toEqual([expect.stringContaining('log_duration')])
})
