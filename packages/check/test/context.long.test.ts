import { randomBytes } from 'node:crypto'
import { command, defineClass, defineContract, Failed, query, type ObjectContext } from '@instar/simulator-runtime'
import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { assertPassed, describeReport } from '../src/index.js'
import { checkWithFixedSeed } from './fixed-seed.js'

const board = defineContract('Board', {
  put: command(z.tuple([z.string()]), z.void()),
  share: command(z.tuple([z.string()]), z.void()),
  own: query(z.tuple([]), z.string()),
  all: query(z.tuple([]), z.array(z.string()))
})

class Board {
  constructor(readonly ctx: ObjectContext) {}
  put(text: string): Promise<void> {
    return this.ctx.state.put('text', text)
  }
  share(text: string): void {
    for (const id of this.others()) this.ctx.after(id, board).put(text)
  }
  async own(): Promise<string> {
    return (await this.ctx.state.get<string, string>('text')) ?? ''
  }
  async all(): Promise<string[]> {
    return [await this.own(), ...(await Promise.all(this.others().map(id => this.ctx.peer(id, board).own())))]
  }
  others(): string[] {
    return this.ctx.members(board).flatMap(({ id }) => (id === this.ctx.id ? [] : [id]))
  }
}

const check = (old: typeof Board, patch: typeof Board, histories = 13) =>
  checkWithFixedSeed({ versions: [defineClass(board, old), defineClass(board, patch)], budget: { histories } })

describe('a check without a network', () => {
  it('passes code that queues more calls for the second member than an outbox holds', async () => {
    class Flooding extends Board {
      override share(text: string): void {
        for (let i = 0; i < 400; i++) super.share(text)
      }
    }
    assertPassed(await check(Board, Flooding, 1))
  })

  it('finds a command that waits for the second member', async () => {
    class Waiting extends Board {
      override async put(text: string): Promise<void> {
        for (const id of this.others()) await this.ctx.peer(id, board).put(text)
        return super.put(text)
      }
    }
    expect((await check(Board, Waiting)).failure?.actual).toContain('ctx.after')
  })

  it('calls a command that only other members may call', async () => {
    class Guarded extends Board {
      override put(text: string): Promise<void> {
        if (!this.others().includes(this.ctx.caller)) throw new Failed('only for members')
        return super.put(text)
      }
    }
    const report = await check(Guarded, Guarded, 2)
    assertPassed(report)
    expect(report.gaps.map(gap => gap.subject)).not.toContain('v1.put')
  })

  it('finds a wrong answer of a query that asks all members, and does not blame randomness', async () => {
    class Forgetful extends Board {
      override async all(): Promise<string[]> {
        return (await super.all()).slice(1)
      }
    }
    const { failure } = await check(Board, Forgetful)
    expect(failure?.text).toContain('all() does not get the result')
    expect(failure?.transcript).not.toContain('ctx.random')
  })

  it.each([
    ['Math.random', () => String(Math.random() < 0.5)],
    ['node:crypto', () => randomBytes(8).toString('hex')],
    ['the global crypto', () => crypto.randomUUID()]
  ])('points from %s to the random functions of ctx', async (_, draw) => {
    class Drawing extends Board {
      override put(): Promise<void> {
        return super.put(draw())
      }
    }
    const report = await check(Drawing, Drawing)
    expect(report.passed).toBe(false)
    expect(describeReport(report)).toContain('ctx.random(), ctx.randomBytes() or ctx.randomUUID()')
  })
})
