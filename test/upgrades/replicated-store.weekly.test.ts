// The life of the example store at real peers. The tests share one network, and each continues where the one before has ended.
// Clients check every answer meanwhile, and a wrong answer fails the next wait.

import { join } from 'node:path'
import { runCliCaptured } from '@instar/cli'
import { shortenPeerId } from '@instar/formats'
import { createLocalNetwork, type LocalPeer } from '@instar/cli/testing'
import { afterAll, afterEach, beforeAll, beforeEach, expect, test } from 'vitest'
import { releaseBadPatch, startAndFillStores, upgradeStores } from '../../packages/examples/src/demo/scenario.js'
import { storeClassPaths, storeModulePath, StoreNetwork } from '../../packages/examples/src/demo/store-network.js'
import { fixtureModule } from '../fixtures/modules.js'

const quiet = () => undefined
const page = 'concepts/model.md'
let service: StoreNetwork
const failed = new AbortController()

beforeAll(async () => {
  service = new StoreNetwork(await createLocalNetwork({ classes: storeClassPaths }), failed.signal)
  await startAndFillStores(service, quiet)
})
beforeEach(({ onTestFailed }) => {
  failed.signal.throwIfAborted()
  onTestFailed(() => failed.abort(new Error('an earlier step has failed')))
})
afterEach(() => service.signal.throwIfAborted())
afterAll(async () => {
  await service.load.stop()
  await service.network.stop()
})

test('five stores change their protocol despite a kill, and keep three copies of each acknowledged write', async () => {
  await upgradeStores(service, quiet)
  await service.waitUntilFullyReplicated()
  for (const client of [await service.createOldVersionClient(), await service.createNewVersionClient()]) {
    expect(service.load.counts.get(client.name)?.answered).toBeGreaterThan(10)
    await service.load.readAll(client)
  }
})

test('a gateway keeps reaching the old contract after a patch, and after its revert', async () => {
  const client = await service.createGatewayClient()
  service.load.start(client)
  await release(fixtureModule('store/trimming-gateway'))
  expect(await client.read(` ${page}`)).toHaveLength(1)

  await instar('revert', '--stable', '500ms', '--out', join(service.network.directory, 'revert'))
  await untilCommitted()
  expect(await client.read(` ${page}`)).toEqual([])
  await service.load.stop()
  await service.load.readAll(client)
})

test('a patch mends the simulation object that answers old clients', async () => {
  const client = await service.createOldVersionClient()
  service.load.start(client, await service.createNewVersionClient())
  expect(await client.read(` ${page}`)).toEqual([])
  await release(fixtureModule('store/mended-twin'))
  await service.load.stop()
  expect(await client.read(` ${page}`)).toEqual([service.load.expected.get(page)])
})

test('the old contract outlasts an idle gateway, and retires after the gateway has left it', async () => {
  const isPastQuietTime = async (peer: LocalPeer) => {
    const { needed, clock } = await peer.status()
    return needed.some(
      ({ version, lastUse = '' }) => version === 1 && Date.parse(clock.now) > Date.parse(lastUse) + 7000
    )
  }
  for (const peer of service.stores) await service.waitUntil('version 1 is quiet', () => isPastQuietTime(peer))
  const client = await service.createGatewayClient()
  await service.load.readAll(client)

  service.load.start(client, await service.createNewVersionClient())
  await release(storeModulePath('causal-gateway'))
  await service.waitUntilAllPeers('version 1 retires', status => status.class === 'Gateway' || status.served?.[0] === 2)
  await expect((await service.createOldVersionClient()).read(page)).rejects.toMatchObject({ code: 'Retired' })
})

test('the other stores commit a good patch while one store is down', async () => {
  const down = service.stores[1]!
  await down.kill()
  // The trial outlasts the deadline of the clients, so calls to the lost store end during it.
  await release(fixtureModule('store/decoding-store'), '7s')
  expect(service.statuses.size).toBe(5)
  await service.startPeer(down)
  await untilCommitted()
})

test.for([
  ['makes a neighbour throw', fixtureModule('store/harms-neighbour')],
  ['sends invalid input and ignores the refusal', storeModulePath('thin-copies')]
] as const)('a release that %s rolls back at the first store', async ([, module]) => {
  const { peer } = await releaseBadPatch(service, module)
  const { out } = await runCliCaptured(['why', '--data', peer.dataDirectory])
  const receivers = service.stores.flatMap(({ name, id }) => [name, shortenPeerId(id)])
  expect(out).toMatch(new RegExp(`merge.*(${receivers.join('|')})`))
})

test('each key has three copies again after a store has joined, and another is gone', async () => {
  await service.addStore('fay')
  const { version } = (await service.stores[0]!.status()).running
  await service.waitUntilFullyReplicated(version)

  service.load.start(await service.createGatewayClient(), await service.createNewVersionClient(version))
  const lost = service.stores.shift()!
  await lost.kill()
  await instar('member', 'gone', lost.id, '--out', join(service.network.directory, 'gone.json'))
  await service.waitUntilFullyReplicated(version)
  await service.load.readAll(await service.createGatewayClient())
})

async function release(module: string, stable = '500ms'): Promise<void> {
  await service.network.upgrade(service.gateway, { modules: [module], stable })
  await untilCommitted()
}

async function untilCommitted(): Promise<void> {
  const { newest } = await service.gateway.status()
  await service.waitUntilAllPeers(`all running peers commit version ${newest}`, ({ floor }) => floor === newest)
}

async function instar(...words: readonly string[]): Promise<void> {
  const places = ['--data', service.gateway.dataDirectory, '--keys', service.network.keysDirectory]
  const { code, out, err } = await runCliCaptured([...words, ...places, '--yes'])
  expect(code, out + err).toBe(0)
}
