import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import * as z from 'zod'
import {
  command,
  defineClass,
  defineContract,
  defineUpgrade,
  query,
  type ClassOptions,
  type ObjectContext
} from '../../src/index.js'
import { createTestObject, type TestObject, type TestObjectInit } from '../../src/testing/index.js'

const which = z.tuple([z.enum(['old', 'current', 'foreign'])])
const methods = {
  ask: query(which, z.string()),
  send: command(which, z.void()),
  later: command(which, z.void()),
  note: command(z.tuple([]), z.void()),
  noted: query(z.tuple([]), z.string())
}
const contracts = {
  old: defineContract('Node', methods),
  current: defineContract('Node', methods),
  foreign: defineContract('Other', methods)
}
const { old, current, foreign } = contracts
type Which = keyof typeof contracts

/** Returns a class that calls the contract which its caller chooses. */
function nodeCalled(name: string) {
  return class {
    constructor(readonly ctx: ObjectContext) {}
    ask(contract: Which): Promise<string> {
      return this.ctx.peer('other', contracts[contract]).noted()
    }
    send(contract: Which): void {
      this.ctx.after('other', contracts[contract]).note()
    }
    later(contract: Which): void {
      this.ctx.setTimer('note', contracts[contract], { afterMs: 0 }).note()
    }
    note(): Promise<void> {
      return this.ctx.state.put('noted', true)
    }
    async noted(): Promise<string> {
      return `${name} ${await this.ctx.state.has('noted')}`
    }
  }
}

function upgradeWith(options: ClassOptions, past = 'past') {
  return defineUpgrade({ from: old, to: defineClass(current, nodeCalled('object'), options), past: nodeCalled(past) })
}

/** Creates an object whose calls go to `receiver`, or else to itself. */
async function create(versions: TestObjectInit['versions'], receiver?: TestObject): Promise<TestObject> {
  const directory = await mkdtemp(join(tmpdir(), 'instar-contracts-'))
  const object: TestObject = await createTestObject({
    versions,
    directory,
    overrides: { outgoing: call => (receiver ?? object).answer(call, 'sender') }
  })
  onTestFinished(() => object.close().then(() => rm(directory, { recursive: true })))
  return object
}

/** Starts an object that has upgraded to version 2. */
async function start(...later: Array<TestObjectInit['versions'][number]>) {
  const object = await create([defineClass(old, nodeCalled('first')), ...later])
  await object.upgrade()
  return { object, v1: object.at(1, old), v2: object.at(2, current) }
}

it('a call reaches the contract that it names, from an object, a simulation object and another class', async () => {
  const { object, v1, v2 } = await start(upgradeWith({ calls: [old] }))
  const other = await create([defineClass(foreign, nodeCalled('other'), { calls: [current, old] })], object)
  for (const each of [v1, v2, other.at(1, foreign)])
    expect([await each.ask('old'), await each.ask('current')]).toEqual(['past false', 'object false'])
})

it('a queued call reaches the contract that it names', async () => {
  const { v1, v2 } = await start(upgradeWith({ calls: [old] }))
  await v2.send('old')
  await expect.poll(() => v1.noted(), { timeout: 20_000 }).toBe('past true')
})

it.each([
  [2, 'old', ['past true', 'object false']],
  [1, 'current', ['past false', 'object true']]
] as const)('a timer that version %i sets runs at the %s contract that it names', async (version, contract, noted) => {
  const { object, v1, v2 } = await start(upgradeWith({ calls: [old] }))
  await object.call(version, 'later', [contract])
  await object.runTimers()
  expect([await v1.noted(), await v2.noted()]).toEqual(noted)
})

it('a timer cannot name the contract of another class', async () => {
  const { v2 } = await start(upgradeWith({ calls: [foreign] }))
  await expect(v2.later('foreign')).rejects.toThrow('Other is another class')
})

it.each(['ask', 'send', 'later'] as const)(
  'the error for an undeclared contract says what to add (%s)',
  async method => {
    const { v1, v2 } = await start(upgradeWith({}))
    await expect(v2[method]('old')).rejects.toThrow(/another contract of Node than its own.*defineClass\(…, \{ calls:/)
    await expect(v1[method]('foreign')).rejects.toThrow(/a contract of Other.*defineUpgrade\(\{ calls:/)
  }
)

it('a patch replaces the code of a simulation object, which keeps its state also in a rollback', async () => {
  const patch = defineClass(current, nodeCalled('patched'), { simulations: [upgradeWith({}, 'mended')] })
  const { object, v1, v2 } = await start(upgradeWith({}), patch)
  await v1.note()
  await object.upgrade()
  expect([await v1.noted(), await v2.noted()]).toEqual(['mended true', 'patched false'])
  await object.rollBack(2)
  expect(await v1.noted()).toBe('past true')
})
