import { randomUUID } from 'node:crypto'
import {
  change,
  collection,
  command,
  defineClass,
  defineContract,
  defineUpgrade,
  Disallowed,
  query,
  type Initialize,
  type MappedEntry,
  type ObjectContext,
  type StateView
} from '@instar/simulator-runtime'
import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import type { ReleaseTerms } from '../../src/release/release-checker.js'
import type { WrittenHistory } from '../replay/written-history.js'
import { notes } from './releases.js'
import { judgeRelease, replayRelease, type Loadable } from './verdict.js'

const methods = {
  sell: command(z.tuple([z.enum(['a', 'b']), z.enum(['ada', 'ben'])]), z.void()),
  sold: query(z.tuple([]), z.int()),
  gross: query(z.tuple([]), z.int())
}
const contract = defineContract('Shop', methods)
const extended = defineContract('Shop', { ...methods, extra: query(z.tuple([]), z.array(z.string())) })

class Shop {
  constructor(readonly ctx: ObjectContext) {}
  async sell(item: string, buyer: string) {
    await this.ctx.state.sublevel('sales').put(item, buyer)
  }
  async sold() {
    const before = (await this.ctx.state.get<string, number>('soldBefore')) ?? 0
    return before + (await this.ctx.state.sublevel('sales').keys().all()).length
  }
  async gross() {
    const fees = await this.ctx.state.sublevel<string, number>('fees').values().all()
    return fees.reduce((sum, each) => sum + each, 100)
  }
  extra() {
    return this.ctx.state.sublevel<string, string>('extra').keys().all()
  }
}

const postage: Initialize = state => state.sublevel('fees').put('postage', 5)
const withPostage =
  (more: (state: StateView) => Promise<void>): Initialize =>
  async (state, collections) => {
    await postage(state, collections)
    await more(state)
  }
const customs = withPostage(state => state.sublevel('fees').put('customs', 20))
const shop = (initialize: Initialize | false = postage, served = contract) => defineClass(served, Shop, { initialize })

/** The migration that the refusal offers. */
function copy(entry: MappedEntry, { newState }: { newState: StateView }) {
  const raw = { keyEncoding: 'buffer', valueEncoding: 'buffer' } as const
  const { key, value } = entry.decode(raw)
  return entry.sublevel.reduce((level, name) => level.sublevel(name), newState).put(key, value, raw)
}
const asMigration = { compatible: true, rollsBackData: false }
const derive = (to: ReturnType<typeof shop>, more = {}) =>
  defineUpgrade({ from: contract, to, changes: [], unchanged: ['fees', 'sales'], ...more })

/** Stands for a module that takes a random value when it loads. */
function withRandomValues() {
  const id = randomUUID()
  return shop(
    withPostage(async state => {
      await state.put('created', { id, at: Date.now(), isLucky: Math.random() < 0.5 })
      await state.sublevel('keys').put(randomUUID(), 'key')
    })
  )
}

type Case = readonly [name: string, running: Loadable, released: Loadable, terms?: Partial<ReleaseTerms>]

const findHarms = async ([, running, released, terms]: Case, histories = 0) => {
  const { harms = [] } = await judgeRelease(running, released, terms, [], { histories })
  return harms
}

describe('a new `initialize`', () => {
  const whole = defineUpgrade({
    from: contract,
    to: shop(customs),
    transform: ({ newState }) => postage(newState, {})
  })

  it.for<Case>([
    ['a patch', shop(), shop(customs)],
    ['an extension', shop(), shop(customs, extended)],
    ['a derived upgrade', shop(), derive(shop(customs))],
    ['a migration in one piece', shop(), whole, asMigration]
  ])('is a harm in %s', async each => {
    const [harm, ...others] = await findHarms(each)
    expect([harm, others]).toMatchObject([{ kind: 'initialize', subject: 'fees' }, []])
    expect(harm?.remedy.join()).toContain('gross() returns 125 at a new peer, and 105 at an upgraded one')
  })

  it.for<readonly [string, Initialize, string | undefined]>([
    ['changes a value', state => state.sublevel('fees').put('postage', 7), 'fees'],
    ['drops an entry that the class reads', () => undefined, 'fees'],
    ['adds an entry that no sample call reads', withPostage(state => state.put('secret', randomUUID())), 'secret'],
    ['throws', () => Promise.reject(new Error('no fees')), undefined]
  ])('is a harm if it %s', async ([name, initialize, subject]) => {
    const harms = await findHarms([name, shop(), shop(initialize)])
    expect(harms.map(each => [each.kind, each.subject])).toEqual([['initialize', subject]])
  })

  const Item = z.object({ title: z.string() })
  const Named = z.object({ name: z.string() })
  const seeded = (item: z.ZodType, value: object, more?: object) =>
    defineClass(contract, Shop, {
      collections: { items: collection(z.int(), item, { indexes: { first: Object.keys(value) } }) },
      async initialize(_, { items }) {
        await items.put(1, value)
        if (more) await items.put(2, more)
      }
    })
  const titled = seeded(Item, { title: 'a' })
  const renamed = defineUpgrade({
    from: titled,
    to: seeded(Named, { name: 'a' }),
    changes: [change(Item, Named, { renamed: { title: 'name' } })],
    unchanged: ['sales']
  })

  it.for<Case>([
    ['it is unchanged', shop(), shop()],
    ['it is turned off', shop(), shop(false)],
    ['only times and random values differ', withRandomValues, withRandomValues],
    ['a derived upgrade converts the old initial data to the new one', titled, renamed, { compatible: true }],
    ['the upgrade drops the data on purpose', shop(), derive(shop(), { unchanged: ['sales'], drops: ['fees'] })],
    ['it no longer writes an unused entry', shop(withPostage(state => state.put('unused', 1))), shop()],
    [
      'the offered migration runs it',
      shop(),
      defineUpgrade({ from: contract, to: shop(customs), transform: { entries: copy } }),
      asMigration
    ],
    [
      'the offered migration copies a collection',
      titled,
      defineUpgrade({ from: contract, to: seeded(Item, { title: 'a' }, { title: 'b' }), transform: { entries: copy } }),
      asMigration
    ]
  ])('is no harm if %s', async ([, running, released, terms]) => {
    const { harms, fault } = await judgeRelease(running, released, terms, [], { histories: 1 })
    expect([harms, fault]).toEqual([undefined, undefined])
  })

  it('is only mentioned if the class reads an absent entry as its initial value', async () => {
    const released = shop(withPostage(state => state.put('soldBefore', 0)))
    const { harms, handled } = await judgeRelease(shop(), released, {}, [], { histories: 0 })
    expect([harms, handled]).toEqual([undefined, ['soldBefore']])
  })
})

describe('a new query on data that only the new class writes', () => {
  const writing = (toKey: (ctx: ObjectContext, item: string, buyer: string) => string) =>
    defineClass(
      extended,
      class extends Shop {
        override async sell(item: string, buyer: string) {
          const { state } = this.ctx
          await state.sublevel('extra').del(`${await state.sublevel<string, string>('sales').get(item)}/${item}`)
          await state.sublevel('extra').put(toKey(this.ctx, item, buyer), '')
          await super.sell(item, buyer)
        }
      }
    )
  const judge = (released: Loadable, skipsDatabase = false) =>
    judgeRelease(shop(false), released, {}, [], { histories: 1, skipsDatabase })

  it.for([false, true])('is a harm if that data is an index (after a longer check: %s)', async isRecorded => {
    const { harms } = await judge(
      writing((_, item, buyer) => `${buyer}/${item}`),
      isRecorded
    )
    expect(harms).toMatchObject([{ kind: 'index', subject: 'extra' }])
  })

  it('is only mentioned if that data is a log, which no upgrade could fill', async () => {
    const { harms, logs } = await judge(writing((ctx, item) => `${ctx.now()}/${item}`))
    expect([harms, logs]).toEqual([undefined, ['extra']])
  })
})

describe('a violation that is neither a loss nor a crash', () => {
  const refusing = () =>
    notes({
      write() {
        throw new Disallowed('closed')
      }
    })
  const history: WrittenHistory = { steps: ['upgrade', ['v1.put', 'a', { text: '' }]], probes: [['v1.get', 'a']] }

  it('is reported with its steps and its remedy', async () => {
    expect((await replayRelease(history, notes(), refusing())).violations).toMatchObject([
      { kind: 'disallow', remedy: expect.stringContaining('Failed'), steps: ['upgrade to 2', expect.any(String)] }
    ])
  })

  it('does not count if the running version has it too', async () => {
    expect((await replayRelease(history, refusing(), refusing())).violations).toBeUndefined()
  })
})

describe('after a rollback, a caller of an extension', () => {
  const extend = (base: ReturnType<typeof notes>) => ({
    ...base,
    contract: defineContract('Notes', { ...base.contract.methods, rebuild: base.contract.methods.build }),
    implementation: class extends base.implementation {
      rebuild() {
        return ''
      }
    }
  })
  const history: WrittenHistory = {
    steps: ['introduce', 'upgrade', ['v1.put', 'a', { text: 'new', tag: 'x' }]],
    probes: [['v2.get', 'a'], ['v2.build']]
  }

  it('gets the old constant again, which is no lost data', async () => {
    const { fault, change } = await replayRelease(history, notes(), extend(notes({ build: 'second' })))
    expect([fault, change]).toEqual([undefined, 'build() returns "second" instead of "first"'])
  })

  it('still shows the data that the old class cannot read', async () => {
    const released = notes({
      build: 'second',
      write: ({ text, tag }) => ({ text, label: tag }),
      read: ({ text, tag, label = tag }) => ({ text, tag: label })
    })
    expect((await replayRelease(history, notes(), extend(released) as never)).fault?.text).toMatch(/^after a rollback/)
  })
})
