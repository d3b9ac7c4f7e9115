import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createTestNetwork, type NodeCall } from '@instar/simulator-runtime/testing'
import { describe, expect, it, onTestFinished } from 'vitest'
import upgrade from '../src/store/causal-store.js'
import { causalStore, store } from '../src/store/contracts.js'
import first from '../src/store/store.js'

async function start(seed = 1) {
  const directory = await mkdtemp(join(tmpdir(), 'instar-stores-'))
  const calls: NodeCall[] = []
  const onCall = (call: NodeCall) => void calls.push(call)
  const node = { versions: [first, upgrade] } as const
  const network = await createTestNetwork({ directory, seed, onCall, nodes: { ada: node, ben: node, cleo: node } })
  onTestFinished(async () => {
    await network.close()
    await rm(directory, { recursive: true })
  })
  return { network, calls }
}

async function repairAfterCrash(seed: number): Promise<readonly NodeCall[]> {
  const { network, calls } = await start(seed)
  await network.change('ada', object => object.upgrade())
  await network.crash('cleo')
  await network.at('ben', 1, store).put('lunch', 'soup')
  await network.run(60_000)
  await network.restart('cleo')
  expect(await network.at('cleo', 1, store).digests()).toEqual([])
  await network.run(30_000)
  expect(await network.at('cleo', 1, store).digests()).toHaveLength(1)
  return calls
}

describe('a test network', { timeout: 60_000 }, () => {
  it('runs timers and calls in mixed versions, in an order that only the seed decides', async () => {
    const calls = await repairAfterCrash(1)
    expect(await repairAfterCrash(1)).toEqual(calls)
    expect(await repairAfterCrash(2)).not.toEqual(calls)
  })

  it('refuses the calls of a version that the receiver has not introduced', async () => {
    const { network } = await start()
    await network.change('ada', object => object.introduce(2))
    await expect(network.at('ada', 2, causalStore).read('lunch')).rejects.toThrow('NotYet')
    await network.change('ben', object => object.introduce(2))
    expect(await network.at('ada', 2, causalStore).read('lunch')).toEqual({ values: [], seen: {} })
  })

  it('lets no call leave a node that is cut off', async () => {
    const { network } = await start()
    network.setConnected('ada', false)
    await expect(network.at('ada', 1, store).put('lunch', 'soup')).rejects.toThrow('Unreachable')
    expect(await network.at('ben', 1, store).get('lunch')).toBeNull()
  })

  it('interrupts a flow that waits for other nodes when its host is replaced', async () => {
    const { network } = await start()
    const failed = network.begin('ada', 1, 'put', ['lunch', 'soup']).catch((error: unknown) => error)
    await network.change('ada', object => object.upgrade())
    expect(await failed).toMatchObject({ code: 'Upgrading', detail: { executed: 'unknown' } })
  })
})
