import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, expect, it, onTestFinished } from 'vitest'
import * as z from 'zod'
import {
  change,
  command,
  defineClass,
  defineContract,
  defineUpgrade,
  Failed,
  flow,
  opaque,
  query,
  revision,
  type Contract,
  type ObjectContext,
  type SimulationContext
} from '../../src/index.js'
import { createTestNetwork, type TestObject } from '../../src/testing/index.js'
import type { TestVersions } from '../../src/testing/test-plans.js'

type Fee = { readonly price: number; readonly note?: string | undefined }

/** The fees that any node has booked, as the running class has received them. */
let booked: string[] = []
let isClosed = false

/** All versions look alike, so only a conversion tells dollars from cents. */
function defineTill(unit: string, Fee: z.ZodType<Fee>) {
  const contract = defineContract('Till', {
    book: command(z.tuple([Fee]), z.void()),
    quote: query(z.tuple([]), Fee),
    send: command(z.tuple([Fee]), z.void()),
    defer: command(z.tuple([Fee]), z.void()),
    ask: flow(z.tuple([]), Fee),
    subscribe: command(z.tuple([Fee, z.boolean()]), z.void())
  })
  class Till {
    constructor(readonly ctx: ObjectContext) {}
    book({ price, note = '' }: Fee): void {
      if (isClosed) throw new Failed('the till is closed')
      booked.push(`${price} ${unit}${note}`)
    }
    quote(): Fee {
      return { price: 2 }
    }
    send(fee: Fee): void {
      this.ctx.after('ben', contract).book(fee)
    }
    defer(fee: Fee): void {
      this.ctx.after(this.ctx.id, contract).book(fee)
    }
    ask(): unknown {
      return this.ctx.peer('ben', contract).quote()
    }
    subscribe(fee: Fee, anyVersion: boolean): void {
      this.ctx.setTimer('fee', contract, { everyMs: 10_000, anyVersion }).book(fee)
    }
  }
  return defineClass(contract as Contract, Till as never)
}

const [Dollars, Cents] = [z.object({ price: z.number() }), z.object({ price: z.number(), note: z.string().optional() })]
const [v1, v2] = [defineTill('dollars', Dollars), defineTill('cents', Cents)]
const toCents = change(Dollars, Cents, {
  up: ({ price }) => ({ price: price * 100 }),
  down: ({ price }) => ({ price: price / 100 })
})
const derived = defineUpgrade({ from: v1, to: v2, changes: [toCents], stored: {} })

/** Adds shadow methods that change nothing, because a till has no state. */
function withShadows({ implementation }: typeof v1) {
  const shadowed = class extends (implementation as new () => object) {}
  for (const name of ['$book', '$send', '$defer', '$subscribe'])
    Object.assign(shadowed.prototype, { [name]: () => opaque })
  return shadowed
}
const twinCents = defineTill('cents', revision(2, Dollars))
const twin = defineUpgrade({
  from: v1,
  to: twinCents,
  twin: { map: () => undefined, future: withShadows(twinCents), past: withShadows(v1) }
} as never)

async function start(upgrade: TestVersions[number] = derived, first = v1) {
  ;[booked, isClosed] = [[], false]
  const directory = await mkdtemp(join(tmpdir(), 'instar-stored-calls-'))
  const node = { versions: [first, upgrade] } as const
  const network = await createTestNetwork({ directory, nodes: { ada: node, ben: node } })
  onTestFinished(() => network.close().then(() => rm(directory, { recursive: true })))
  network.slowShare = 0
  const call = (version: 1 | 2, method: string, ...args: unknown[]) =>
    network.at('ada', version, [first, v2][version - 1]!.contract)[method]!(...args)
  const bookedWithin = async (ms: number): Promise<string[]> => {
    await network.run(ms)
    return booked.splice(0)
  }
  const sendBy = (version: 1 | 2, method: string, ...args: unknown[]) =>
    Promise.all([call(version, method, ...args), network.run(100)]).then(([result]) => result)
  // The type of `network.change` shows authors only the steps of an upgrade.
  const changeNode = (name: string, step: (object: TestObject) => Promise<unknown>) =>
    network.change(name, object => step(object as TestObject))
  return { network, changeNode, call: sendBy, bookedWithin }
}

async function upgradeAndRetire(object: TestObject): Promise<void> {
  await object.upgrade()
  await object.commit()
  await object.host.swept()
  await object.retire(1)
}

async function upgradeAndRestore(object: TestObject): Promise<void> {
  await object.upgrade()
  await object.commit()
  await object.host.swept()
  await object.rollBack(1, 'copy')
  await object.host.swept()
}

describe('a timer', () => {
  it.each([true, false])('keeps its meaning after its contract is retired (anyVersion: %s)', async anyVersion => {
    const { changeNode, call, bookedWithin } = await start()
    await call(1, 'subscribe', { price: 5 }, anyVersion)
    await changeNode('ada', object => object.upgrade())
    expect(await bookedWithin(10_000)).toEqual(['500 cents'])
    await changeNode('ada', object => object.restart())
    await changeNode('ada', object => object.rollBack(1, 'transform'))
    expect(await bookedWithin(10_000)).toEqual(['5 dollars'])
    await changeNode('ada', upgradeAndRetire)
    await changeNode('ada', object => object.restart())
    expect(await bookedWithin(10_000)).toEqual(['500 cents'])
  })

  it.each([true, false])(
    'runs after the restore of the state before its conversion (anyVersion: %s)',
    async anyVersion => {
      const { changeNode, call, bookedWithin } = await start()
      await call(1, 'subscribe', { price: 5 }, anyVersion)
      await changeNode('ada', upgradeAndRestore)
      expect(await bookedWithin(10_000)).toEqual(['5 dollars'])
    }
  )

  it.each([
    ['before', 2, 500, '500 cents'],
    ['after', 1, 5, '5 dollars']
  ] as const)(
    'with `anyVersion` keeps the types of a twin that sets it %s the switch',
    async (when, version, price, expected) => {
      const { changeNode, call, bookedWithin } = await start(twin)
      await changeNode('ada', object => (when === 'before' ? object.introduce(2) : object.upgrade()))
      await call(version, 'subscribe', { price }, true)
      expect(await bookedWithin(10_000)).toEqual([expected])
    }
  )

  it('with `anyVersion` waits for its own contract if a rollback cannot convert it', async () => {
    const { changeNode, call, bookedWithin } = await start()
    await changeNode('ada', object => object.upgrade())
    await call(2, 'subscribe', { price: 500, note: '!' }, true)
    await changeNode('ada', object => object.rollBack(1, 'transform'))
    expect(await bookedWithin(10_000)).toEqual([])
    await changeNode('ada', object => object.upgrade())
    expect(await bookedWithin(1000)).toEqual(['500 cents!'])
  })

  it.each([
    ['passes through the simulation object if its types change', revision(2, Dollars), '500 cents'],
    ['calls the new class if they stay', Dollars, '5 cents']
  ])('with `anyVersion` %s in a hand-written upgrade', async (_, Fee, expected) => {
    const forward = function (this: InstanceType<typeof past>, { price }: Fee) {
      return this.ctx.delegate['book']?.({ price: price * 100 })
    }
    const past = class {
      constructor(readonly ctx: SimulationContext<Contract>) {}
    }
    for (const name of Object.keys(v1.contract.methods)) Object.assign(past.prototype, { [name]: forward })
    const { changeNode, call, bookedWithin } = await start(
      defineUpgrade({ from: v1, to: defineTill('cents', Fee), past } as never)
    )
    await call(1, 'subscribe', { price: 5 }, true)
    await changeNode('ada', object => object.upgrade())
    expect(await bookedWithin(10_000)).toEqual([expected])
  })
})

describe('a queued call', () => {
  it('arrives after both peers have retired its contract', async () => {
    const { network, changeNode, call, bookedWithin } = await start()
    network.setConnected('ben', false)
    await call(1, 'send', { price: 5 })
    for (const name of ['ada', 'ben']) await changeNode(name, upgradeAndRetire)
    network.setConnected('ben', true)
    expect(await bookedWithin(60_000)).toEqual(['500 cents'])
  })

  it('does not block later calls after the restore of the state before its conversion', async () => {
    const { network, changeNode, call, bookedWithin } = await start()
    network.setConnected('ben', false)
    await call(1, 'send', { price: 5 })
    await changeNode('ada', upgradeAndRestore)
    await call(1, 'send', { price: 7 })
    network.setConnected('ben', true)
    expect(await bookedWithin(60_000)).toEqual(['5 dollars', '7 dollars'])
  })

  it('uses an older contract if the receiver lacks its own, and waits if it does not fit', async () => {
    const { changeNode, call, bookedWithin } = await start()
    await changeNode('ada', object => object.upgrade())
    for (const note of [undefined, '!', undefined]) await call(2, 'send', { price: 500, ...(note && { note }) })
    expect(await bookedWithin(60_000)).toEqual(['5 dollars'])
    await changeNode('ben', object => object.upgrade())
    expect(await bookedWithin(60_000)).toEqual(['500 cents!', '500 cents'])
  })

  it('uses a newer contract if the receiver has retired its own', async () => {
    const { changeNode, call, bookedWithin } = await start()
    await changeNode('ben', upgradeAndRetire)
    await changeNode('ada', object => object.introduce(2))
    await call(1, 'send', { price: 5 })
    expect(await bookedWithin(1000)).toEqual(['500 cents'])
  })
})

it('a call that waits for its response uses an older contract too, and gets a converted result', async () => {
  const { network, changeNode, call } = await start()
  await changeNode('ada', object => object.upgrade())
  const [result] = await Promise.all([call(2, 'ask'), network.run(5000)])
  expect(result).toEqual({ price: 200 })
})

it.each([
  ['its contract is retired', 1, 5, '500 cents'],
  ['its version is rolled back', 2, 500, '5 dollars']
] as const)('a dead letter can be retried after %s', async (_, version, price, expected) => {
  const { network, changeNode, call, bookedWithin } = await start()
  const changeBoth = async (work: (object: TestObject) => Promise<unknown>) => {
    for (const name of ['ada', 'ben']) await changeNode(name, work)
  }
  if (version === 2) await changeBoth(object => object.upgrade().then(() => object.commit()))
  isClosed = true
  await call(version, 'send', { price })
  await network.run(1000)
  isClosed = false
  await changeBoth(version === 1 ? upgradeAndRetire : object => object.rollBack(1, 'transform'))
  const ids = network.deadLetters('ada').map(each => each.id)
  await changeNode('ada', async ({ host }) => host.deadLetters()?.retry({ target: { ids } }))
  expect(await bookedWithin(1000)).toEqual([expected])
})

describe.each([
  ['removed', { removed: { note: '' } }],
  ['loses', { up: () => ({}), down: () => ({ note: '' }), loses: { note: 'the note' } }]
])('a loss that `%s` declares', (_, options) => {
  const Noted = z.object({ price: z.number(), note: z.string() })
  const [from, to] = [defineTill('old', Noted), defineTill('new', Dollars)]
  const changes = [change(Noted, Dollars, options as never)]
  const startNoted = () => start(defineUpgrade({ from, to, changes, stored: {} }), from)
  const fee = { price: 5, note: '!' }

  it.each([true, false])('applies to a timer, and ends with a rollback (anyVersion: %s)', async anyVersion => {
    const { changeNode, call, bookedWithin } = await startNoted()
    await call(1, 'subscribe', fee, anyVersion)
    await changeNode('ada', object => object.upgrade().then(() => object.host.swept()))
    expect(await bookedWithin(10_000)).toEqual(['5 new'])
    await changeNode('ada', object => object.rollBack(1, 'transform'))
    expect(await bookedWithin(10_000)).toEqual(['5 old!'])
    await changeNode('ada', upgradeAndRetire)
    expect(await bookedWithin(10_000)).toEqual(['5 new'])
  })

  it.each([
    ['both peers', ['ada', 'ben']],
    ['the receiver', ['ben']]
  ])('applies to a queued call after %s retired its contract', async (_who, names) => {
    const { network, changeNode, call, bookedWithin } = await startNoted()
    network.setConnected('ben', false)
    await changeNode('ada', object => object.introduce(2))
    await call(1, 'send', fee)
    for (const name of names) await changeNode(name, upgradeAndRetire)
    network.setConnected('ben', true)
    expect(await bookedWithin(60_000)).toEqual(['5 new'])
  })

  it.each([
    ['send', upgradeAndRetire],
    ['defer', (object: TestObject) => object.upgrade().then(() => object.host.swept())]
  ])('applies to a dead letter of %s', async (method, upgrade) => {
    const { network, changeNode, call, bookedWithin } = await startNoted()
    isClosed = true
    await call(1, method, fee)
    await network.run(1000)
    isClosed = false
    for (const name of ['ada', 'ben']) await changeNode(name, upgrade)
    const ids = network.deadLetters('ada').map(each => each.id)
    await changeNode('ada', async ({ host }) => host.deadLetters()?.retry({ target: { ids } }))
    expect(await bookedWithin(1000)).toEqual(['5 new'])
  })

  it('does not apply to a caller that waits for the response', async () => {
    const { network, changeNode } = await startNoted()
    await changeNode('ada', object => object.upgrade())
    await expect(network.at('ada', 1, from.contract)['book']!(fee)).rejects.toMatchObject({ code: 'Disallowed' })
  })
})
