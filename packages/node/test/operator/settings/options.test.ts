import { mkdir, readdir, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { defaultTiming, encodeTicket } from '@instar/formats'
import { createTemporaryFolder } from '@instar/disk'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { resolvePeerConfig, type PeerOptions } from '../../../src/operator/settings/options.js'

const network = 'a'.repeat(64)
let directory: string
beforeEach(async () => {
  directory = createTemporaryFolder('instar-options-')
})
afterEach(() => rm(directory, { recursive: true, force: true }))

const settled = async (config: object) => {
  await writeFile(join(directory, 'config.json'), JSON.stringify({ network, ...config }))
  return resolvePeerConfig({ dataDirectory: directory }, undefined)
}

async function startWith(options: Partial<PeerOptions>) {
  const config = await resolvePeerConfig({ dataDirectory: directory, ...options }, network)
  await config.save()
  return config
}

const set = (...settings: string[]) => startWith({ settings })

test('each limit for waiting calls can be set in config.json', async () => {
  const { queue } = await settled({ queue: { callsMax: 5 } })
  expect(queue).toEqual({ callsMax: 5, bytesMax: 64 * 1024 * 1024, ageMaxMs: 30_000 })
})

test.each([
  ['config.json', () => settled({ timing: { hostIdleMs: 0, drainMs: 5 } })],
  ['--set', () => set('timing.drainMs=5', 'timing.hostIdleMs=0')],
  ['a JSON value of --set', () => set('timing={"hostIdleMs":0,"drainMs":5}')]
])('a removed setting in %s is ignored with a warning', async (_, start) => {
  const { timing, warnings } = await start()
  expect(timing).toEqual({ ...defaultTiming, drainMs: 5 })
  expect(warnings).toEqual([expect.stringContaining('timing.hostIdleMs is ignored')])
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
  await rm(join(directory, 'config.json'))
  const options = 'bootstrap' in given ? { settings: [`bootstrap=${String(given.bootstrap)}`] } : given
  await expect(startWith(options)).rejects.toMatchObject(refused)
})

test('announced addresses are stored until they are removed', async () => {
  const start = async (announce?: readonly string[]) => {
    const given = announce === undefined ? {} : { announce }
    const config = await resolvePeerConfig({ dataDirectory: directory, ...given }, network)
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
  const config = await resolvePeerConfig({ dataDirectory: directory }, network)
  await mkdir(join(directory, 'config.json'))
  await expect(config.save()).rejects.toMatchObject({ detail: { path: join(directory, 'config.json') } })
  expect(await readdir(directory)).toEqual(['config.json'])
})

test('a setting is stored until an empty value removes it', async () => {
  const window = { days: ['sat'], from: '01:00', to: '05:00', zone: 'UTC' }
  await set('metrics=9464', 'upnp=true', 'relay=false', 'bundleMbits.up=0.5', 'bundleMbits.down=8')
  await set('timing.heapMiB=64', `policy.windows=${JSON.stringify([window])}`, 'relay.mbits=')
  expect(await set()).toMatchObject({
    metrics: { host: '127.0.0.1', port: 9464 },
    upnp: true,
    relay: false,
    bundleMbits: { up: 0.5, down: 8 },
    timing: { heapMiB: 64 },
    policy: { windows: [window] }
  })
  await set('metrics=', 'upnp=', 'relay.mbits=10', 'bundleMbits.up=', 'http.version=')
  const { metrics, upnp, relay, bundleMbits } = await set()
  expect([metrics, upnp, relay, bundleMbits]).toEqual([undefined, false, { mbits: 10 }, { down: 8 }])
})

test('a new HTTP address keeps the settings of the listener, but is not public', async () => {
  const origins = ['https://a.example', 'https://b.example']
  await startWith({ http: { address: '80', public: true }, settings: [`http.origins=${origins.join()}`] })
  expect((await set()).http).toEqual({ address: '80', public: true, origins })
  await expect(set('http.requireToken=true')).rejects.toThrow('contradict each other')
  expect((await startWith({ http: { address: '81' } })).http).toEqual({ address: '81', origins })
  expect((await startWith({ http: false })).http).toBeUndefined()
})

test("a ticket's addresses replace the stored ones, and add to those of --set", async () => {
  const at = (port: number) => `/ip4/192.0.2.7/tcp/${port}/p2p/${someone}`
  const ticket = encodeTicket({ network, addresses: [at(1)] })
  expect((await startWith({ ticket, settings: [`bootstrap=${at(2)}`] })).bootstrap).toEqual([at(2), at(1)])
  expect((await startWith({ ticket })).bootstrap).toEqual([at(1)])
})

test.each([
  ['upnp', 'needs a name and a value'],
  ['upnpp=true', 'no setting upnpp: use one of bootstrap, relay, upnp'],
  [`network=${'b'.repeat(64)}`, 'no setting network'],
  ['__proto__.x=1', 'no setting __proto__.x'],
  ['relay.speed=1', 'use one of relay.members, relay.connections, relay.mbits.'],
  ['upnp.on=true', 'use upnp.'],
  ['upnp=yes', '--set upnp cannot be "yes": expected true or false.'],
  ['relay=none', 'expected false, or limits'],
  ['bundleMbits=8', 'set one of bundleMbits.up, bundleMbits.down.'],
  ['bundleMbits.up=0', 'expected number to be >=0.1.'],
  ['programLimits.memoryMiB=2G', 'expected number.'],
  ['http.origins=https://*.example', 'an origin has a scheme'],
  ['http.version=1', 'also need http.address'],
  ['tcp.address=0.0.0.0:6379', 'then add --tcp-public'],
  ['metrics=on', 'give a port']
])('the setting %s is refused with its reason', async (setting, reason) => {
  await expect(set('mdns=true', setting)).rejects.toThrow(reason)
})

test.each(['replay=false'])(
  'a candidate refuses %s only while a release may return that does not know it',
  async setting => {
    await mkdir(join(directory, 'launcher'))
    const startBefore = async (previous: string) => {
      await writeFile(join(directory, 'launcher/candidate'), `bundle 120 0.4.1 linux-x64 2 ${previous}\n`)
      return startWith({ runsAs: 'candidate', settings: [setting] })
    }
    await expect(startBefore('0.3.0')).rejects.toThrow('may still return')
    expect(await readdir(directory)).toEqual(['launcher'])
    await startBefore('0.4.0')
  }
)
