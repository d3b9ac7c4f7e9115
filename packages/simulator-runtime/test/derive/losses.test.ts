import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, expect, it, onTestFinished } from 'vitest'
import { z } from 'zod'
import {
  change,
  command,
  defineClass,
  defineContract,
  defineUpgrade,
  query,
  type ObjectContext
} from '../../src/index.js'
import { createTestObject } from '../../src/testing/index.js'

class Quests {
  constructor(readonly ctx: ObjectContext) {}
  put(id: string, quest: object) {
    return this.ctx.state.sublevel('quests').put(id, quest)
  }
  list() {
    return this.ctx.state.sublevel('quests').values().all() as Promise<never>
  }
}

const createVersion = (Quest: z.ZodType) =>
  defineClass(
    defineContract('Quests', {
      put: command(z.tuple([z.string(), Quest]), z.void()),
      list: query(z.tuple([]), z.array(Quest))
    }),
    Quests as never
  )

const Old = z.object({ createdAt: z.int(), updatedAt: z.int().nullish() })
const New = z.object({ createdAt: z.int(), updatedAt: z.int() })
const [from, to] = [createVersion(Old), createVersion(New)]
const fill = change(Old, New, {
  up: ({ createdAt, updatedAt }) => ({ updatedAt: updatedAt ?? createdAt }),
  down: ({ updatedAt }) => ({ updatedAt })
})
const backfill = { from, to, changes: [fill], stored: { quests: Old } }

describe('filling in a value', () => {
  it.each([undefined, null])('is no loss for stored entries and old callers, if the value was %s', async updatedAt => {
    const directory = await mkdtemp(join(tmpdir(), 'instar-losses-'))
    const object = await createTestObject({ versions: [from, defineUpgrade(backfill)], directory })
    onTestFinished(() => object.close().then(() => rm(directory, { recursive: true })))
    await object.call(1, 'put', ['a', { createdAt: 1, updatedAt }])
    await object.upgrade()
    await object.call(1, 'put', ['b', { createdAt: 2, updatedAt }])
    expect(await object.call(1, 'list', [])).toEqual([1, 2].map(time => ({ createdAt: time, updatedAt: time })))
  })

  it('is not announced as a loss of the upgrade', () => {
    expect(defineUpgrade(backfill).reverse?.loses).not.toContain('lost in the upgrade')
  })
})

describe('the option `loses` of an upgrade', () => {
  it.each(['old quests', ['list'], { list: true }, { list: ' ' }])('refuses %j', loses => {
    expect(() => defineUpgrade({ ...backfill, loses: loses as never })).toThrow('write loses: { <method>:')
  })
})
