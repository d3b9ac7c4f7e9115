// The temporary PostgreSQL of a rehearsal.

import { readFile, writeFile } from 'node:fs/promises'
import { expect, onTestFinished, test } from 'vitest'
import { needs } from '../fixtures/needs.js'
import { passwordPart, startPostgresql } from '../fixtures/postgresql-server.js'
import { AuthorWorkspace, fetchJson, quickReleaseOptions } from '../fixtures/releases.js'
import { mountSmallDisk } from '../fixtures/small-disk.js'
import { loadLastRehearsal, notesProgramSource, startNotes, timescaleRoot } from './notes-in-postgresql.js'
import { startServingPeer, untilRunsVersion, writeShellImage } from './shell-image.js'

const options = { ...needs('PostgreSQL', 'bubblewrap', 'the files of .ci/fetch-software'), timeout: 300_000 }

test('a rehearsal stops a migration that fails on the rows, and leaves the real ones alone', options, async () => {
  const { sql, peer, release, reports } = await startNotes()
  const tableId = sql(`select 'notes'::regclass::oid`)
  // The old release does not start after the first statement, so it needs fresh rows to show that the new one is at fault.
  await release('alter table notes rename text to n; alter table notes alter n type int using n::int')
  await reports(/Version 2 does not work here.*invalid input syntax for type integer: "old"/)
  expect([await fetchJson(peer, '/'), sql(`select 'notes'::regclass::oid`)]).toEqual(['one||old', tableId])
})

test('the test of an exact rollback gets fresh rows, which pass from one release to the next', options, async () => {
  const server = await startPostgresql()
  const moduleOf = (name: string) => `import { defineContract, get, json } from '@instar/simulator-runtime'
import { defineProgram } from '@instar/simulator-runtime'
export default defineProgram(defineContract('Notes', { look: get('/', json<string>()) }),
  { files: '${name}', run: ['{node}', 'main.mjs', '{data}'], volumes: { db: { kind: 'postgresql' } } })`
  const author = await AuthorWorkspace.with({
    'one.ts': moduleOf('one'),
    'two.ts': moduleOf('two'),
    url: `own:${server.create('notes')}`,
    'one/main.mjs': notesProgramSource('one'),
    'two/main.mjs': notesProgramSource('two', `update notes set text = text || '+'`)
  })
  server.sql('notes', `create table notes as select 'old' as text; create table refused ()`)
  const [peer] = await author.start('--class one.ts', 1, '--allow-programs')
  await author.succeed('service config --set database.db --file url')
  await peer.until('serves', ({ served }) => served !== undefined)
  await author.succeed(`release two.ts --back exact ${quickReleaseOptions}`)
  expect((await loadLastRehearsal(peer)).roundTrip!.findings[0]!.result.match(/old\+*"/g)!.sort()).toEqual([
    'old"',
    'old+"'
  ])
})

test(
  'the copy has the roles and settings, its output is not logged, and the pause includes the migration',
  options,
  async () => {
    const { sql, author, peer, release, reaches } = await startNotes()
    sql(
      `create role "Team's"; grant "Team's" to app; alter user app set search_path = "a b", public;
    alter user app set shop.name = 'it''s \\ ü'; alter database notes set shop.size = 7`,
      'postgres'
    )
    sql(`create schema "a b" authorization "Team's"; insert into refused values ('two')`)
    await release(`do $$ begin
    assert (current_schema, current_setting('shop.name'), current_setting('shop.size')) = ('a b', 'it''s \\ ü', '7');
    assert current_setting('is_superuser') = 'off';
    raise log 'a live credential';
  end $$; select pg_sleep(3); update refused set name = 'none'; update notes set text = text || '+'`)
    await reaches('trial')
    const rehearsed = await loadLastRehearsal(peer)
    expect(rehearsed.skipped).toBeUndefined()
    expect(rehearsed.pauseMs).toBeGreaterThan(3000)
    expect(await fetchJson(peer, '/')).toBe('two|migrated|old+')
    expect(await readFile(author.path('peer-1/log'), 'utf8')).not.toContain('a live credential')
  }
)

test.for([
  ['a shared database', 'shared', '/nothing', /the database db is shared/],
  [
    'a machine without the server',
    'own',
    '/usr/lib/postgresql/18/bin/postgres',
    /the server of PostgreSQL 18 is missing/
  ]
] as const)('%s gets no rehearsal, and asks only if one would apply', options, async ([, use, hidden, why]) => {
  const words = ['--set', `sandbox.read=${timescaleRoot}`, '--set', `sandbox.hide=${timescaleRoot}${hidden}`]
  const { bind, release, reaches, reports, approveWithoutVerdict } = await startNotes(
    { bin: `${timescaleRoot}/usr/lib/postgresql/18/bin` },
    ...words
  )
  await bind(use)
  await release()
  if (use === 'own') await approveWithoutVerdict(why)
  await reaches('trial')
  await reports(why)
})

test('a release is not blamed for an extension that only the real server has', options, async () => {
  const { release, reaches, reports, approveWithoutVerdict } = await startNotes()
  await release(
    `do $$ begin if current_setting('full_page_writes') = 'off' then create extension elsewhere; end if; end $$`
  )
  await approveWithoutVerdict(/this machine lacks an extension/)
  await reaches('trial')
  await reports(/this machine lacks an extension/)
})

test(
  'a disk without room for the server leaves the rehearsal without a verdict',
  { ...options, ...needs('PostgreSQL', 'bubblewrap', 'root') },
  async () => {
    const { author, peer, release, reaches, approveWithoutVerdict } = await startNotes()
    const disk = await mountSmallDisk(author.path('peer-1/scratch'), 30)
    onTestFinished(() => disk.unmount())
    await release()
    await approveWithoutVerdict(/temporary server: it needs .* of disk space/)
    await reaches('trial')
    expect(await fetchJson(peer, '/')).toBe('two|migrated|new')
  }
)

test.for(['the ordinary user', 'the user of the tests'])(
  'an image reaches only the copies of its two databases, under %s',
  { ...options, ...needs('PostgreSQL', 'bubblewrap', 'busybox', 'crun', 'pasta') },
  async user => {
    const [author, server] = [await AuthorWorkspace.with({}), await startPostgresql()]
    // The image has no client, so it speaks the protocol itself. The real server would ask for a password.
    const migrate = String.raw`#!/bin/sh -e
      [ "$INSTAR_REHEARSAL" ] || exit 0
      if env | grep ${passwordPart}; then exit 1; fi
      for url in $AA_URL $BB_URL; do
        set -- $(echo $url | sed -E 's,.*:([0-9]+)/,\1 ,')
        printf '\0\0\0\36\0\3\0\0user\0app\0database\0%s\0\0Q\0\0\0\14table t\0X\0\0\0\4' $2 | nc 127.0.0.1 $1 | grep -q "row of $2"
      done`
    for (const name of ['one', 'two']) await writeShellImage(author, name, { 'steps/read-rows': migrate })
    await author.succeed(
      'network create --no-passphrase --program one.tar --volume aa:postgresql --volume bb:postgresql'
    )
    for (const name of ['aa', 'bb']) {
      await writeFile(author.path('url'), `own:${server.create(name)}`)
      server.sql(name, `create table t as select 'row of ${name}'`)
      await author.succeed(`service config --set database.${name} --file url`)
    }
    const peer = author.network.addPeer('first')
    await (user === 'the ordinary user' ? startServingPeer(peer) : peer.start())
    await peer.until('serves', ({ served }) => served !== undefined)
    await author.succeed(`release two.tar --migrations /steps --had none ${quickReleaseOptions} --stable 1h --no-wait`)
    await untilRunsVersion(peer, 2)
    expect((await loadLastRehearsal(peer)).skipped).toBeUndefined()
  }
)
