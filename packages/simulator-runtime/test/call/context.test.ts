import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import * as z from 'zod'
import {
  callsOf,
  command,
  defineClass,
  defineContract,
  defineUpgrade,
  query,
  type ObjectContext,
  type SimulationContext
} from '../../src/index.js'
import { createTestObject, type TestObjectInit } from '../../src/testing/index.js'

const action = command(z.tuple([]), z.void())
const methods = { draw: action, drawTwice: action, notify: action, list: query(z.tuple([]), z.array(z.string())) }
const createContract = (name: string) => defineContract(name, methods)
const [first, second, third] = [createContract('First'), createContract('Second'), createContract('Third')]
const undeclared = createContract('Other')

/** Returns a class that is also its own twin. */
function createClass(contract: typeof first) {
  const calls = callsOf(contract)
  return class {
    constructor(readonly ctx: ObjectContext) {}

    async list() {
      return (await this.ctx.state.get<string, string[]>('list')) ?? []
    }
    async append(line: string) {
      await this.ctx.state.put('list', [...(await this.list()), line])
    }
    draw() {
      return this.append(`${this.ctx.random()} ${this.ctx.randomBytes(3).toString('hex')} ${this.ctx.randomUUID()}`)
    }
    async drawTwice() {
      await this.draw()
      await this.draw()
    }
    notify() {
      const role = this.ctx.isShadow ? 'shadow' : 'original'
      this.ctx.after('other', contract).draw()
      this.ctx.setTimer(role, contract, { afterMs: 60_000 }).draw()
      return this.append(role)
    }
    async $draw() {
      await this.draw()
      return [calls.draw()]
    }
    async $drawTwice() {
      await this.drawTwice()
      return [calls.draw(), calls.draw()]
    }
    async $notify() {
      await this.notify()
      this.ctx.clearTimer('original')
      this.ctx.after('other', undeclared).draw()
      return [calls.notify()]
    }
  }
}

function createTwin(from: typeof first, to: typeof first) {
  const [past, future] = [createClass(from), createClass(to)]
  return defineUpgrade({ from, to: defineClass(to, future), twin: { map: () => undefined, future, past } })
}

class Direct extends createClass(third) {
  override draw() {
    return (this.ctx as SimulationContext<typeof second>).delegate.draw()
  }
}

const twins = [defineClass(first, createClass(first)), createTwin(first, second)] as const
const direct = defineUpgrade({ from: second, to: defineClass(third, createClass(third)), future: Direct })

/** Returns an object that runs version 2, and serves the versions 1 and 3. */
async function create(last: TestObjectInit['versions'][1] = createTwin(second, third), overrides = {}) {
  const directory = await mkdtemp(join(tmpdir(), 'instar-context-'))
  const outgoing = () => new Promise<never>(() => undefined)
  const object = await createTestObject({
    versions: [...twins, last],
    directory,
    overrides: { outgoing, ...overrides }
  })
  onTestFinished(() => object.close().then(() => rm(directory, { recursive: true })))
  await object.introduce(3)
  await object.upgrade(2)
  await object.commit()
  return object
}

it.each([1, 2, 3])(
  'a command of twin %i queues its call and sets its timer once, and its shadows know their role',
  async called => {
    const object = await create()
    await object.call(called, 'notify', [])
    expect(object.host.stats().outbox.waiting).toBe(1)
    expect(await object.host.timers()?.list(9)).toMatchObject([{ name: 'original', revision: called }])
    for (const version of [1, 2, 3])
      expect(await object.call(version, 'list', [])).toEqual([version === called ? 'original' : 'shadow'])
  }
)

it.each([
  ['a twin describes the command as two calls', undefined],
  ['a direct simulation object makes two commands', direct]
])('shadows get the random values of their command if %s', async (_, last) => {
  const object = await create(last)
  await object.call(3, 'drawTwice', [])
  await object.call(3, 'drawTwice', [])
  const drawn = await object.at(2, second).list()
  expect(new Set(drawn).size).toBe(4)
  expect(await object.at(1, first).list()).toEqual(drawn)
})

it('a test repeats its random values with `random`, and seeds that differ after 32 bits give other values', async () => {
  const draw = async (seed: number) => {
    const stub = (await create(direct, { random: () => seed })).at(2, second)
    await stub.draw()
    return stub.list()
  }
  const drawn = await draw(0.5)
  expect(await draw(0.5)).toEqual(drawn)
  expect(await draw(0.5 + 2 ** -40)).not.toEqual(drawn)
})
