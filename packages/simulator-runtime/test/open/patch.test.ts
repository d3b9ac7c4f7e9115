import { AsyncLocalStorage } from 'node:async_hooks'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { HostPlan } from '@instar/formats'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { z } from 'zod'
import {
  command,
  defineClass,
  defineContract,
  defineUpgrade,
  type ObjectContext,
  type ReadEntry,
  type SimulationContext
} from '../../src/index.js'
import { loadHostPlanCode } from '../../src/code/load-code.js'
import { createTestObject, type TestObject } from '../../src/testing/index.js'

let directory: string
let object: TestObject | undefined
beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'instar-patch-'))
})
afterEach(async () => {
  await object?.close()
  object = undefined
  await rm(directory, { recursive: true })
})

const tally = defineContract('Tally', { add: command(z.tuple([z.int()]), z.int()) })
class Tally {
  constructor(protected readonly ctx: ObjectContext) {}
  async add(amount: number): Promise<number> {
    const sum = ((await this.ctx.state.get<string, number>('sum')) ?? 0) + this.worth(amount)
    await this.ctx.state.put('sum', sum)
    return sum
  }
  protected worth(amount: number): number {
    return amount
  }
}
class Doubling extends Tally {
  protected override worth(amount: number): number {
    return 2 * amount
  }
}
const one = defineClass(tally, Tally)
const patch = defineClass(tally, Doubling)

it('a patch uses the state unchanged and answers the calls of both versions', async () => {
  object = await createTestObject({ versions: [one, patch], directory })
  expect([await object.at(1, tally).add(1), await object.at(2, tally).add(1)]).toEqual([1, 2])
  await object.upgrade()
  expect([await object.at(1, tally).add(1), await object.at(2, tally).add(1)]).toEqual([4, 6])
  await object.crash()
  expect(await object.at(2, tally).add(1)).toBe(8)
})

describe('rolling back from a patch', () => {
  it('keeps every change and every answer of the trial, also after a crash (R22)', async () => {
    object = await createTestObject({ versions: [one, patch], directory })
    const session = await object.openSession()
    const add = (seq: number): Promise<unknown> => object!.call(1, 'add', [1], { session, seq, isRepeat: true })
    expect(await add(1)).toBe(1)
    await object.upgrade()
    expect(await add(2)).toBe(3)
    const { spaces } = await object.rollBack(1)
    expect([await add(2), await add(3)]).toEqual([3, 4])
    await object.crash()
    expect([await add(2), await add(4)]).toEqual([3, 5])
    // Neither the rollback nor the second upgrade copies the state.
    expect((await object.upgrade()).spaces).toEqual(spaces)
    expect(await add(5)).toBe(7)
  })

  it('undoes all patches of one switch', async () => {
    object = await createTestObject({ versions: [one, patch, patch], directory })
    await object.upgrade(3)
    expect(await object.at(1, tally).add(1)).toBe(2)
    expect(await object.rollBack(1)).toMatchObject({ current: 1, revision: 1 })
    expect(await object.at(3, tally).add(1)).toBe(3)
  })

  it('is reported as unsafe as soon as the old class cannot read an entry of the new one', async () => {
    class Labelling extends Tally {
      override async add(amount: number): Promise<number> {
        const sum = await super.add(amount)
        if (sum > 2) await this.ctx.state.sublevel('labels').put('last', `sum ${sum}`)
        return sum
      }
    }
    const readEntry: ReadEntry = ({ key, value }) => {
      if (typeof value !== 'number') throw new TypeError(`${key} is no number`)
    }
    const reports: string[] = []
    const overrides = { onUnreadable: (cause: string) => void reports.push(cause) }
    const versions = [defineClass(tally, Tally, { readEntry }), defineClass(tally, Labelling)] as const
    object = await createTestObject({ versions, directory, overrides })
    await object.upgrade()
    await object.at(1, tally).add(2)
    await object.at(1, tally).add(2)
    await expect
      .poll(() => reports)
      .toEqual(['version 2 has written the entry "labels/last", which version 1 cannot read: last is no number'])
    await object.commit()
    await object.at(1, tally).add(2)
    expect(reports).toHaveLength(1)
  })

  it('checks each entry as a part of the call that wrote it, so that a stall is not blamed on another caller', async () => {
    class Noting extends Tally {
      override async add(amount: number): Promise<number> {
        await this.ctx.state.put(`${amount}`, amount)
        return amount
      }
    }
    const caller = new AsyncLocalStorage<string>()
    const reads: string[] = []
    const readEntry: ReadEntry = ({ key }) => void reads.push(`${key} for ${caller.getStore() ?? 'no caller'}`)
    const versions = [defineClass(tally, Tally, { readEntry }), defineClass(tally, Noting)] as const
    object = await createTestObject({ versions, directory })
    await object.upgrade()
    const stub = object.at(1, tally)
    await Promise.all([caller.run('honest', () => stub.add(1)), caller.run('hostile', () => stub.add(2))])
    await expect.poll(() => reads.length, { timeout: 20_000 }).toBe(2)
    expect(reads).toEqual(['1 for honest', '2 for hostile'])
  })

  it('starts a new process, so that the faulty code stops running', async () => {
    object = await createTestObject({ versions: [one, patch], directory })
    await object.upgrade()
    const { host } = object
    await object.rollBack(1)
    expect(object.host).not.toBe(host)
  })
})

it('an object that is behind applies a patch and a later upgrade in one switch', async () => {
  class Past {
    constructor(private readonly ctx: SimulationContext<typeof tally>) {}
    async add(amount: number): Promise<number> {
      return this.ctx.delegate.add(amount)
    }
  }
  const next = defineUpgrade({
    from: tally,
    to: defineClass(defineContract('Tally', { ...tally.methods }), Tally),
    past: Past,
    transform: async ({ oldState, newState }) => newState.put('sum', (await oldState.get<string, number>('sum')) ?? -1)
  })
  object = await createTestObject({ versions: [one, patch, patch, next], directory })
  await object.at(1, tally).add(1)
  await object.upgrade(4)
  expect([await object.at(4, tally).add(1), await object.at(2, tally).add(1)]).toEqual([2, 3])
})

it('a class alone is refused as an upgrade with a transform', async () => {
  const ref = { bundle: 'b'.repeat(64), entry: 'patch.mjs' }
  const chainId = '0'.repeat(16)
  const plan: HostPlan = {
    format: 1,
    plan: 1,
    className: 'Tally',
    object: { ...ref, version: 2, chainId, revision: 1 },
    past: [],
    future: [],
    steps: [{ ...ref, from: 1, to: 2, chainId, transform: 'whole', fromRevision: 1, toRevision: 1 }],
    rollBack: undefined,
    durability: 'os',
    limits: { loadMs: 1, drainMs: 1, transformMs: 1, heapMiB: 1 }
  }
  await expect(loadHostPlanCode(plan, async () => patch)).rejects.toMatchObject({
    code: 'BundleLoadFailed',
    message: expect.stringContaining('it defines a class, but an upgrade is needed') as string
  })
})
