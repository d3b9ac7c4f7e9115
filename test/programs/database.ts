import { existsSync } from 'node:fs'
import { readFile, rename, writeFile } from 'node:fs/promises'
import { expect } from 'vitest'
import { startAsOrdinaryUser } from '../fixtures/ordinary-user.js'
import { passwordPart, startPostgresql } from '../fixtures/postgresql-server.js'
import { AuthorWorkspace, fetchJson, quickReleaseOptions } from '../fixtures/releases.js'

const pollOptions = { timeout: 120_000 }

/** Returns the source of a program that prints its secrets and runs the SQL `setUp` at its start. It responds with the notes. */
const programSource = (setUp: string): string => `
import { execFileSync } from 'node:child_process'
import { createServer } from 'node:http'
const sql = text => execFileSync('/usr/bin/psql', ['-XAtq', '-d', process.argv[2], '-c', text], { encoding: 'utf8' }).trim()
console.log(process.env.DB_URL, process.env.PGPASSWORD)
sql(${JSON.stringify(setUp)})
createServer((_, response) => response.end(JSON.stringify(sql('select text from notes order by id')))).listen(process.env.PORT, '127.0.0.1')`

const files = {
  'one/main.mjs': programSource('select old from notes'),
  // On its first run outside a rehearsal, this script hangs, so that the test can kill the peer.
  'one/restored.sh':
    'cd "$1"; [ -e begun ] || [ "$INSTAR_REHEARSAL" ] || { touch begun; exec sleep 600; }; echo >> finished',
  'two/main.mjs': programSource(`alter table notes drop if exists old; create schema if not exists extra;
    create or replace view extra.recent as table notes;
    select lo_from_bytea(0, 'new'); insert into notes (text) values ('on trial')`),
  'two/restored.sh': '',
  'tools/kill': ''
}

/**
 * Returns a script that wraps a real PostgreSQL tool and logs its command line. If that line matches the pattern in the file `kill`, the
 * script hangs, so that the test can kill the peer.
 */
const toolWrapperScript = (bin: string): string => `#!/bin/bash
[ -w "\${0%/*}" ] || exec ${bin}/\${0##*/} "$@" # in a rehearsal
cd "\${0%/*}"; echo "$0 $*" >> lines; read -r when pattern < kill
[[ -n $when && "$0 $*" =~ $pattern ]] || exec ${bin}/\${0##*/} "$@"
[ $when = before ] || ${bin}/\${0##*/} "$@"
: > kill; exec sleep 600`

/** Upgrades, rolls back and restores a program with a database of its own. @param kills the steps of the rollback at which the peer is killed */
export async function upgradeAndRestore(kills: readonly string[]): Promise<void> {
  const world = await setUp()
  await upgrade(world)
  await rollBack(world, kills)
  await restoreBackup(world)
  const { author, peer } = world
  const paths = ['tools/lines', 'peer-1/log', 'lost/log']
  const texts = (await Promise.all(paths.map(path => readFile(author.path(path), 'utf8')))).join()
  expect(texts).toContain('[database.db] [database.db]')
  expect(texts + JSON.stringify(await peer.status())).not.toContain(passwordPart)
}

type World = Awaited<ReturnType<typeof setUp>>

async function setUp() {
  const server = await startPostgresql()
  const url = server.create('notes')
  server.sql(
    'notes',
    `create extension citext; create table notes (id serial, text citext, old int);
    insert into notes (text) values ('first'); select lo_from_bytea(0, 'old'); grant select on notes to public`
  )
  const author = await AuthorWorkspace.with(files)
  for (const name of ['psql', 'pg_dump', 'pg_restore'])
    await writeFile(author.path(`tools/${name}`), toolWrapperScript(server.bin), { mode: 0o755 })
  const bind = async (value: string) => {
    await writeFile(author.path('value'), value)
    return author.run('service config --set database.db --file value')
  }
  await author.succeed(
    'network create --no-passphrase --program one --volume db:postgresql --after-restore sh\trestored.sh\t{data} -- {node} main.mjs {db}'
  )
  const peer = author.network.addPeer('first')
  const start = () =>
    startAsOrdinaryUser(peer, {
      words: ['--http', '0', '--set', `sandbox.write=${author.path('tools')}`],
      env: { PATH: `${author.path('tools')}:${process.env['PATH']!}` }
    })
  expect((await bind(url)).err).toContain('database.db must be own:<URL>')
  await bind(`shared:${url}`)
  await start()
  expect((await peer.status()).warnings?.join()).toContain('the old release may not start again')
  await bind(`own:${url}`)
  await peer.until('serves', ({ served }) => served !== undefined)
  return { server, author, peer, start, bind, before: server.contents('notes') }
}

async function upgrade({ server, author, peer }: World): Promise<void> {
  const waitsFor = (text: string) =>
    peer.until(text, ({ versions }) => versions.some(each => each.reason?.includes(text)))
  const asAdministrator = (text: string) => server.sql('notes', text, 'postgres')
  asAdministrator('create table locked (); create function locked() returns int return 1')
  expect(await author.succeed(`release two ${quickReleaseOptions} --stable 1h --no-wait`)).toContain(
    'a PostgreSQL database that is bound as own'
  )
  await waitsFor('the user app does not own the table locked')
  // The ownership check finds only the table. The peer notices the function `locked` only when it tests a restore.
  asAdministrator('drop table locked')
  await peer.until('has no verdict', ({ versions }) => /could not be copied/.test(versions.at(-1)?.doubt ?? ''))
  await peer.control.approve(2)
  await peer.until('does not switch', ({ host }) => host.lastError?.includes('would fail to restore') === true)
  expect(await fetchJson(peer, '/')).toBe('first')
  asAdministrator('drop function locked')
  await peer.until('tries version 2', ({ running }) => running.version === 2)
  expect(await fetchJson(peer, '/')).toBe('first\non trial')
  expect((await peer.status()).count).toMatchObject({ counted: { tables: 1, rows: 1 }, gaps: [], losses: [] })
  expect(await readFile(author.path('peer-1/log'), 'utf8')).toMatch(/"rehearsal".*([0-9a-f]{24})@127\S+ \1/)
}

async function rollBack({ server, author, peer, start, before }: World, kills: readonly string[]): Promise<void> {
  for (const kill of kills) {
    await writeFile(author.path('tools/kill'), kill)
    await (peer.running ? author.succeed('revert --yes --no-wait') : start())
    await expect.poll(() => readFile(author.path('tools/kill'), 'utf8'), pollOptions).toBe('')
    await peer.kill()
  }
  await start()
  await expect.poll(() => existsSync(author.path('peer-1/state/data/begun')), pollOptions).toBe(true)
  await peer.kill()
  await start()
  await peer.until('has rolled back', ({ running, served }) => running.version === 1 && served !== undefined)
  expect(await fetchJson(peer, '/')).toBe('first')
  expect(server.contents('notes')).toBe(before)
  expect(await readFile(author.path('peer-1/state/data/finished'), 'utf8')).toBe('\n')
  const dumps = (await peer.status()).setAside!.filter(each => each.path.endsWith('.dump'))
  expect(dumps).toMatchObject([{ version: 2 }])
  expect(server.textOfDump(dumps[0]!.path)).toContain('on trial')
}

async function restoreBackup({ server, author, peer, start, bind, before }: World): Promise<void> {
  await author.succeed('peer backup peer.tar.gz')
  await peer.stop()
  server.sql('notes', `insert into notes (text) values ('later')`)
  await rename(peer.dataDirectory, author.path('lost'))
  expect(await author.succeedAsOrdinaryUser('peer restore peer.tar.gz --yes')).toContain(
    'the database db, which must be empty'
  )
  await start()
  await peer.until('refuses', ({ host }) => host.lastError?.includes('it contains public.notes') === true)
  await bind(`own:${server.create('empty')}`)
  await peer.until('serves', ({ host }) => host.lastError === undefined)
  expect(await fetchJson(peer, '/')).toBe('first')
  expect(server.contents('empty')).toBe(before)
  expect(server.contents('notes')).toContain('later')
  expect(await readFile(author.path('peer-1/state/data/finished'), 'utf8')).toBe('\n\n')
}
