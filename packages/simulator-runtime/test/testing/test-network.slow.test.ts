import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises'
import { expect, it, onTestFinished } from 'vitest'
import * as z from 'zod'
import { command, defineClass, defineContract, flow, type ObjectContext, query } from '../../src/index.js'
import { createTestNetwork, type TestNetwork } from '../../src/testing/index.js'

const contract = defineContract('Worker', {
  work: command(z.tuple([]), z.void()),
  ping: query(z.tuple([]), z.void()),
  pingBen: flow(z.tuple([]), z.void())
})

/** Starts `ada` and `ben`. Their command `work` awaits the given function, and then writes. */
async function startNetwork(work: () => Promise<void>): Promise<TestNetwork> {
  const directory = await mkdtemp(join(tmpdir(), 'instar-network-'))
  const worker = defineClass(
    contract,
    class {
      constructor(readonly ctx: ObjectContext) {}
      async work(): Promise<void> {
        await work()
        await this.ctx.state.put('done', true)
      }
      ping(): void {}
      pingBen(): Promise<void> {
        return this.ctx.peer('ben', contract).ping()
      }
    }
  )
  const node = { versions: [worker] } as const
  const network = await createTestNetwork({ directory, nodes: { ada: node, ben: node } })
  onTestFinished(async () => {
    await network.close()
    await rm(directory, { recursive: true })
  })
  await network.run(60_000)
  return network
}

/** Calls `work` at `ada`, and returns how much virtual time has passed. */
async function measureWorkMs(network: TestNetwork): Promise<number> {
  const beginMs = network.nowMs
  await network.at('ada', 1, contract).work()
  return network.nowMs - beginMs
}

it('waits for the real work of a call, although the machine stalls for seconds', async () => {
  const network = await startNetwork(async () => {
    await sleep(50)
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2500)
    await sleep(50)
  })
  expect(await measureWorkMs(network)).toBe(0)
})

it.each([1, 2, 3, 4])('waits for the write of a command whose work ends after %i event loop turns', async turns => {
  const network = await startNetwork(async () => {
    for (let turn = 0; turn < turns; turn++) await nextTurn()
  })
  expect(await measureWorkMs(network)).toBe(0)
})

it('waits for the real work of a command while a flow of its node waits for another node', async () => {
  const network = await startNetwork(() => sleep(50))
  const pinged = network.begin('ada', 1, 'pingBen', [])
  expect(await measureWorkMs(network)).toBe(0)
  await network.until(pinged)
})

it('lets the deadline end a call that hangs', async () => {
  const network = await startNetwork(() => new Promise(() => undefined))
  await expect(measureWorkMs(network)).rejects.toThrow('did not answer work in time')
})
