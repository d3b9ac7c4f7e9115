import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, it } from 'vitest'
import { z } from 'zod'
import {
  command,
  defineClass,
  defineContract,
  defineUpgrade,
  Disallowed,
  query,
  type ObjectContext,
  type SimulationContext
} from '../../src/index.js'
import { createTestNetwork, createTestObject, type TestNetwork } from '../../src/testing/index.js'

const methods = {
  send: command(z.tuple([z.array(z.string())]), z.void()),
  take: command(z.tuple([z.string()]), z.void()),
  taken: query(z.tuple([]), z.array(z.string()))
}
const [one, two] = [defineContract('Inbox', methods), defineContract('Inbox', methods)]

const createClass = (contract: typeof one) =>
  defineClass(
    contract,
    class {
      constructor(readonly ctx: ObjectContext) {}
      send(texts: string[]): void {
        for (const text of texts) this.ctx.after('ben', contract).take(text)
      }
      async take(text: string): Promise<void> {
        await this.ctx.state.put('taken', [...(await this.taken()), text])
      }
      async taken(): Promise<string[]> {
        return (await this.ctx.state.get<string, string[]>('taken')) ?? []
      }
    }
  )

class Simulation {
  constructor(readonly ctx: SimulationContext<typeof one>) {}
  send(texts: string[]): Promise<void> {
    return this.ctx.delegate.send(texts)
  }
  take(text: string): Promise<void> {
    if (text === 'odd') throw new Disallowed('it does not fit')
    if (text === 'bug') throw new Error('a bug')
    return this.ctx.delegate.take(text)
  }
  taken(): Promise<string[]> {
    return this.ctx.delegate.taken()
  }
}

const upgrade = defineUpgrade({ from: one, to: createClass(two), future: Simulation, past: Simulation })
const node = { versions: [createClass(one), upgrade] } as const
let directory: string
let network: TestNetwork

beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'instar-mixed-'))
  network = await createTestNetwork({ directory, nodes: { ada: node, ben: node, cleo: { ...node, start: 2 } } })
  network.slowShare = 0
  await network.change('ben', object => object.introduce(2))
})
afterEach(async () => {
  await network.close()
  await rm(directory, { recursive: true })
})

async function takenAfter(ms: number): Promise<string[]> {
  await network.run(ms)
  return network.at('ben', 1, one).taken()
}

it('a call that a future simulation object disallows holds up later calls, and all arrive soon after the switch', async () => {
  await network.at('cleo', 2, two).send(['odd', 'next'])
  expect([await takenAfter(55_000), network.queuedCalls]).toEqual([[], 2])
  await network.change('ben', object => object.upgrade())
  expect([await takenAfter(5100), network.deadLetters('cleo')]).toEqual([['odd', 'next'], []])
})

it('a call that throws in a future simulation object is parked until the commit', async () => {
  await network.at('cleo', 2, two).send(['bug', 'next'])
  expect(await takenAfter(60_000)).toEqual(['next'])
  await network.change('ben', object => object.upgrade().then(() => object.commit()))
  expect(await takenAfter(31_000)).toEqual(['next', 'bug'])
})

it.each([
  ['arrives after a rollback', 'rollBack', ['odd', 'next'], []],
  ['becomes a dead letter after the commit', 'commit', ['next'], [{ cause: 'error', reason: 'it does not fit' }]]
] as const)('a call that a past simulation object disallows on trial %s', async (_, end, taken, letters) => {
  await network.change('ben', object => object.upgrade())
  await network.at('ada', 1, one).send(['odd', 'next'])
  expect(await takenAfter(60_000)).toEqual([])
  await network.change('ben', object => object[end](1))
  expect(await takenAfter(5100)).toEqual(taken)
  expect(network.deadLetters('ada')).toMatchObject(letters)
})

it('the statistics name a disallowed call, and count the calls that wait with it', async () => {
  const ben = await createTestObject({ ...node, directory: join(directory, 'ben') })
  await ben.introduce(2)
  const sender = await createTestObject({
    ...node,
    directory,
    start: 2,
    overrides: { outgoing: call => ben.answer(call, 'ada') }
  })
  await sender.at(2, two).send(['odd', 'next'])
  await expect
    .poll(() => sender.host.stats().outbox.stalled)
    .toMatchObject([{ peer: 'ben', method: 'take', lastError: 'Disallowed', reason: 'it does not fit', waiting: 2 }])
  await sender.close()
  await ben.close()
})
