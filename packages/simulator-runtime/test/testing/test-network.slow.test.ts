import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, it, onTestFinished } from 'vitest'
import * as z from 'zod'
import { command, defineClass, defineContract } from '../../src/index.js'
import { createTestNetwork } from '../../src/testing/index.js'

const contract = defineContract('Worker', { work: command(z.tuple([]), z.void()) })

async function callInNetwork(work: () => Promise<void>): Promise<void> {
  const directory = await mkdtemp(join(tmpdir(), 'instar-network-'))
  const worker = defineClass(
    contract,
    class {
      work(): Promise<void> {
        return work()
      }
    }
  )
  const network = await createTestNetwork({ directory, nodes: { ada: { versions: [worker] } } })
  onTestFinished(async () => {
    await network.close()
    await rm(directory, { recursive: true })
  })
  await network.at('ada', 1, contract).work()
}

it('waits for the real work of a call, although the machine stalls for seconds', async () => {
  async function workThroughStall(): Promise<void> {
    await sleep(50)
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2500)
    await sleep(50)
  }
  await expect(callInNetwork(workThroughStall)).resolves.toBeUndefined()
})

it('lets the deadline end a call that hangs', async () => {
  await expect(callInNetwork(() => new Promise(() => undefined))).rejects.toThrow('did not answer work in time')
})
