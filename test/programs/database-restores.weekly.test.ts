// Databases that are hard or impossible to restore.

import { existsSync } from 'node:fs'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { needs } from '../fixtures/needs.js'
import { fetchJson, quickReleaseOptions } from '../fixtures/releases.js'
import { loadLastRehearsal, startNotes, timescaleRoot, unrestorableSql } from './notes-in-postgresql.js'

const options = { ...needs('PostgreSQL', 'bubblewrap', 'the files of .ci/fetch-software'), timeout: 400_000 }
const patiently = { timeout: 120_000 }
const givenUp = /could not be restored.*The peer has given up/

function startWithExtensions() {
  const settings = [
    '--shared_preload_libraries=timescaledb,pg_cron',
    '--cron.database_name=notes',
    '--cron.use_background_workers=on',
    '--timescaledb.telemetry_level=off'
  ]
  return startNotes(
    { bin: `${timescaleRoot}/usr/lib/postgresql/18/bin`, settings },
    '--set',
    `sandbox.read=${timescaleRoot}`
  )
}

test('TimescaleDB with a foreign key is rehearsed and rolled back, and keeps its scheduler', options, async () => {
  const { sql, peer, release, reaches } = await startWithExtensions()
  sql('alter user app superuser; create extension timescaledb', 'postgres')
  sql(`create table devices (id int primary key); create table readings (at date not null, device int references devices);
    select create_hypertable('readings', 'at'); insert into devices values (1); insert into readings values ('2020-01-01', 1)`)
  const schedulers = () =>
    sql(`select count(*) from pg_stat_activity where datname = 'notes' and backend_type ~ 'Scheduler'`)
  await release(`insert into readings values ('2021-01-01', 1)`)
  await reaches('trial')
  expect((await loadLastRehearsal(peer)).skipped).toBeUndefined()
  await expect.poll(schedulers, patiently).toBe('1')
  await peer.control.rollBack(2)
  await reaches('rolledBack')
  expect([await fetchJson(peer, '/'), sql('table readings'), sql('show timescaledb.restoring')]).toEqual([
    'one||old',
    '2020-01-01|1',
    'off'
  ])
  expect(sql(`insert into readings values ('2022-01-01', 1); select count(*) from show_chunks('readings')`)).toBe('2')
  expect(() => sql(`insert into readings values ('2020-01-01', 2)`)).toThrow('violates foreign key')
  await expect.poll(schedulers, patiently).toBe('1')
})

test('pg_cron needs a superuser, and its jobs run again after a rollback', options, async () => {
  const { sql, peer, release, reaches, reports } = await startWithExtensions()
  sql('create extension pg_cron; grant usage on schema cron to app', 'postgres')
  sql(`create table ticks (); select cron.schedule('tick', '1 seconds', 'insert into ticks default values')`)
  await release(`select cron.unschedule('tick')`)
  await reports(/bind a superuser.*bind the database as shared/)
  sql('alter user app superuser', 'postgres')
  await reaches('trial')
  expect((await loadLastRehearsal(peer)).skipped).toBeUndefined()
  await peer.control.rollBack(2)
  await reaches('rolledBack')
  sql('delete from ticks')
  await expect.poll(() => sql('select count(*) > 1 from ticks'), patiently).toBe('t')
})

test('5,000 tables are upgraded and rolled back with the setting that the status names', options, async () => {
  const { server, sql, peer, release, reaches, reports } = await startNotes()
  sql(`do $$ begin for i in 1..5000 loop execute format('create table t%s (n int)', i); commit; end loop; end $$`)
  await release()
  await reports(/would fail to restore.*raise max_locks_per_transaction/)
  sql('alter system set max_locks_per_transaction = 1024', 'postgres')
  await server.stop()
  await server.start()
  await reaches('trial')
  await peer.control.rollBack(2)
  await reaches('rolledBack')
  expect(await fetchJson(peer, '/')).toBe('one||old')
})

test('a restore that is killed or breaks off changes nothing, and a resume completes it', options, async () => {
  const shared = await mkdtemp(join(tmpdir(), 'instar-tools-'))
  onTestFinished(() => rm(shared, { recursive: true }))
  const { server, sql, author, peer, start, release, reaches, reports } = await startNotes(
    {},
    '--set',
    `sandbox.write=${shared}`
  )
  sql(`select lo_from_bytea(0, 'large')`)
  const old = server.contents('notes')
  await release(`update notes set text = 'new'; ${unrestorableSql}`)
  await reaches('trial')
  const onTrial = server.contents('notes')
  // This tool passes on all but the last COMMIT. Its first run then waits for the kill.
  const tool = `#!/bin/bash
    [[ $* = *single-transaction* ]] || exec ${server.bin}/pg_restore "$@"
    ${server.bin}/pg_restore "$@" | tac | sed '1,/^COMMIT/d' | tac
    if mkdir ${shared}/begun; then exec sleep 600; fi; echo 'pg_restore: error: broken off' >&2; exit 1`
  await peer.stop()
  await writeFile(join(shared, 'pg_restore'), tool, { mode: 0o755 })
  await start(shared)
  await peer.control.rollBack(2)
  await expect.poll(() => existsSync(join(shared, 'begun')), patiently).toBe(true)
  await peer.kill()
  await start(shared)
  await reports(/restored: broken off.*The peer has given up/)
  expect([await fetchJson(peer, '/'), server.contents('notes')]).toEqual(['two|migrated|new', onTrial])
  await rm(join(shared, 'pg_restore'))
  await author.succeed('resume --local 2')
  await peer.until('has rolled back', ({ running }) => running.version === 1)
  expect([await fetchJson(peer, '/'), server.contents('notes')]).toEqual(['one||old', old])
})

test('a revert to a snapshot that cannot be restored keeps the committed version', options, async () => {
  const { sql, author, peer, release, reports } = await startNotes()
  sql(unrestorableSql)
  await release(undefined, '0s')
  await peer.until('has committed', ({ floor }) => floor === 2)
  await author.succeed(`revert --on snapshot ${quickReleaseOptions} --no-wait`)
  await reports(/instar peer approve 3/)
  await author.succeed('peer approve 3')
  await reports(givenUp)
  expect(await fetchJson(peer, '/')).toBe('two|migrated|new')
})

test('a failed migration that has changed no row needs no restore', options, async () => {
  const { sql, peer, release, reaches } = await startNotes()
  sql(unrestorableSql)
  await release('select 1 / 0')
  await reaches('failed')
  expect(await fetchJson(peer, '/')).toBe('one||old')
})

test('a failed migration that cannot be undone keeps its rows, and waits for a person', options, async () => {
  const { sql, peer, bind, release, reports } = await startNotes()
  sql(unrestorableSql)
  await release(`update notes set text = 'half'; select 1 / 0`)
  await reports(/could not be restored.*by hand, and bind that as shared/)
  expect(sql('table notes')).toBe('half')
  await bind('shared')
  await expect.poll(() => fetchJson(peer, '/'), patiently).toBe('one||half')
})

test('a rollback goes on if the old release fails at first, and the new rows cannot return', options, async () => {
  const { sql, peer, release, reaches } = await startNotes()
  sql(`insert into refused values ('one')`)
  await release(unrestorableSql)
  await reaches('trial')
  await peer.control.rollBack(2)
  await peer.until('cannot return', ({ host }) => host.lastError?.includes('could not be restored') === true)
  sql('delete from refused', 'postgres')
  await reaches('rolledBack')
  expect(await fetchJson(peer, '/')).toBe('one||old')
})
