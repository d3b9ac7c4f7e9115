// A real PostgreSQL goes down while a good release is on trial.

import { setTimeout as delay } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { needs } from '../fixtures/needs.js'
import { startPostgresql } from '../fixtures/postgresql-server.js'
import { AuthorWorkspace, fetchJson } from '../fixtures/releases.js'

/** Adds the path of a request as a note, and answers with all notes. Without its database, it answers with an error, or it exits. */
const program = (release: number, onError: string): string => `
import { execFileSync } from 'node:child_process'
import { createServer } from 'node:http'
const sql = text => execFileSync('/usr/bin/psql', ['-XAtq', '-d', process.argv[2], '-c', text], { encoding: 'utf8' }).trim()
sql('select ${release}')
createServer(({ url }, response) => {
  try {
    response.end(JSON.stringify(sql(url === '/' ? 'table notes' : "insert into notes values ('" + url + "')")))
  } catch {
    ${onError}
  }
}).listen(process.env.PORT, '127.0.0.1')`

test.for([
  ['own', 'answers with errors', 'response.writeHead(500).end()'],
  ['shared', 'exits', 'process.exit(1)']
] as const)(
  'a trial waits once for its %s database, while its program %s',
  { ...needs('PostgreSQL'), timeout: 400_000 },
  async ([use, , onError]) => {
    const server = await startPostgresql()
    const value = `${use}:${server.create('notes')}`
    server.sql('notes', 'create table notes (text text)')
    const author = await AuthorWorkspace.with({
      'one/main.mjs': program(1, onError),
      'two/main.mjs': program(2, onError),
      value
    })
    await author.succeed('network create --no-passphrase --program one --volume db:postgresql -- {node} main.mjs {db}')
    await author.succeed('service config --set database.db --file value')
    const peer = author.network.addPeer('peer')
    await peer.start({ words: ['--http', '0'], env: { PATH: `${server.bin}:${process.env['PATH']!}` } })
    await peer.until('serves', ({ served }) => served !== undefined)
    await author.succeed('release two --yes --stable 1h --no-wait')
    const two = async () => (await peer.status()).versions.find(each => each.version === 2)
    const phase = async () => (await two())?.phase
    await expect.poll(phase, { timeout: 120_000 }).toBe('trial')
    await fetchJson(peer, '/on-trial')
    const callUntil = async (isOver: () => Promise<boolean>): Promise<void> => {
      for (const signal = AbortSignal.timeout(90_000); !(await isOver());) {
        signal.throwIfAborted()
        await fetch(peer.httpUrl, { signal: AbortSignal.timeout(2000) }).catch(() => undefined)
        await delay(50)
      }
    }

    await server.stop()
    await callUntil(async () => (await peer.status()).problems.join().includes('its database db does not answer'))
    expect(await phase()).toBe('trial')
    await server.start()
    await peer.until('has no problem', ({ problems, served }) => problems.length === 0 && served !== undefined)
    expect([await phase(), await fetchJson(peer, '/')]).toEqual(['trial', '/on-trial'])

    // The old release does not start without the database either. So the peer may call off its rollback, and only report the failure.
    await server.stop()
    await callUntil(() => two().then(each => each?.hasFailed === true || each?.phase !== 'trial'))
    expect((await peer.status()).problems.join()).not.toContain('its database db does not answer')
  }
)
