// Only the operator can control a peer. The service's code, web pages and other users of the machine must not be able to.

import { readdir, readFile, readlink } from 'node:fs/promises'
import { join } from 'node:path'
import type { Json } from '@instar/formats'
import { createLocalNetwork, LocalPeer, runInstar, type LocalNetwork } from '@instar/cli/testing'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { fixtureModule } from '../fixtures/modules.js'
import { listHostPids } from '../fixtures/processes.js'
import { needs } from '../fixtures/needs.js'

let network: LocalNetwork
let peer: LocalPeer
let guest: LocalPeer | undefined

beforeAll(async () => {
  network = await createLocalNetwork({ classes: [fixtureModule('meddler')] })
  peer = network.addPeer('first')
  await peer.start({ words: ['--set', 'metrics=127.0.0.1:0'] })
  await peer.until('serves', ({ served }) => served !== undefined)
})
afterAll(async () => {
  await guest?.stop()
  await network.stop()
})

describe('a class in the sandbox', needs('bubblewrap'), () => {
  const call = async (method: string, ...args: Json[]): Promise<Json> =>
    (await peer.control.call({ method, args, timeoutMs: 60_000 })).result

  test('finds neither the control socket nor its secret', async () => {
    for (const name of ['control.sock', 'control.auth'])
      expect(await call('look', join(peer.dataDirectory, name))).toBe('refused: ENOENT')
  })

  test("has no open file descriptor for its peer's store", async () => {
    const [host] = await listHostPids(peer.pid!)
    const folder = `/proc/${host}/fd`
    const open = await Promise.all((await readdir(folder)).map(each => readlink(join(folder, each)).catch(() => '')))
    expect(open.some(path => path.startsWith(join(peer.dataDirectory, 'state')))).toBe(true)
    expect(open.filter(path => path.startsWith(join(peer.dataDirectory, 'store')))).toEqual([])
  })

  test('cannot make its peer open a debugger', async () => {
    expect(await call('shell', `kill -USR1 ${peer.pid}`)).toContain('No such process')
  })
})

test('metrics have their own address, which serves nothing else', async () => {
  const { metrics } = JSON.parse(peer.output.find(line => line.includes('"metrics"')) ?? '{}') as { metrics: string }
  const response = await fetch(metrics)
  expect(response.headers.get('content-type')).toContain('version=0.0.4')
  expect(await response.text()).toMatch(/^instar_version\{is="running"\} 1$/m)
  for (const path of ['/v1/status', '/v1/hold', '/openapi.json'])
    expect((await fetch(new URL(path, metrics), { method: 'POST' })).status).toBe(404)
})

test("a client's connection string starts no peer", async () => {
  const create = ['service', 'token', 'create', 'app', '--ticket', '--yes', '--keys', network.keysDirectory]
  const { out } = await runInstar([
    ...create,
    '--data',
    peer.dataDirectory,
    '--out',
    join(network.directory, 'token.json')
  ])
  const [connectionString = out] = /^instar1\w+/m.exec(out) ?? []
  const refused = await runInstar(['join', connectionString, '--data', join(network.directory, 'client')])
  expect(refused).toMatchObject({ code: 2, err: expect.stringContaining('ask for an invitation') as string })
})

test('an invitation is refused as a command-line argument, and stays out of the command line if passed on standard input', async () => {
  const keys = ['--keys', network.keysDirectory]
  const { out } = await runInstar(['ticket', '--json', '--data', peer.dataDirectory, ...keys])
  const { ticket } = JSON.parse(out) as { ticket: string }
  const data = join(network.directory, 'guest')
  const refused = await runInstar(['join', ticket, '--data', data])
  expect(refused).toMatchObject({ code: 2, err: expect.stringContaining('standard input') as string })

  guest = new LocalPeer('guest', data, async () => ticket)
  await guest.start()
  expect(await readFile(`/proc/${guest.pid}/cmdline`, 'utf8')).not.toContain(ticket)
})
