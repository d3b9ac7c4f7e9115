import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, expect, it, onTestFinished } from 'vitest'
import { z } from 'zod'
import {
  change,
  defineClass,
  defineContract,
  defineUpgrade,
  query,
  type EntriesTransform,
  type Transform
} from '../../src/index.js'
import { createTestObject, type TestObjectInit } from '../../src/testing/index.js'

const contract = (name: string) => defineContract(name, { ping: query(z.tuple([]), z.void()) })
const [from, to] = [contract('Old'), contract('New')]
class Idle {
  ping(): void {}
}

type Stored = Record<string, unknown>
const numbered = (prefix: string, length: number): Stored =>
  Object.fromEntries(Array.from({ length }, (_, n) => [`${prefix}${n}`, { n }]))
const users = numbered('!users!', 100)

async function count(stored: Stored, upgrade: TestObjectInit['versions'][1], declared: string[] = []) {
  const directory = await mkdtemp(join(tmpdir(), 'instar-count-'))
  const first = defineClass(from, Idle, {
    initialize: async state => {
      for (const [key, value] of Object.entries(stored)) await state.put(key, value)
    }
  })
  const object = await createTestObject({ versions: [first, upgrade], directory })
  onTestFinished(() => object.close().then(() => rm(directory, { recursive: true })))
  await object.introduce(2)
  const { rehearsal } = await object.rehearse(2)
  return (await rehearsal.run({ declared })).count
}

async function losses(stored: Stored, transform: Transform | EntriesTransform, declared?: string[]) {
  const upgrade = defineUpgrade({
    from,
    to: defineClass(to, Idle),
    past: Idle,
    transform,
    future: { implementation: Idle, initialize: state => state.put('edited', 2) }
  })
  return (await count(stored, upgrade, declared))?.findings.map(
    ({ subject, amounts }) => `${subject} ${amounts?.before} → ${amounts?.after}`
  )
}

/** Drops this many users, and all other entries. */
const dropping = (dropped: number): EntriesTransform => ({
  entries: async ({ sublevel, key, value }, { newState }) => {
    if (sublevel[0] === 'users' && Number(key) >= dropped) await newState.put(key, value)
  }
})

describe('the count of a transform by entries', () => {
  it.each([
    [9, []],
    [10, ['entries 100 → 90']],
    [100, ['entries 100 → 0']]
  ])('reports a loss from a tenth on: %i of 100', async (dropped, expected) => {
    expect(await losses(users, dropping(dropped))).toEqual(expected)
  })

  it('keeps an entry that another call fetches, but not one that fetches only itself', async () => {
    const entries: EntriesTransform['entries'] = async ({ key }, { oldState, newState }) => {
      const fetched = await oldState.get(key === 'name' ? 'address' : key)
      if (key === 'name') await newState.put(key, fetched)
    }
    expect(await losses({ address: 1, name: 2, phone: 3 }, { entries })).toEqual(['entries 3 → 2'])
  })

  it('keeps an entry that moves to the past simulation object', async () => {
    expect(await losses(users, { entries: ({ key, value }, { pastState }) => pastState.put(key, value) })).toEqual([])
  })

  it('keeps an entry that futureEntries replaces', async () => {
    const futureEntries: EntriesTransform['entries'] = ({ key, value }, { newState }) => newState.put(key, value)
    expect(await losses({ edited: 1, other: 1 }, { ...dropping(0), futureEntries })).toEqual(['entries 2 → 1'])
  })

  it('lets no kept sessions dilute a loss', async () => {
    const entries: EntriesTransform['entries'] = async ({ key, value }, { newState }) => {
      if (key.startsWith('session') || Number(key) >= 30) await newState.put(key, value)
    }
    expect(await losses({ ...users, ...numbered('session:', 400) }, { entries })).toEqual(['entries 100 → 70'])
  })

  it('skips purged sessions', async () => {
    expect(await losses({ ...users, ...numbered('session:', 50) }, dropping(0))).toEqual([])
  })

  it.each(['!drafts!', 'drafts:', 'drafts/'])('lets the declared loss of %s hide and cause no other', async prefix => {
    const stored = { ...users, ...numbered(prefix, 900) }
    expect(await losses(stored, dropping(9), ['drafts'])).toEqual(['drafts 900 → 0'])
    expect(await losses(stored, dropping(30), ['drafts'])).toEqual(['entries 100 → 70', 'drafts 900 → 0'])
  })

  it('reports a declared pattern, and not the keys that match it', async () => {
    expect(await losses(numbered('draft-', 50), dropping(0), ['draft-*'])).toEqual(['draft-* 50 → 0'])
  })

  it('finds no loss in a derived transform', async () => {
    const [Old, New] = [z.object({ n: z.number() }), z.object({ id: z.number() })]
    const changes = [change(Old, New, { renamed: { n: 'id' } })]
    const upgrade = defineUpgrade({
      from,
      to: defineClass(to, Idle),
      changes,
      stored: { users: Old },
      unchanged: ['other']
    })
    expect(await count({ ...users, other: 1 }, upgrade)).toEqual({ counted: { entries: 101 }, gaps: [], findings: [] })
  })
})

describe('the count of a transform in one piece', () => {
  const forget: Transform = () => Promise.resolve()

  it.each<[string, Stored, Transform, string[]]>([
    ['catches an emptied state', users, forget, ['entries 100 → 0']],
    ['catches the loss of the only entry', { value: 7 }, forget, ['entries 1 → 0']],
    [
      'catches a state that only says that it is empty',
      { value: 7 },
      ({ newState }) => newState.put('size', 0),
      ['entries 1 → 0']
    ],
    ['catches a state with only a marker', users, ({ newState }) => newState.put('schema', 2), ['entries 100 → 0']],
    ['accepts merged entries', users, ({ newState }) => newState.put('all', users), []],
    ['accepts a move to the past simulation object', { value: 7 }, ({ pastState }) => pastState.put('value', 7), []],
    ['accepts an unused object', { size: 0 }, forget, []],
    ['accepts a state that was empty', {}, forget, []]
  ])('%s', async (_, stored, transform, expected) => {
    expect(await losses(stored, transform)).toEqual(expected)
  })
})
