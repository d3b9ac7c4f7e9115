// A real peer whose program keeps notes in a PostgreSQL database that is bound as `own`, and so belongs to this peer alone.

import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { StateRehearsalSummary } from '@instar/core'
import type { LocalPeer } from '@instar/cli/testing'
import { startPostgresql } from '../fixtures/postgresql-server.js'
import { AuthorWorkspace, quickReleaseOptions } from '../fixtures/releases.js'

/**
 * Returns the source of a program that responds with its release name, the content of its data file, and its notes. It exits at its start
 * while the table `refused` contains its name.
 */
export const notesProgramSource = (name: string, atStart = ''): string => `
import { execFileSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { createServer } from 'node:http'
const sql = text => execFileSync('psql', ['-XAtq', '-d', process.env.DB_URL, '-c', text], { encoding: 'utf8' }).trim()
const look = () => ['${name}', readFileSync(process.argv[2] + '/file', { flag: 'a+' }), sql('select text from notes')]
sql(${JSON.stringify(atStart)})
if (look() && sql('table refused') === '${name}') process.exit(1)
createServer((_, response) => response.end(JSON.stringify(look().join('|')))).listen(process.env.PORT, '127.0.0.1')`

/** SQL statements after which PostgreSQL cannot restore its own dump. */
export const unrestorableSql = `create function is_known(text) returns boolean language sql as 'select exists (table notes)';
  create table tags (text text check (is_known(text))); insert into tags values ('a')`

/** The folder of an installation of PostgreSQL 18 with TimescaleDB and pg_cron. */
export const timescaleRoot = join(import.meta.dirname, '../../.cache/software/timescaledb')

/** Returns the result of a peer's last rehearsal from its log, because the status shows the result only until the switch. */
export async function loadLastRehearsal(peer: LocalPeer): Promise<StateRehearsalSummary> {
  const lines = (await readFile(join(peer.dataDirectory, 'log'), 'utf8')).split('\n')
  return (JSON.parse(lines.findLast(line => line.includes('"type":"rehearsed"'))!) as { entry: StateRehearsalSummary })
    .entry
}

/** Starts the server and the peer, and waits until release one serves. @param words further options of the peer */
export async function startNotes(options?: Parameters<typeof startPostgresql>[0], ...words: string[]) {
  const server = await startPostgresql(options)
  const url = server.create('notes')
  const sql = (text: string, user?: string): string => server.sql('notes', text, user)
  sql(`create table notes as select 'old' as text; create table refused (name text)`)
  const author = await AuthorWorkspace.with({
    'one/main.mjs': notesProgramSource('one'),
    'two/main.mjs': notesProgramSource('two'),
    'two/steps/migrate':
      '#!/bin/sh\nprintf migrated >> "$INSTAR_DATA/file"; psql -Xq -v ON_ERROR_STOP=1 -d "$INSTAR_DB" -f migration.sql'
  })
  async function bind(use: 'own' | 'shared'): Promise<void> {
    await writeFile(author.path('value'), `${use}:${url}`)
    await author.succeed('service config --set database.db --file value')
  }
  await author.succeed('network create --no-passphrase --program one --volume db:postgresql -- {node} main.mjs {data}')
  await bind('own')
  const peer = author.network.addPeer('peer')
  const PATH = `${options?.bin ?? '/usr/bin'}:${process.env['PATH']!}`
  const start = (...tools: string[]) =>
    peer.start({
      words: ['--http', '0', '--set', 'timing.retryMinMs=100', ...words],
      env: { PATH: [...tools, PATH].join(':') }
    })
  await start()
  await peer.until('serves', ({ served }) => served !== undefined)
  return {
    server,
    sql,
    author,
    peer,
    bind,
    start,
    /** Publishes release two with this migration. */
    release: async (migration = `update notes set text = 'new'`, stable = '1h'): Promise<void> => {
      await writeFile(author.path('two/migration.sql'), migration)
      await author.succeed(`release two --migrations steps ${quickReleaseOptions} --stable ${stable} --no-wait`)
    },
    reaches: (phase: string) =>
      peer.until(phase, ({ versions }) => versions.some(each => each.version === 2 && each.phase === phase), 300_000),
    /** Waits until the rehearsal has no verdict for this cause, and approves the version. */
    approveWithoutVerdict: async (cause: RegExp) => {
      await peer.until(`has no verdict: ${cause}`, ({ versions }) => cause.test(versions.at(-1)?.doubt ?? ''), 300_000)
      await peer.control.approve(2)
    },
    /** Waits until a problem or a warning in the peer's status matches the pattern. */
    reports: (pattern: RegExp) =>
      peer.until(`reports ${pattern}`, ({ problems, warnings = [] }) =>
        pattern.test([...problems, ...warnings].join('\n'))
      )
  }
}
