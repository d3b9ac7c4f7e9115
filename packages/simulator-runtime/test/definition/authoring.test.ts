import { describe, expect, expectTypeOf, it } from 'vitest'
import { z } from 'zod'
import {
  command,
  defineClass,
  defineContract,
  defineUpgrade,
  flow,
  query,
  type DelegateOf,
  type ObjectContext,
  type ObjectOf,
  type SimulationContext,
  type StubOf
} from '../../src/index.js'

const old = defineContract('Counter', {
  add: command(z.tuple([z.int()]), z.void()),
  total: query(z.tuple([]), z.int())
})
const next = defineContract('Counter', {
  add: command(z.tuple([z.int(), z.string()]), z.void()),
  total: query(z.tuple([z.string()]), z.int())
})

class Next implements ObjectOf<typeof next> {
  constructor(readonly ctx: ObjectContext) {}
  add(_amount: number, _name: string): void {}
  total(_name: string): number {
    return 0
  }
}
class Future implements ObjectOf<typeof next> {
  constructor(readonly ctx: SimulationContext<typeof old>) {}
  add(amount: number): Promise<void> {
    return this.ctx.delegate.add(amount)
  }
  total(): Promise<number> {
    return this.ctx.delegate.total()
  }
}
class Past implements ObjectOf<typeof old> {
  constructor(readonly ctx: SimulationContext<typeof next>) {}
  add(amount: number): Promise<void> {
    return this.ctx.delegate.add(amount, 'all')
  }
  total(): Promise<number> {
    return this.ctx.delegate.total('all')
  }
}
class Half {
  constructor(readonly ctx: SimulationContext<typeof next>) {}
  add(amount: number): Promise<void> {
    return this.ctx.delegate.add(amount, 'all')
  }
}

const to = defineClass(next, Next)

// The compiler checks these types (`npm run check`). The tests only make sure that this code is compiled.
describe('the types of the authoring functions', () => {
  it('accept a complete upgrade', () => {
    const upgrade = defineUpgrade({ from: old, to, future: Future, past: Past })
    expect(upgrade.past?.disallow).toEqual({})
    expectTypeOf(upgrade.from).toEqualTypeOf(old)
  })

  it('accept a missing method only if it is disallowed', () => {
    const upgrade = defineUpgrade({ from: old, to, past: { implementation: Half, disallow: { total: 'not known' } } })
    expect(upgrade.past?.disallow).toEqual({ total: 'not known' })
    // @ts-expect-error -- a past simulation object must implement the whole old contract (R6)
    defineUpgrade({ from: old, to, past: Half })
    // @ts-expect-error -- this is also true if the class is given with its options
    defineUpgrade({ from: old, to, past: { implementation: Half } })
    // @ts-expect-error -- `add` is disallowed, but `total` is missing
    defineUpgrade({ from: old, to, past: { implementation: Half, disallow: { add: 'no' } } })
  })

  it('refuse methods, results and arguments that do not match the contract', () => {
    // @ts-expect-error -- there is no such method
    defineUpgrade({ from: old, to, past: { implementation: Past, disallow: { totals: 'no' } } })
    // @ts-expect-error -- `Past` serves the old version, and not the new one
    defineUpgrade({ from: old, to, future: Past })
    // @ts-expect-error -- the class returns a text, but the contract requires a number
    defineClass(old, class { add() {} total() { return 'text' } }) // oxfmt-ignore
    // @ts-expect-error -- the arguments must be an array
    query(z.string(), z.void())
  })

  it('know the arguments and results of delegates and stubs', () => {
    const check = (delegate: DelegateOf<typeof old>, stub: StubOf<typeof next>): void => {
      expectTypeOf(delegate.add).parameters.toEqualTypeOf<[number]>()
      expectTypeOf(delegate.total()).resolves.toEqualTypeOf<number>()
      expectTypeOf(stub.total).parameters.toEqualTypeOf<[string]>()
      // @ts-expect-error -- wrong argument
      void delegate.add('1')
      // @ts-expect-error -- no such method
      delegate.remove satisfies never
    }
    expect(check).toBeTypeOf('function')
  })

  it('allow a query to call queries of another peer, but no commands', () => {
    const check = (ctx: ObjectContext): void => {
      expectTypeOf(ctx.peer('id', old).total()).resolves.toEqualTypeOf<number>()
      // @ts-expect-error -- a query cannot call commands of another peer
      ctx.peer('id', old).add satisfies never
    }
    expect(check).toBeTypeOf('function')
  })
})

describe('the parts of a contract that a method can call', () => {
  const shop = defineContract('Shop', {
    ...old.methods,
    restock: flow(z.tuple([z.string()]), z.void())
  })

  it('are commands in `after`, everything in a flow of another peer, and commands and queries of its own object', () => {
    const use = (ctx: ObjectContext): void => {
      // `ctx.after` offers no queries, because it discards answers and a query has no other effect.
      expectTypeOf(ctx.after('other', shop)).toEqualTypeOf<{ readonly add: (amount: number) => void }>()
      expectTypeOf(ctx.peer('other', shop).restock).toEqualTypeOf<(name: string) => Promise<void>>()
      expectTypeOf(ctx.self(shop).add).toEqualTypeOf<(amount: number) => Promise<void>>()
      expectTypeOf(ctx.self(shop)).not.toHaveProperty('restock')
      // @ts-expect-error -- `add` takes a number
      ctx.after('other', shop).add('one')
    }
    expect(use).toBeTypeOf('function')
  })
})
