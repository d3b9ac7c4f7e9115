import { writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { needs } from '../../../../test/fixtures/needs.js'
import { passwordPart, startPostgresql } from '../../../../test/fixtures/postgresql-server.js'
import { buildPostgresqlClientCommand } from '../../src/count/server-clients.js'
import { postgresqlDialect } from '../../src/count/sql-dialects.js'
import { createTemporaryFolder } from '../files/folders.js'
import { countRowsWithClient, takeInventoryWithClient } from './clients.js'
import { expectFindingsOfMigrations } from './migrations.js'

const schema = String.raw`create extension citext; create type pair as (a int, b int); create schema "o""d\d";
  create table users (id int primary key, name citext, code char(3), admin bool, gone int, bio text);
  insert into users values (1, 'a', '', true), (2, 'A', 'x', true), (3, '', 'x', null); alter table users drop gone;
  create table "o""d\d".":é;" (who int references users, json json, at point, pair pair, blob bytea, list xid[]);
  insert into "o""d\d".":é;" values (1, '{}', '1,1', (1, null), 'a', '{}'), (1, '[]', '1,1', (2, null), 'b', null);
  create table events (day int) partition by list (day); create table first partition of events for values in (1);
  create table rest partition of events default; insert into events values (1), (2);
  create table sessions (); create table bare (); insert into bare default values;
  create view seen as table users; create materialized view kept as table users;
  create table shipped (id int); alter extension citext add table shipped`

const tables = [
  'bare 1',
  'events 2 day~2',
  String.raw`o"d\d.:é; 2 at=2 blob~2 json~2 list=1 pair~2 who=2 →users`,
  'sessions 0',
  'users 3 admin=2 bio=0 code=2 id~3 name~2'
]

it('counts all kinds of tables in PostgreSQL, with the logins of the usual images', needs('PostgreSQL'), async () => {
  const server = await startPostgresql()
  const ports = [Number(new URL(server.create('shop')).port)]
  server.sql('shop', schema)
  const address = { executable: `${server.bin}/postgres`, ports, sockets: [] }
  const count = (env: Record<string, string>) =>
    countRowsWithClient(postgresqlDialect, buildPostgresqlClientCommand(address, 'shop'), env)
  const secret = join(createTemporaryFolder(tmpdir()), 'secret')
  writeFileSync(secret, `${passwordPart}@1\n`)
  expect(await count({ POSTGRES_USER: 'app', POSTGRES_PASSWORD_FILE: secret })).toEqual(tables)
  expect(await count({ POSTGRES_USER: 'app', POSTGRES_PASSWORD: 'wrong' })).toEqual([
    expect.stringContaining('accepts no login')
  ])

  // Rows that a new policy hides are no loss.
  server.sql(
    'shop',
    `alter table users enable row level security, force row level security; alter user postgres password 'a $b'`,
    'postgres'
  )
  const bitnami = { POSTGRESQL_USERNAME: 'app', POSTGRESQL_PASSWORD: `${passwordPart}@1` }
  expect(await count(bitnami)).toEqual([
    'db/users: the database user may not read all its rows',
    ...tables.slice(0, -1)
  ])
  expect(await count({ ...bitnami, POSTGRESQL_POSTGRES_PASSWORD: 'a $b' })).toEqual(tables)
})

it('judges migrations in PostgreSQL as in SQLite', needs('PostgreSQL'), async () => {
  const server = await startPostgresql()
  const ports = [Number(new URL(server.create('shop')).port)]
  const client = buildPostgresqlClientCommand({ executable: `${server.bin}/postgres`, ports, sockets: [] }, 'shop')
  const env = { POSTGRES_USER: 'app', POSTGRES_PASSWORD: `${passwordPart}@1` }
  await expectFindingsOfMigrations({
    run: sql => void server.sql('shop', sql),
    count: declared => takeInventoryWithClient([postgresqlDialect, client, env], declared)
  })
})
