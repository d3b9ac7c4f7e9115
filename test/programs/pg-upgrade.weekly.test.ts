import { execFile } from 'node:child_process'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { expect, test } from 'vitest'
import { reserveFreePort } from '../fixtures/free-port.js'
import { needs } from '../fixtures/needs.js'
import { startAsOrdinaryUser } from '../fixtures/ordinary-user.js'
import { AuthorWorkspace, quickReleaseOptions } from '../fixtures/releases.js'

const run = promisify(execFile)
const software = join(import.meta.dirname, '../../.cache/software')
const scripts = join(import.meta.dirname, '../fixtures/postgresql')
const options = { ...needs('the files of .ci/fetch-software', 'bubblewrap'), timeout: 1_200_000 }
/** `AuthorWorkspace` splits a line at spaces, so tabs keep a command in one argument. */
const quoted = (command: string): string => command.replaceAll(' ', '\t')

test('PostgreSQL goes from 16 to 17 by pg_upgrade, and each release holds only its own programs', options, async () => {
  const author = await AuthorWorkspace.with({})
  for (const version of ['16.14', '17.10'])
    for (const from of [join(software, `postgresql-${version}`), scripts])
      await run('cp', ['-aT', from, author.path(version)])
  const ready = quoted('bin/pg_isready -h 127.0.0.1 -p {port} -U postgres -t 0')
  await author.succeed(
    `network create --no-passphrase --program 16.14 --ready ${ready} --start-timeout 3m -- ./start.sh {data} {port}`
  )
  await rm(author.path('16.14'), { recursive: true })
  const peer = author.network.addPeer('first')
  const port = await reserveFreePort()
  await startAsOrdinaryUser(peer, { words: ['--tcp', `127.0.0.1:${port}`] })
  await peer.until('serves', ({ served }) => served !== undefined, 240_000)

  const psql = join(software, 'postgresql-17.10/bin/psql')
  const sql = async (text: string) =>
    (await run(psql, ['-XAtqc', text, `postgresql://postgres@127.0.0.1:${port}`])).stdout.trim()
  await sql(
    'create table notes (id serial primary key, body text unique); insert into notes (body) select md5(i::text) from generate_series(1, 50000) i'
  )
  const digest = "select count(*), md5(string_agg(id || body, '' order by id)) from notes"
  const before = await sql(digest)
  expect(before).toMatch(/^50000\|/)
  expect(await sql('show server_version')).toBe('16.14')

  await author.succeed(
    `release 17.10 --migrations migrations --had none --needs pause=10m --timeout 5m ${quickReleaseOptions}`
  )
  expect([await sql('show server_version'), await sql(digest)]).toEqual(['17.10', before])
  expect((await peer.status()).count).toMatchObject({ counted: { tables: 1, rows: 50_000 }, gaps: [] })
  expect(await sql("insert into notes (body) values ('new') returning id")).toBe('50001')

  await author.succeed(`revert --on snapshot --no-wait ${quickReleaseOptions}`)
  await peer.until('knows the revert', ({ newest }) => newest === 3)
  await author.succeed('peer approve 3')
  await peer.until('has committed the revert', ({ floor }) => floor === 3, 300_000)
  expect([await sql('show server_version'), await sql(digest)]).toEqual(['16.14', before])
})
