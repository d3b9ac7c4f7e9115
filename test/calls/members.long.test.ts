import { connect } from 'node:net'
import { text } from 'node:stream/consumers'
import type { Client } from '@instar/client'
import { createLocalNetwork, runInstar, type LocalNetwork, type LocalPeer } from '@instar/cli/testing'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { fixtureModule } from '../fixtures/modules.js'
import { neighbour } from '../fixtures/neighbour.js'

// The tests share two peers, and build on each other.
let network: LocalNetwork
let one: LocalPeer
let two: LocalPeer
let client: Client
beforeAll(async () => {
  network = await createLocalNetwork({ classes: [fixtureModule('neighbour')] })
  one = network.addPeer('one')
  two = network.addPeer('two')
  await one.start({ timing: { lostAfterMs: 200 }, words: ['--http', '127.0.0.1:0'] })
  client = await network.client()
})
afterAll(() => network.stop())

const at = (peer: LocalPeer) => client.object(neighbour, peer.id, { version: 1, deadlineMs: 60_000 })
const patiently = { timeout: 60_000 }

test('a class learns of its first start and of a new member', async () => {
  await expect.poll(() => at(one).notes(), patiently).toEqual(['1 members'])
  await two.start({ words: ['--label', 'rack=b'] })
  client = await network.client()
  await expect.poll(() => at(one).notes(), patiently).toEqual(['1 members', '2 members'])
  expect(await at(one).members()).toContainEqual({ id: two.id, labels: { rack: 'b' }, isReachable: true })
  expect(await at(two).members()).toEqual(await at(one).members())
})

test('calls that a flow does not await arrive, and their errors do not end the host', async () => {
  const { pid } = (await one.status()).host
  await at(one).tellAll(404)
  await at(one).tellAll('hello')
  for (const peer of [one, two]) await expect.poll(() => at(peer).notes(), patiently).toContain('hello')
  expect(() => process.kill(pid ?? NaN, 0)).not.toThrow()
})

/** Calls as Python's urllib does: it asks the server to close the connection, and reads nothing until it has sent everything. */
async function post(method: string, args: readonly unknown[]): Promise<string> {
  const { host, hostname, port } = new URL(one.httpUrl)
  const body = JSON.stringify(args)
  const head = `POST /${method} HTTP/1.1\r\nHost: ${host}\r\nConnection: close\r\nContent-Length: ${body.length}\r\n\r\n`
  const socket = connect(Number(port), hostname).pause()
  await new Promise((resolve, reject) => socket.on('error', reject).write(head + body, resolve))
  return text(socket)
}

const limit = 4 * 1024 * 1024
const paths: Record<string, (sent: number, answered: number) => Promise<unknown>> = {
  'a client': (sent, answered) => at(one).resize('x'.repeat(sent), answered),
  'another peer': (sent, answered) => at(one).resizeAt(two.id, sent, answered),
  'the same peer': (sent, answered) => at(one).resizeAt(one.id, sent, answered),
  HTTP: (sent, answered) => post('resize', ['x'.repeat(sent), answered]),
  'the control API, which `instar call` uses': async (sent, answered) =>
    (await one.control.call({ method: 'resize', args: ['x'.repeat(sent), answered], timeoutMs: 60_000 })).result
}

test.each(Object.entries(paths))(
  'the error for a large argument or result names the limit, from %s',
  async (_, call) => {
    const said = (sent: number, answered: number) => call(sent, answered).then(String, String)
    expect(await said(limit - 16, 1)).toMatch(/^[x1]$|200 OK/)
    for (const [sent, answered] of [
      [limit, 1],
      [5 * limit, 1],
      [1, limit]
    ] as const)
      expect.soft(await said(sent, answered)).toContain(`at most ${limit}`)
  }
)

test("a timer's flow holds up no other timer, and does not run twice at once", async () => {
  await at(two).hangThenNote()
  await expect.poll(() => at(two).notes(), patiently).toEqual(expect.arrayContaining(['hangs', 'beside']))
  expect((await at(two).notes()).filter(each => each === 'hangs')).toHaveLength(1)
})

test('a member that is down stays listed, also after a restart, until it is declared gone', async () => {
  await two.kill()
  await expect
    .poll(() => at(one).members(), patiently)
    .toContainEqual({ id: two.id, labels: { rack: 'b' }, isReachable: false })
  await one.kill()
  await one.start()
  client = await network.client()
  expect(await at(one).members()).toHaveLength(2)
  const signed = ['--keys', network.keysDirectory, '--yes', '--wait', '0s', '--out', `${network.directory}/gone.json`]
  expect(await runInstar(['member', 'gone', two.id, '--data', one.dataDirectory, ...signed])).toMatchObject({ code: 0 })
  await expect.poll(() => at(one).notes(), patiently).toEqual(['1 members', '2 members', 'hello', '1 members'])
})
