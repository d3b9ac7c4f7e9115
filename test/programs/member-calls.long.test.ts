// Programs call each other through the addresses that their peers give them. All peers run on this machine.

import { once } from 'node:events'
import { connect } from 'node:net'
import type { LocalPeer } from '@instar/cli/testing'
import { expect, test } from 'vitest'
import { AuthorWorkspace, fetchJson } from '../fixtures/releases.js'
import { findMemberAddress, loadProgramMembers, memberServerSource } from './member-calls.js'

const patiently = { timeout: 60_000 }

const modules = {
  'package.json': '{ "type": "module" }',
  'app/main.mjs': memberServerSource,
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

test('a program reaches only the endpoints that are open to its class, over HTTP and TCP', async () => {
  const closed = modules['store.ts'].replace(", openTo: ['Door']", '')
  const author = await AuthorWorkspace.with({ ...modules, 'closed.ts': closed })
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
    (await loadProgramMembers(peer)).map(each => [each.id, each.class, ...Object.keys(each.endpoints)])
  await expect.poll(() => shown(door), patiently).toEqual(stores.map(id => [id, 'Store', 'port']))
  // All peers of this machine must have chosen their addresses before the first one stops. Otherwise another would take its addresses.
  for (const peer of [one, two])
    await expect.poll(() => shown(peer), patiently).toEqual(stores.map(id => [id, 'Store', 'raw']))

  // A member that joins changes the file, and restarts no program. The next start has the whole list.
  const wordsOf = async (peer: LocalPeer) => ((await fetchJson(peer, '/')) as { words: string[] }).words
  const own = await findMemberAddress(one, one, 'raw')
  expect(await wordsOf(one)).toEqual(['quorum', own, `${one.id}=tcp://${own}`])
  await one.stop()
  await one.start()
  const list = (await loadProgramMembers(one)).map(each => `${each.id}=tcp://${each.endpoints['raw']}`)
  expect([list.length, await wordsOf(one)]).toEqual([2, ['quorum', own, list.join()]])

  const url = `http://${await findMemberAddress(door, two)}/`
  await expect.poll(async () => (await fetch(url)).json(), patiently).toMatchObject({ caller: door.id })
  expect((await fetch(url, { headers: { origin: 'https://example.org' } })).status).toBe(403)
  const [host, port] = (await findMemberAddress(one, two, 'raw')).split(':')
  const echo = async () => {
    const socket = connect(Number(port), host)
    socket.write('hello')
    return String(await once(socket, 'data').finally(() => socket.destroy()))
  }
  await expect.poll(echo, patiently).toBe('hello')
  await two.stop()
  await expect(echo()).rejects.toThrow('ECONNRESET')
})
