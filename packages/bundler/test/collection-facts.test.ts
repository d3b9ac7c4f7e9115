import {
  change,
  collection,
  defineClass,
  defineContract,
  defineProgram,
  defineUpgrade,
  type CollectionDefinitions
} from '@instar/simulator-runtime'
import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { z as zod43 } from 'zod-4.3'
import { compareCollections, diffIndexes, summarizeCollections } from '../src/collection-facts.js'
import { diffContracts, summarizeContract } from '../src/contract-facts.js'
import { extractModuleMetadata } from '../src/module-metadata.js'

const contract = defineContract('Tasks', {})
const classWith = (collections: CollectionDefinitions) => defineClass(contract, Object as never, { collections })
const Task = z.object({ title: z.string().max(10), rank: z.int().default(0) })
const tasksOf = (value: z.ZodType, indexes = {}, key: z.ZodType<string | number> = z.string()) => ({
  tasks: collection(key, value, { indexes })
})
const before = summarizeCollections(tasksOf(Task))!

describe('a class that keeps the state', () => {
  it.each<[string, CollectionDefinitions]>([
    ['a new collection', { ...tasksOf(Task), tags: collection(z.string(), z.int()) }],
    ['an optional field', tasksOf(Task.extend({ note: z.string().optional() }))],
    ['a field with a default', tasksOf(Task.extend({ done: z.boolean().default(false) }))],
    ['an index', tasksOf(Task, { byTitle: ['title'] })],
    ['a rule in code', tasksOf(Task.refine(Boolean))]
  ])('may add %s, which changes the hash', (_, collections) => {
    const after = summarizeCollections(collections)!
    expect(compareCollections(before, after)).toEqual({ unexplained: [] })
    expect(after.hash).not.toBe(before.hash)
  })

  it.each<[string, CollectionDefinitions]>([
    ['collections.tasks is gone', {}],
    ['collections.tasks.rank is gone', tasksOf(Task.omit({ rank: true }))],
    ['collections.tasks.done is new and required', tasksOf(Task.extend({ done: z.boolean() }))],
    ['collections.tasks.title has a higher maximum', tasksOf(Task.extend({ title: z.string().max(20) }))],
    ['collections.tasks.rank has another default (1, was 0)', tasksOf(Task.extend({ rank: z.int().default(1) }))],
    ['collections.tasks(key) was string and is number', tasksOf(Task, {}, z.int())]
  ])('is refused if %s', (difference, collections) => {
    expect(compareCollections(before, summarizeCollections(collections)).difference).toBe(difference)
  })

  it('has the same hash with another release of zod, and with defaults that vary', () => {
    const summarize = (zod: typeof z, more = {}) =>
      summarizeCollections({
        users: collection(
          zod.uuid(),
          zod.object({ email: zod.email(), data: zod.unknown(), seed: zod.number().default(Math.random), ...more })
        )
      })!
    const old = summarize(zod43 as unknown as typeof z)
    expect(summarize(z).hash).toBe(old.hash)
    expect(compareCollections(old, summarize(z))).toEqual({ unexplained: [] })
    expect(compareCollections(old, summarize(z, { note: z.string().optional() }))).toEqual({ unexplained: [] })
  })

  it('lists its collections, fields and indexes in the diff', () => {
    const old = summarizeCollections(tasksOf(Task, { byRank: ['rank'], byTitle: ['title'] }))!
    const indexes = { byTitle: { fields: ['title'], unique: true }, byTag: ['tags[]', 'rank'] }
    const next = summarizeCollections({
      ...tasksOf(Task.extend({ tags: z.array(z.string()).optional() }), indexes),
      users: collection(z.string(), z.int())
    })!
    const same = summarizeContract(contract)
    expect([
      ...diffContracts(same, same, { old: old.types, new: next.types }),
      ...diffIndexes(old, next)
    ]).toMatchObject([
      { text: '+ collection users' },
      { text: '+ field tags, optional', stored: ['tasks'] },
      { text: '- index byRank of tasks' },
      { text: '~ index byTitle of tasks is on title (unique), and was on title' },
      { text: '+ index byTag of tasks, on tags[], rank' }
    ])
  })
})

describe('the metadata of a module', () => {
  it('refuse a bad declaration, and a program with collections', () => {
    expect(() => extractModuleMetadata(classWith(tasksOf(Task, { byName: ['name'] })))).toThrow(
      'the index byName of the collection tasks names name, but there is no field name: use one of title, rank'
    )
    const options = { files: '.', run: ['serve'], collections: tasksOf(Task) }
    expect(() => extractModuleMetadata(defineProgram(contract, options))).toThrow('cannot have `collections`')
  })

  it('need a host with collections if either class has one', () => {
    const [typed, raw] = [classWith(tasksOf(Task)), classWith({})]
    const modules = [typed, defineUpgrade({ from: typed, to: raw, transform: () => undefined }), raw]
    expect(modules.map(each => extractModuleMetadata(each).uses)).toEqual([['collections'], ['collections'], undefined])
  })

  it('make a migration of a derived upgrade that changes only collections', () => {
    const [oldKey, newKey, Renamed] = [
      z.int(),
      z.string(),
      z.object({ summary: Task.shape.title, rank: Task.shape.rank })
    ]
    const count = collection(z.string(), z.int())
    const facts = extractModuleMetadata(
      defineUpgrade({
        from: classWith({ ...tasksOf(Task, {}, oldKey), counts: count, drafts: count }),
        to: classWith({ ...tasksOf(Renamed, {}, newKey), totals: count }),
        changes: [
          change(Task, Renamed, { renamed: { title: 'summary' } }),
          change(oldKey, newKey, { up: String, down: Number })
        ],
        collections: { counts: { renamed: 'totals' } },
        drops: ['drafts']
      })
    )
    expect(facts).toMatchObject({ compatible: true, transform: 'entries', uses: ['collections', 'derivation'] })
    expect(facts.diff).toMatchObject([
      { text: '- collection drafts' },
      { text: '~ collection counts becomes totals' },
      { text: '~ the key is converted from number to string', stored: ['tasks'] },
      { text: '~ field title becomes summary', stored: ['tasks'] }
    ])
  })
})
