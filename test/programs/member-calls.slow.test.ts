// Programs call each other through the addresses that their peers give them. All peers run on this machine.

import { once } from 'node:events'
import { cp, readFile, writeFile } from 'node:fs/promises'
import { connect } from 'node:net'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import type { LocalPeer } from '@instar/local-network'
import { expect, onTestFinished, test } from 'vitest'
import { needs } from '../fixtures/needs.js'
import { Author, http, quickly } from '../fixtures/releases.js'
import { prices, membersAt, addressOf, server } from './member-calls.js'

const timeout = 300_000
const patiently = { timeout: 60_000 }

/** Lets each node ask all nodes, over and over. Counts the answers by their text. */
function keepSurveying(peers: readonly LocalPeer[]) {
  const answers = new Map<string, number>()
  const stopping = new AbortController()
  const loops = peers.map(async peer => {
    while (!stopping.signal.aborted) {
      // The pause leaves processor time for the upgrade.
      await pause(50)
      for (const answer of Object.values((await http(peer, '/survey').catch((thrown: unknown) => [thrown])) as object))
        answers.set(String(answer), (answers.get(String(answer)) ?? 0) + 1)
    }
  })
  const stop = async (): Promise<string[]> => {
    stopping.abort()
    await Promise.all(loops)
    return [...answers.keys()]
  }
  onTestFinished(async () => {
    await stop()
  })
  const count = () => [...answers.values()].reduce((sum, each) => sum + each, 0)
  return { stop, more: () => expect.poll(count, patiently).toBeGreaterThan(count() + 60) }
}

test(
  'three nodes always see 7 dollars while the unit changes, and a release with invalid requests stops at the first',
  { ...needs('python3'), timeout },
  async () => {
    const author = await Author.with({})
    const peers = await author.start(`--class ${prices}/v1.ts`, 3, '--allow-programs')
    const [first, second, third] = peers as readonly [LocalPeer, LocalPeer, LocalPeer]
    const at = (peer: LocalPeer, line: string) => author.succeed(`${line} --data ${peer.dataDirectory}`)
    const survey = async (peer: LocalPeer) => Object.values((await http(peer, '/survey')) as Record<string, string>)
    const good = ['7 dollars', '7 dollars', '7 dollars']
    for (const peer of peers) await expect.poll(() => survey(peer), patiently).toEqual(good)
    const listed = await Promise.all(peers.map(membersAt))
    expect(listed.map(list => list.filter(each => each.isSelf).map(each => each.id))).toEqual(
      peers.map(each => [each.id])
    )

    // Each trial lasts until its operator approves it.
    let load = keepSurveying(peers)
    const terms = '--schedule manual --health min-calls:100000,idle-commit:1h --retire-after 1s --no-wait'
    await author.succeed(`release ${prices}/v2.ts ${quickly} ${terms}`)
    for (const peer of peers) await peer.until('serves both', ({ served }) => served?.[1] === 2)
    const runs = async (peer: LocalPeer, version: number) => {
      await peer.until(`runs ${version}`, ({ running }) => running.version === version)
      await load.more()
    }
    await at(second, 'peer approve 2')
    await runs(second, 2)
    await at(second, 'halt --local 2 --yes')
    await runs(second, 1)
    await at(second, 'resume --local 2')
    await second.until('serves both again', ({ served }) => served?.[1] === 2)
    for (const peer of [first, third]) {
      await at(peer, 'peer approve 2')
      await runs(peer, 2)
    }
    // The first approval of this peer still holds.
    await runs(second, 2)
    for (const peer of peers) await at(peer, 'peer approve 2')
    for (const peer of peers) await peer.until('has retired version 1', ({ served }) => served?.[0] === 2)
    await load.more()
    expect(await load.stop()).toEqual(['7 dollars'])

    // This release answers all its own callers with status 200.
    await cp(join(prices, 'v2'), author.path('bad'), { recursive: true })
    const source = await readFile(author.path('bad/prices.py'), 'utf8')
    await writeFile(author.path('bad/prices.py'), source.replace('}/price"', '}/prices"'))
    load = keepSurveying(peers)
    expect(await author.fail(1, 'release bad --yes --probation 0s --stable 1h')).toMatch(/of its outgoing calls failed/)
    for (const peer of peers) await peer.until('runs version 2', ({ running }) => running.version === 2)
    await load.stop()
    const phases = await Promise.all(
      peers.map(async peer => (await peer.status()).versions.find(each => each.version === 3)?.phase)
    )
    expect(phases.sort()).toEqual(['rolledBack', 'waiting', 'waiting'])

    // An absent member is refused at once, and no address changes with a restart.
    await third.kill()
    const url = `http://${await addressOf(first, third)}/price`
    await expect.poll(async () => (await fetch(url)).status, { timeout: 5000 }).toBe(503)
    expect(await (await fetch(url)).json()).toMatchObject({ code: 'Unreachable', executed: 'no' })
    await third.start()
    for (const peer of peers) await expect.poll(() => survey(peer), patiently).toEqual(good)
    expect(await Promise.all(peers.map(membersAt))).toEqual(listed)
  }
)

const modules = {
  'package.json': '{ "type": "module" }',
  'app/main.mjs': server,
  'api.ts': `
import { defineContract, get, json } from '@instar/simulator-runtime'
export const store = defineContract('Store', { about: get('/', json<object>()) })
export const door = defineContract('Door', {})`,
  'store.ts': `
import { defineProgram } from '@instar/simulator-runtime'
import { store } from './api.ts'
export default defineProgram(store, {
  files: 'app', replicated: true,
  run: ['{node}', 'main.mjs', '{port}', '{raw}', 'quorum', '{members.self.raw}', '{members.raw:%id=tcp://%address}'],
  endpoints: { port: { kind: 'http', openTo: ['Door'] }, raw: { kind: 'tcp' } }
})`,
  'door.ts': `
import { defineProgram } from '@instar/simulator-runtime'
import { door, store } from './api.ts'
export default defineProgram(door, { files: 'app', calls: [store], run: ['{node}', 'main.mjs', '{port}', 'none', '{members.port}'] })`
}

test('a program reaches only the endpoints that are open to its class, over HTTP and TCP', { timeout }, async () => {
  const closed = modules['store.ts'].replace(", openTo: ['Door']", '')
  const author = await Author.with({ ...modules, 'closed.ts': closed })
  const create = 'network create --no-passphrase --class door.ts --class'
  expect(await author.fail(2, `${create} closed.ts`)).toContain('Door calls Store, which opens no endpoint to it')
  await author.succeed(`${create} store.ts`)
  const [one, two, door] = ['one', 'two', 'door'].map(name => author.network.addPeer(name)) as [
    LocalPeer,
    LocalPeer,
    LocalPeer
  ]
  const words = ['--http', '0', '--allow-programs']
  await one.start({ words, className: 'Store' })
  await Promise.all([two.start({ words, className: 'Store' }), door.start({ words, className: 'Door' })])
  const stores = [one.id, two.id].sort()
  const shown = async (peer: LocalPeer) =>
    (await membersAt(peer)).map(each => [each.id, each.class, ...Object.keys(each.endpoints)])
  await expect.poll(() => shown(door), patiently).toEqual(stores.map(id => [id, 'Store', 'port']))
  // All peers of this machine must have chosen their addresses before the first one stops. Otherwise another would take its addresses.
  for (const peer of [one, two])
    await expect.poll(() => shown(peer), patiently).toEqual(stores.map(id => [id, 'Store', 'raw']))

  // A member that joins changes the file, and restarts no program. The next start has the whole list.
  const wordsOf = async (peer: LocalPeer) => ((await http(peer, '/')) as { words: string[] }).words
  const own = await addressOf(one, one, 'raw')
  expect(await wordsOf(one)).toEqual(['quorum', own, `${one.id}=tcp://${own}`])
  await one.stop()
  await one.start()
  const list = (await membersAt(one)).map(each => `${each.id}=tcp://${each.endpoints['raw']}`)
  expect([list.length, await wordsOf(one)]).toEqual([2, ['quorum', own, list.join()]])

  const url = `http://${await addressOf(door, two)}/`
  await expect.poll(async () => (await fetch(url)).json(), patiently).toMatchObject({ caller: door.id })
  expect((await fetch(url, { headers: { origin: 'https://example.org' } })).status).toBe(403)
  const [host, port] = (await addressOf(one, two, 'raw')).split(':')
  const echo = async () => {
    const socket = connect(Number(port), host)
    socket.write('hello')
    return String(await once(socket, 'data').finally(() => socket.destroy()))
  }
  await expect.poll(echo, patiently).toBe('hello')
  await two.stop()
  await expect(echo()).rejects.toThrow('ECONNRESET')
})
