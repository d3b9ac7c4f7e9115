import { defineNetwork, describeReport, type CheckUpgradeInit, type NetworkInit } from '../src/index.js'
import { command, defineClass, defineContract, query, type ObjectContext } from '@instar/simulator-runtime'
import { describe, expect, it } from 'vitest'
import * as z from 'zod'
import { checkWithFixedSeed } from './fixed-seed.js'

const bank = defineContract('Bank', {
  pay: command(z.tuple([z.enum(['ada', 'ben']), z.int().min(1).max(100)]), z.void()),
  receive: command(z.tuple([z.int().min(-100).max(100)]), z.void()),
  balance: query(z.tuple([]), z.int()),
  balanceOf: query(z.tuple([z.string()]), z.int())
})

class Bank {
  constructor(protected readonly ctx: ObjectContext) {}

  pay(to: string, amount: number): Promise<void> {
    this.ctx.after(to, bank).receive(amount)
    return this.receive(-amount)
  }

  async receive(amount: number): Promise<void> {
    await this.ctx.state.put('balance', (await this.balance()) + amount)
  }

  async balance(): Promise<number> {
    return (await this.ctx.state.get<string, number>('balance')) ?? 0
  }

  balanceOf(peer: string): Promise<number> {
    return this.ctx.peer(peer, bank).balance()
  }
}

const banks: NetworkInit = {
  nodes: ['ada', 'ben'],
  without: ['remove'],
  actions: {
    pay: ({ at, pick }) => at(bank, 'ada').pay('ben', pick([1, 2])),
    ask: ({ at }) => at(bank).balanceOf('ben')
  },
  answers: ({ method, result = 0 }) => method !== 'balanceOf' || Number(result) >= 0 || 'ben is in debt',
  atRest: async nodes => {
    const balances = await Promise.all(nodes.map(node => node.at(bank).balance()))
    return balances.reduce((sum, each) => sum + each) === 0 || 'the balances do not add up'
  }
}

function check(patch: typeof Bank, network: NetworkInit | undefined, more: Partial<CheckUpgradeInit> = {}) {
  return checkWithFixedSeed({
    versions: [defineClass(bank, Bank), defineClass(bank, patch)],
    specifications: [network && defineNetwork(network)],
    budget: { histories: 4 },
    ...more
  })
}

describe('the check', () => {
  it('accepts a query that asks another peer, and says that it needs a network', async () => {
    const report = await check(Bank, undefined)
    expect(report.passed, describeReport(report)).toBe(true)
    expect(report.gaps).toEqual([{ kind: 'flow', subject: 'v1.balanceOf' }])
  })

  it('passes a correct network, and names an action that never ran', async () => {
    const report = await check(Bank, {
      ...banks,
      actions: { ...banks.actions, typo: ({ at }) => at(bank, 'eda').balance() }
    })
    expect(report.passed, describeReport(report)).toBe(true)
    expect(report.gaps).toEqual([{ kind: 'neverFinished', subject: 'the action typo' }])
  })

  it('shrinks a wrong state at rest to a short story, which its path repeats', async () => {
    class PaysTwice extends Bank {
      override pay(to: string, amount: number): Promise<void> {
        this.ctx.after(to, bank).receive(amount)
        return super.pay(to, amount)
      }
    }
    const { failure } = await check(PaysTwice, banks)
    expect(failure?.transcript).toMatchInlineSnapshot(`
      "  0.000   ada, ben run version 2
        0.050   max calls ada: v2.pay("ben", 1) = nothing, after 0 ms
        0.054     ada calls ben: v1.receive(1) = nothing
        0.065     ada calls ben: v1.receive(1) = nothing
       16.050 → the network is at rest
      rest: the balances do not add up"
    `)
    expect((await check(PaysTwice, banks, { path: failure?.path ?? '' })).failure).toEqual(failure)
  })

  it('finds a query that asks the wrong peer', async () => {
    class AsksItself extends Bank {
      override balanceOf(): Promise<number> {
        return super.balanceOf(this.ctx.id)
      }
    }
    expect((await check(AsksItself, banks, { budget: { histories: 16 } })).failure).toMatchObject({
      kind: 'answer',
      text: 'ben is in debt'
    })
  })

  it('blames the specification if a property throws', async () => {
    const { failure } = await check(Bank, { ...banks, atRest: () => Promise.reject(new Error('oops')) })
    expect(failure).toMatchObject({ kind: 'specification', text: 'atRest threw: oops' })
  })

  it('refuses the path of a network without its specification', async () => {
    await expect(check(Bank, undefined, { path: 'n1' })).rejects.toThrow('Add the specification')
  })
})
