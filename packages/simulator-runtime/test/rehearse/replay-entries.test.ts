// An upgrade without a transform passes the stored entries, or a sample of them, to the new `readEntry`.

import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, expect, it, onTestFinished } from 'vitest'
import { z } from 'zod'
import { defineClass, defineContract, defineUpgrade, query, type ReadEntry } from '../../src/index.js'
import { createTestObject, type TestObject } from '../../src/testing/index.js'

const ping = query(z.tuple([]), z.boolean())
const store = defineContract('Store', { ping })
const extended = defineContract('Extended', { ping, pong: ping })
class Store {
  ping(): boolean {
    return true
  }
  pong(): boolean {
    return true
  }
}

const unlimited = { entriesMax: Infinity, bytesMax: Infinity }
const numbered = (prefix: string, length: number): string[] => Array.from({ length }, (_, i) => `${prefix}${i}`)
const refusing =
  (pattern: RegExp): ReadEntry =>
  ({ key }) => {
    if (pattern.test(key)) throw new Error(`${key} is unreadable`)
  }
const patch = (readEntry: ReadEntry) => defineClass(store, Store, { readEntry })
const extension = (readEntry: ReadEntry) =>
  defineUpgrade({
    from: store,
    to: defineClass(extended, Store, { readEntry }),
    past: { model: 'direct', implementation: Store },
    future: { model: 'direct', implementation: Store }
  })

async function start(
  keys: readonly string[],
  next: ReturnType<typeof patch | typeof extension>,
  readEntry?: ReadEntry
): Promise<TestObject> {
  const directory = await mkdtemp(join(tmpdir(), 'instar-replay-'))
  const first = defineClass(store, Store, {
    initialize: state => state.batch(keys.map(key => ({ type: 'put', key, value: 1 }))),
    ...(readEntry && { readEntry })
  })
  const object = await createTestObject({ versions: [first, next], directory })
  onTestFinished(async () => {
    await object.close()
    await rm(directory, { recursive: true })
  })
  return object
}

describe('a replay of stored entries', () => {
  it.each([
    ['a patch', patch],
    ['an extended contract', extension]
  ])('counts the entries that only the new class refuses, for %s', async (_, define) => {
    const object = await start(['a', 'b', 'c', 'd'], define(refusing(/[abc]/)), refusing(/a/))
    const rehearsal = await object.rehearse(2)
    const replayed = { readCount: 4, refused: { count: 2, keys: ['"b"', '"c"'], error: 'b is unreadable' } }
    expect(await rehearsal.replay(unlimited)).toEqual({ ...replayed, stateVersion: 1 })
    expect(await rehearsal.run()).toMatchObject({ replayed })
  })

  it('assumes that a running class without readEntry reads every entry', async () => {
    const rehearsal = await (await start(['a'], patch(refusing(/a/)))).rehearse(2)
    expect((await rehearsal.replay(unlimited)).refused?.count).toBe(1)
  })

  it('reports its progress, so that slow code gets more time', async () => {
    const keys = Array.from({ length: 70 }, (_, i) => `key${i}`)
    const [rehearsal, reports] = [await (await start(keys, patch(refusing(/x/)))).rehearse(2), []]
    await rehearsal.replay(unlimited, entries => reports.push(entries))
    expect(reports).toEqual([32, 64])
  })
})

describe('a sample of the state', () => {
  it('has each entry of a small state exactly once', async () => {
    const nested = Array.from({ length: 60 }, (_, i) => `a${'\0'.repeat(i)}`)
    const keys = [...nested, ...numbered('', 300), ...numbered('ÿ', 17)]
    const read: string[] = []
    const object = await start(
      keys,
      patch(({ key }) => void read.push(key))
    )
    expect(await (await object.rehearse(2)).replay(unlimited)).toMatchObject({ readCount: keys.length })
    expect(read.toSorted()).toEqual(keys.toSorted())
  })

  it('has a single entry that lies between large collections', async () => {
    const keys = [...numbered('session:', 3000), 'settings', ...numbered('share:', 3000)]
    const object = await start(keys, patch(refusing(/settings/)))
    const rehearsal = await object.rehearse(2)
    expect((await rehearsal.replay({ ...unlimited, entriesMax: 200 })).refused?.keys).toEqual(['"settings"'])
  })

  it.each([{ entriesMax: 20 }, { bytesMax: 100 }])('ends at the limit %o', async limit => {
    const object = await start(numbered('', 300), patch(refusing(/a/)))
    const { readCount } = await (await object.rehearse(2)).replay({ ...unlimited, ...limit })
    expect(readCount).toBeLessThanOrEqual(32)
  })
})
