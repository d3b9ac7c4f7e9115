// Each test runs the drafted options as code, so it also shows that the build accepts them.

import { runInThisContext } from 'node:vm'
import { type } from 'arktype'
import * as v from 'valibot'
import { expect, it } from 'vitest'
import { z } from 'zod'
import { hasSameDefaults } from '../../src/collections/defaults.js'
import { hasNewNormalisation } from '../../src/collections/normalisations.js'
import { draftUpgradeOptions } from '../../src/definition/derive/derive.js'
import type { StoredDataSample } from '../../src/definition/derive/draft.js'
import type { HiddenDifferences } from '../../src/definition/derive/rewritten-types.js'
import {
  change,
  collection,
  command,
  defineClass,
  defineUpgrade,
  query,
  type CollectionDefinitions,
  type Method,
  type UpgradeDefinition
} from '../../src/index.js'
import { contract } from './builders.js'

interface Version {
  readonly methods: Record<string, Method>
  readonly exports?: object
  readonly collections?: CollectionDefinitions
}

const hidden: HiddenDifferences = { hasNewNormalisation, hasOtherDetails: pair => !hasSameDefaults(pair.value) }

function draft(old: Version, next: Version, stored: Record<string, unknown[]> = {}, unsampled: string[] = []) {
  const toClass = ({ methods, collections }: Version) =>
    defineClass(contract(methods), Object as never, collections && { collections })
  const scope = {
    v1: toClass(old),
    v2: toClass(next),
    V1: old.exports ?? {},
    V2: next.exports ?? {},
    change,
    defineUpgrade
  }
  const { lines, isNeeded } = draftUpgradeOptions({
    old: { definition: scope.v1, name: 'v1', modules: { V1: scope.V1 } },
    new: { definition: scope.v2, name: 'v2', modules: { V2: scope.V2 } },
    stored: Object.entries(stored).map(([name, values]): StoredDataSample => ({ name, values, hasChanged: false })),
    unsampled,
    hidden
  })
  const run = (FILL_IN?: unknown): UpgradeDefinition => {
    const source = lines.join('\n').replaceAll('.collections!', '.collections')
    const names = Object.keys({ ...scope, FILL_IN }).join()
    const define = runInThisContext(`({ ${names} }) => defineUpgrade({\n${source}\n})`) as (
      given: object
    ) => UpgradeDefinition
    return define({ ...scope, FILL_IN })
  }
  const code = lines.map(line => line.trim()).filter(line => !line.startsWith('//'))
  return { text: code.join(' '), lines, isNeeded, run }
}

const saving = (Task: z.ZodType, isExported = true): Version => ({
  methods: { save: command(z.tuple([Task]), z.void()), list: query(z.tuple([]), z.array(z.object({ task: Task }))) },
  exports: isExported ? { Task } : {}
})
const Task = z.object({ title: z.string(), done: z.boolean() })
const Renamed = z.object({ summary: z.string(), done: z.boolean() })
const task = { title: 'a', done: true }

it('finishes a rename, and lists the stored data that lacks the type as unchanged', () => {
  const { text, run } = draft(saving(Task), saving(Renamed), { tasks: [task], sessions: [{ endMs: 1 }], count: [1] })
  expect(text).toBe(
    "from: v1, to: v2, changes: [ change(V1.Task, V2.Task, { renamed: { title: 'summary' } }) ], stored: { tasks: V1.Task }, unchanged: ['sessions', 'count']"
  )
  expect(
    run()
      .derivation?.findStored({ sublevel: ['tasks'], key: '1' })
      ?.up(task)
  ).toEqual({ summary: 'a', done: true })
})

it.each([
  ['zod', (key: string) => saving(z.object({ [key]: z.string() }), false), 'input.def.items[0]'],
  [
    'valibot',
    (key: string): Version => ({
      methods: { save: command(v.strictTuple([v.object({ [key]: v.string() })]), v.void()) }
    }),
    'input.items[0]'
  ]
])('reaches a %s validator that the old sources do not export', (_, version, path) => {
  const { text, run } = draft(version('title'), version('summary'))
  expect(text).toContain(`change(v1.contract.methods.save.${path}, v2.contract.methods.save.${path}, {`)
  expect(run().derivation?.methods[0]?.args.up([{ title: 'a' }])).toEqual([{ summary: 'a' }])
})

it('gives both stored types for arktype, which cannot infer the new one', () => {
  const version = (Item: type.Any): Version => ({ methods: { get: query(type([]), Item) }, exports: { Item } })
  const { text, run } = draft(version(type({ title: 'string' })), version(type({ summary: 'string' })), {
    items: [{ title: 'a' }]
  })
  expect(text).toContain('items: [V1.Item, V2.Item]')
  expect(run().reverse?.loses).toBe('nothing')
})

it.each<[string, z.ZodType, unknown]>([
  ['removed: { done: FILL_IN /* boolean */ }', Task.omit({ done: true }), false],
  ['added: { rank: FILL_IN /* number */ }', Task.extend({ rank: z.number() }), 0],
  [
    'up: ({ done }) => ({ state: FILL_IN /* "open" | "done" */ }), down: ({ state }) => ({ done: FILL_IN /* boolean */ })',
    z.object({ title: z.string(), state: z.enum(['open', 'done']) }),
    'open'
  ],
  ["renamed: { title: 'summary' }, up: () => ({}), down: () => ({})", Renamed.refine(Boolean), undefined],
  ['down: value => ({ done: FILL_IN', z.object({ title: z.string(), default: z.number() }), 1]
])('writes one stub for the type, and none for the types around it: %s', (stub, next, value) => {
  const { text, run } = draft(saving(Task), saving(next))
  expect(text).toContain(stub)
  expect(text.match(/change\(/g)).toHaveLength(1)
  expect(() => run(value)).not.toThrow()
})

it('guesses a renamed method, and leaves a removed method and changed arguments to the author', () => {
  const [count, clear] = [query(z.tuple([]), z.int()), command(z.tuple([]), z.void())]
  const { text, run } = draft(
    { methods: { count, clear, add: command(z.tuple([z.int()]), z.void()) } },
    { methods: { size: count, add: command(z.tuple([z.int(), z.string()]), z.void()) } }
  )
  expect(text).toContain(
    "renamed: { count: 'size' }, past: { clear: (args, ctx) => FILL_IN, add: (args, ctx) => FILL_IN },"
  )
  expect(text).toContain('future: { add: (args, ctx) => FILL_IN }')
  expect(() => run()).not.toThrow()
})

it.each<[string, Record<string, unknown[]>, string[]]>([
  ['stored: { history: FILL_IN }', { history: [{ at: 1, before: task }] }, []],
  ['stored: { tasks: V1.Task, archive: FILL_IN }', { tasks: [task], archive: [] }, []],
  ['stored: { ...FILL_IN }', {}, ['save']]
])('does not guess stored data whose type is unknown: %s', (stub, stored, unsampled) => {
  expect(draft(saving(Task), saving(Renamed), stored, unsampled).text).toContain(stub)
})

it('names the commands whose writes it has not seen', () => {
  expect(draft(saving(Task), saving(Renamed), { tasks: [task] }, ['promote']).lines).toContain(
    '// Instar could not see what these commands store: promote.'
  )
})

it('converts a stored type that no method has', () => {
  const version = (Row: z.ZodType): Version => ({ methods: {}, exports: { Row } })
  const { text, isNeeded, run } = draft(version(Task), version(Renamed), { rows: [task] })
  expect([text, isNeeded]).toEqual([expect.stringContaining('rows: [V1.Row, V2.Row]'), true])
  expect(() => run()).not.toThrow()
})

it('needs no upgrade for an extension', () => {
  expect(draft(saving(Task), saving(Task.extend({ note: z.string().optional() })), { tasks: [task] }).isNeeded).toBe(
    false
  )
})

it('asks for a transform if the new class has abandoned a sublevel', () => {
  const version = { definition: defineClass(contract({}), Object as never), name: 'v', modules: {} }
  const stored = [{ name: 'tasks', values: [task], hasChanged: true, isAbandoned: true }]
  const { lines, isNeeded } = draftUpgradeOptions({ old: version, new: version, stored, unsampled: [], hidden })
  expect([lines.join('\n'), isNeeded]).toEqual([
    expect.stringMatching(/To move these values.*\n +tasks: FILL_IN/),
    true
  ])
})

it('never says that unseen data is unchanged', () => {
  const { text, run } = draft(saving(Task), saving(Renamed))
  expect(text).toMatch(/\], unchanged: \[\]$/)
  expect(() => run()).not.toThrow()
})

const keeping = (collections: CollectionDefinitions, exports: object = {}): Version => ({
  methods: {},
  collections,
  exports
})

it('converts a type that only a collection has, and names only the data outside collections', () => {
  const version = (Row: z.ZodType) => keeping({ rows: collection(z.string(), Row) }, { Row })
  const start = "from: v1, to: v2, changes: [ change(V1.Row, V2.Row, { renamed: { title: 'summary' } }) ]"
  expect(draft(version(Task), version(Renamed), { rows: [task] }, ['save']).text).toBe(start)
  const { text, isNeeded, run } = draft(version(Task), version(Renamed), { rows: [task], count: [1] })
  expect([text, isNeeded]).toEqual([`${start}, unchanged: ['count']`, true])
  expect(run().derivation?.collections).toMatchObject([{ old: 'rows', value: { change: { name: 'change 1' } } }])
})

it.each([
  [true, 'change(V1.collections.tasks.key, V2.collections.tasks.key, { up: value => FILL_IN /* string */,'],
  [false, 'change(v1.collections!.tasks.key, v2.collections!.tasks.key, {']
])('reaches a changed key (exported: %s)', (isExported, stub) => {
  const version = (key: z.ZodType<string | number>) => {
    const collections = { tasks: collection(key, Task) }
    return keeping(collections, isExported ? { collections } : {})
  }
  const { text, run } = draft(version(z.int()), version(z.string()))
  expect(text).toContain(stub)
  expect(run().derivation?.collections).toMatchObject([{ key: { change: { name: 'change 1' } } }])
})

it('drafts one change for an id that is also an argument, a result and a field', () => {
  const version = (Id: z.ZodType<string | number>): Version => {
    const Note = z.object({ id: Id })
    const methods = { get: query(z.tuple([Id]), Note), list: query(z.tuple([]), z.array(Id)) }
    return { methods, collections: { notes: collection(Id, Note) }, exports: { Id, Note } }
  }
  const { text, run } = draft(version(z.int()), version(z.string()))
  expect(text).toBe(
    'from: v1, to: v2, changes: [ change(V1.Id, V2.Id, { up: value => FILL_IN /* string */, down: value => FILL_IN /* number */ }) ]'
  )
  expect(run().derivation?.collections).toHaveLength(1)
})

it('guesses a renamed collection, and leaves one that is gone to the author', () => {
  const [tasks, counts] = [collection(z.string(), Task), collection(z.string(), z.int())]
  const { text, isNeeded, run } = draft(keeping({ tasks, counts }), keeping({ todos: tasks }))
  expect(text).toContain(
    "collections: { tasks: { renamed: 'todos' }, counts: { up: (key, value, { newCollections }) => FILL_IN } }"
  )
  expect([isNeeded, run().derivation?.collections]).toMatchObject([true, [{ old: 'tasks', new: 'todos' }]])
})

it('needs no upgrade to adopt a sublevel, or to add an index', () => {
  const [plain, indexed] = [
    collection(z.string(), Task),
    collection(z.string(), Task, { indexes: { byTitle: ['title'] } })
  ]
  expect(draft({ methods: {} }, keeping({ tasks: plain }), { tasks: [task] }).isNeeded).toBe(false)
  expect(draft(keeping({ tasks: plain }), keeping({ tasks: indexed })).isNeeded).toBe(false)
})

const name = z.string()

it.each([
  ['another default', z.object({ name: name.default('a') }), z.object({ name: name.default('b') }), '{}'],
  [
    'a new normalisation',
    z.object({ name }),
    z.object({ name: name.trim() }),
    `{ loses: { name: 'the original form of each name' } }`
  ],
  [
    'another normalisation',
    z.object({ names: z.array(name.trim()) }),
    z.object({ names: z.array(name.toLowerCase()) }),
    `{ loses: { names: 'the original form of each names' } }`
  ],
  [
    'a normalised value',
    z.string(),
    name.trim(),
    `{ up: value => value, down: value => value, loses: 'the original form of each value' }`
  ],
  [
    'a normalisation before a pattern',
    z.object({ name: name.trim().regex(/^x$/) }),
    z.object({ name: name.trim().toLowerCase().regex(/^x$/) }),
    `{ loses: { name: 'the original form of each name' } }`
  ]
])('offers to store the entries again for %s', (_, Old, New, options) => {
  const [old, next] = [Old, New].map(Value => keeping({ users: collection(z.string(), Value) }, { Value }))
  const { text, isNeeded, run } = draft(old!, next!)
  expect([text, isNeeded]).toEqual([expect.stringContaining(`change(V1.Value, V2.Value, ${options})`), true])
  expect(() => run()).not.toThrow()
})

it('needs no upgrade for the same defaults and normalisations in other validators', () => {
  const create = () => keeping({ users: collection(name, z.object({ name: z.string().trim().default('a') })) })
  expect(draft(create(), create()).isNeeded).toBe(false)
})
