// Follows docs/start/miniflux.md on two machines, as an ordinary user. A third machine offers a feed, and reads it with Newsboat.

import { readFileSync } from 'node:fs'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { expect, onTestFinished, test } from 'vitest'
import { writeImage } from '../fixtures/images.js'
import { needs } from '../fixtures/needs.js'
import { giveToOrdinaryUser } from '../fixtures/ordinary-user.js'
import { checkProcessState, findDescendantPid } from '../fixtures/processes.js'
import { createMachines, type Machine } from '../fixtures/software/machines.js'
import { fetchPeerStatus, longPollOptions } from '../fixtures/software/server.js'
import { expectReplayed, visitMiniflux } from '../fixtures/software/visits.js'
import { extractShownCommands } from '../fixtures/terminal.js'

const root = join(import.meta.dirname, '../..')
const page = readFileSync(join(root, 'docs/start/miniflux.md'), 'utf8')
const commands = (words: string): string =>
  extractShownCommands(page)
    .flatMap(({ command }) => (command.startsWith(`instar ${words}`) ? command : []))
    .join(' && ')
const password = 'a-test-password'
const tools = ['bubblewrap', 'crun', 'pasta', 'docker-compose', 'newsboat', 'python3'] as const

test(
  'Miniflux keeps its feeds through a release that migrates and fails, and through a good release',
  { ...needs('root', 'network namespaces', ...tools, 'the files of .ci/fetch-software'), timeout: 3_600_000 },
  async () => {
    const { client, servers } = await createMachines({ isOrdinary: true })
    const [one, two] = servers
    await writeImages(one.folder)
    await useImage(one, 'trixie')
    await start(one, two)
    const readers = servers.map(server => readerOf(client, server))
    const states = () => Promise.all(readers.map(each => each.state()))
    await offerFeed(client)
    for (const reader of readers) await reader.subscribe()
    expect(await states()).toEqual(Array(2).fill('2.2.6, 2 unread articles'))
    const stackBytes = await receivedBytes(two)

    // The rehearsal passes, and the first peer migrates its real database. Its Miniflux then freezes.
    await useImage(one, 'forky')
    const outcome = one.run(`${commands('release')} --stable 1h`).catch(String)
    const running = () => Promise.all(servers.map(async each => (await fetchPeerStatus(each)).running.version))
    await expect.poll(running, { ...longPollOptions, timeout: 900_000 }).toContain(2)
    const first = (await running()).indexOf(2)
    await readers[first]!.api('PUT', 'feeds/1/mark-all-as-read')
    expect(await readers[first]!.state()).toMatch(/^2\.[3-9].*, 0 unread articles/)
    process.kill(await find(servers[first]!, '/usr/bin/miniflux'), 'SIGSTOP')
    expect(await outcome).toMatch(/ended with code.*missed \d+ probes.*process miniflux/s)
    await expect.poll(running, longPollOptions).toEqual([1, 1])
    expect(await servers[first]!.run('instar log --limit 200')).toMatch(
      /migration \| .*Running database migrations.*current_version=1\d\d/
    )
    expect(await states()).toEqual(Array(2).fill('2.2.6, 2 unread articles'))

    for (const { address } of servers) await visitMiniflux(client.run, `http://${address}:8080`, password)
    // No request fails during a good release, and no acknowledged write is lost.
    const released = new AbortController()
    const writing = readers.map(each => each.keepWriting(released.signal))
    await one.run(`${commands('release')} --stable 3s`).finally(() => released.abort())
    for (const [i, titles] of (await Promise.all(writing)).entries()) {
      const stored = JSON.parse(await readers[i]!.api('GET', 'categories')) as Array<{ title: string }>
      expect(new Set(stored.map(each => each.title))).toEqual(new Set(['All', ...titles]))
    }
    for (const server of servers) await expectReplayed(() => fetchPeerStatus(server), 3, 20)
    const { count } = await fetchPeerStatus(one)
    expect(count).toMatchObject({ version: 3, gaps: [], losses: [] })
    expect(count?.counted.tables).toBeGreaterThan(5)
    for (const state of await states()) expect(state).toMatch(/^2\.[3-9].*, 2 unread articles/)

    // After the commit, a frozen Miniflux restarts alone. Its check gives up by itself, with an exit code.
    const database = await find(one, 'postgres -c')
    const frozen = await find(one, '/usr/bin/miniflux')
    process.kill(frozen, 'SIGSTOP')
    await expect.poll(() => checkProcessState(frozen), longPollOptions).toBe('ended')
    expect(await readers[0]!.state()).toContain('2 unread articles')
    expect(await checkProcessState(database)).toBe('running')

    // Both numbers count all that has reached the machine, so the stack counts with its compressed size.
    const upgradeBytes = (await receivedBytes(two)) - stackBytes
    console.log(`The second machine received ${stackBytes} bytes for the stack, and ${upgradeBytes} for the upgrade.`)
    expect(upgradeBytes).toBeLessThan(stackBytes / 10)
  }
)

/** Creates the database and its user at the first start. */
const startPostgresql = `#!/bin/sh -e
if [ ! -e "$PGDATA/PG_VERSION" ]; then
  echo "$POSTGRES_PASSWORD" | initdb --username "$POSTGRES_USER" --pwfile /dev/stdin --auth scram-sha-256 --encoding UTF8
  echo 'host all all all scram-sha-256' >> "$PGDATA/pg_hba.conf"
  echo "CREATE DATABASE $POSTGRES_USER" | postgres --single postgres
fi
exec "$@" -c listen_addresses='*'`

async function writeImages(folder: string): Promise<void> {
  const layer = (name: string) => readFile(join(root, `.cache/software/${name}.tar`))
  const data = '/var/lib/postgresql/data'
  const own = {
    start: startPostgresql,
    'etc/passwd': 'postgres:x:999:999::/:/bin/sh\n',
    'var/run/postgresql/': { uid: 999 }
  }
  await writeImage(join(folder, 'postgresql'), {
    layers: [await layer('postgresql-trixie'), own],
    config: {
      Entrypoint: ['/start'],
      User: 'postgres',
      StopSignal: 'SIGINT',
      Volumes: { [data]: {} },
      Env: ['PATH=/usr/lib/postgresql/17/bin:/usr/bin', `PGDATA=${data}`]
    }
  })
  // The feed of this test lies in a private network.
  const Env = ['PATH=/usr/bin', 'LISTEN_ADDR=0.0.0.0:8080', 'FETCHER_ALLOW_PRIVATE_NETWORKS=1']
  for (const suite of ['trixie', 'forky'])
    await writeImage(join(folder, suite), {
      layers: [await layer(`miniflux-${suite}`)],
      config: { Cmd: ['/usr/bin/miniflux'], User: '65534', Env }
    })
  giveToOrdinaryUser(folder)
}

function useImage({ folder }: Machine, suite: string): Promise<void> {
  const compose = /^```yaml\n([^`]*)/m.exec(page)![1]!
  const local = compose.replace('miniflux/miniflux:2.2.6', `./${suite}`).replace('postgres:17', './postgresql')
  return writeFile(join(folder, 'compose.yaml'), local)
}

async function start(one: Machine, two: Machine): Promise<void> {
  const configure = `echo ${password} | tee db.txt > admin.txt && ${commands('service config')}`
  const open = (command: string) => `echo $$ > pid; ${command.replace('--http 8080', '--http 0.0.0.0:8080')}`
  for (const server of [one, two])
    onTestFinished(async ({ task }) => {
      if (task.result?.state === 'fail') console.error(await server.run('instar why; instar log | tail -40 || true'))
      await server.run('instar peer stop || true')
    })
  await one.run(`${commands('network create')} && ${configure}`)
  await one.run(open(commands('peer start')), ['Press Ctrl-C…'])
  await one.run(`instar invite --keys .instar-keys > ${two.folder}/invitation.txt`)
  await two.run(open('instar join - --allow-programs --http 8080 --http-public < invitation.txt'), ['Press Ctrl-C…'])
  await two.run(configure)
  for (const server of [one, two])
    await expect
      .poll(() => fetchPeerStatus(server), { ...longPollOptions, timeout: 900_000 })
      .toMatchObject({ host: { isIdle: true } })
}

async function find({ run }: Machine, words: string): Promise<number> {
  return (await findDescendantPid(Number(await run('cat pid')), words))!
}

async function receivedBytes({ run }: Machine): Promise<number> {
  return Number(/lan: *(\d+)/.exec(await run('cat /proc/net/dev'))![1])
}

async function offerFeed({ folder, address, run }: Machine): Promise<void> {
  const items = [1, 2].map(i => `<item><title>News ${i}</title><link>http://${address}/${i}</link></item>`)
  await writeFile(
    join(folder, 'feed.xml'),
    `<rss version="2.0"><channel><title>News</title>${items.join('')}</channel></rss>`
  )
  await Promise.race([
    run('exec python3 -m http.server 8000'),
    run(`until curl -s ${address}:8000; do sleep 0.2; done`)
  ])
}

function readerOf(client: Machine, { address }: Machine) {
  const url = `http://${address}:8080`
  const api = (method: string, path: string, body?: object) =>
    client.run(
      `curl -sS --fail-with-body -u admin:${password} -X ${method} ${url}/v1/${path} --json '${JSON.stringify(body ?? {})}'`
    )
  return {
    api,
    subscribe: () => api('POST', 'feeds', { feed_url: `http://${client.address}:8000/feed.xml`, category_id: 1 }),
    /** Returns the version of the server, and what Newsboat finds there with an empty cache. */
    async state(): Promise<string> {
      const settings = [
        'urls-source miniflux',
        `miniflux-url ${url}`,
        'miniflux-login admin',
        `miniflux-password ${password}`
      ]
      await writeFile(join(client.folder, `${address}.conf`), `${settings.join('\n')}\n`)
      const unread = await client.run(`newsboat -C ${address}.conf -c "$(mktemp -d -p .)/cache" -x reload print-unread`)
      return `${(JSON.parse(await api('GET', 'version')) as { version: string }).version}, ${unread.trim()}`
    },
    /** Adds a category about once a second until `signal` aborts, and returns their titles. */
    async keepWriting(signal: AbortSignal): Promise<string[]> {
      const titles: string[] = []
      while (!signal.aborted) {
        titles.push(`write-${titles.length}`)
        await api('POST', 'categories', { title: titles.at(-1) })
        await pause(1000)
      }
      return titles
    }
  }
}
