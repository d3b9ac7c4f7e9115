import { defined } from '@instar/core'
import { mkdir, mkdtemp, readdir, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { settleConfig } from '../../../src/operator/settings/options.js'

const network = 'a'.repeat(64)
let directory: string
beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'instar-options-'))
})
afterEach(() => rm(directory, { recursive: true, force: true }))

const settled = async (config: object) => {
  await writeFile(join(directory, 'config.json'), JSON.stringify({ network, ...config }))
  return settleConfig({ dataDirectory: directory }, undefined)
}

test('each limit for waiting calls can be set in config.json', async () => {
  const { queue } = await settled({ queue: { callsMax: 5 } })
  expect(queue).toEqual({ callsMax: 5, bytesMax: 64 * 1024 * 1024, ageMaxMs: 30_000 })
})

test.each([{ queue: { callsMax: -1 } }, { queue: { callsMax: '5' } }, { queue: { calls: 5 } }])(
  'an invalid limit is refused: %j',
  async config => {
    await expect(settled(config)).rejects.toMatchObject({
      code: 'BadConfig',
      message: expect.stringContaining('queue') as string
    })
  }
)

const someone = '12D3KooWDpJ7As7BWAwRMfu1VU2WCqNjvq387JEYKDBj4kx6nXTN'

test.each([
  [
    { listen: ['/ip4/0.0.0.0/tcp/4001/ws'] },
    'cannot listen on /ip4/0.0.0.0/tcp/4001/ws, because peers speak plain TCP'
  ],
  [{ listen: ['/ip4/0.0.0.0/udp/4001/quic-v1'] }, 'it names no TCP port'],
  [{ listen: ['0.0.0.0:4001'] }, 'it is not a multiaddr'],
  [{ announce: ['/ip4/0.0.0.0/tcp/4001'] }, '0.0.0.0 cannot be reached from another machine'],
  [{ announce: ['/ip4/192.0.2.7/tcp/0'] }, 'other peers cannot connect to port 0'],
  [{ announce: [`/ip4/192.0.2.7/tcp/4001/p2p/${someone}`] }, 'without /p2p'],
  [{ bootstrap: ['/ip4/192.0.2.7/tcp/4001'] }, 'it does not name the peer']
])('an address that a peer cannot use is refused: %j', async (given, why) => {
  const refused = { code: 'BadConfig', message: expect.stringContaining(why) as string }
  await expect(settled(given)).rejects.toMatchObject(refused)
  await expect(settleConfig({ dataDirectory: directory, ...given }, network)).rejects.toMatchObject(refused)
})

test('announced addresses are stored until they are removed', async () => {
  const start = async (announce?: readonly string[]) => {
    const given = announce === undefined ? {} : { announce }
    const config = await settleConfig({ dataDirectory: directory, ...given }, network)
    await config.save()
    return config.announce
  }
  const announced = ['/dns4/peer.example.org/tcp/4001', '/ip6/2001:db8::7/tcp/4001']
  expect(await start(announced)).toEqual(announced)
  expect(await start()).toEqual(announced)
  expect(await start([])).toEqual([])
  expect(await start()).toEqual([])
})

test('names a config.json that cannot be replaced, and leaves no temporary file', async () => {
  const config = await settleConfig({ dataDirectory: directory }, network)
  await mkdir(join(directory, 'config.json'))
  await expect(config.save()).rejects.toMatchObject({ detail: { path: join(directory, 'config.json') } })
  expect(await readdir(directory)).toEqual(['config.json'])
})

test('the address for metrics is stored until it is removed', async () => {
  const start = async (metrics?: string | false) => {
    const config = await settleConfig({ dataDirectory: directory, ...defined({ metrics }) }, network)
    await config.save()
    return config.metrics
  }
  expect(await start('9464')).toEqual({ host: '127.0.0.1', port: 9464 })
  expect(await start()).toEqual({ host: '127.0.0.1', port: 9464 })
  expect(await start(false)).toBeUndefined()
  expect(await start()).toBeUndefined()
})
