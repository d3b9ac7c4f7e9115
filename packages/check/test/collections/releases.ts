// Releases of small classes with collections, with and without mistakes.
import {
  change,
  collection,
  command,
  defineClass,
  defineContract,
  defineUpgrade,
  Failed,
  query,
  type CollectionDefinition,
  type CollectionDefinitions,
  type CollectionsOf,
  type Collection,
  type Contract,
  type ObjectContext
} from '@instar/simulator-runtime'
import type { TestVersions } from '@instar/simulator-runtime/internal'
import { z } from 'zod'
import { defineSpecification, type FlawKind, type Specification } from '../../src/index.js'

export interface Release {
  readonly versions: TestVersions
  readonly specifications?: readonly Specification[]
}

type Fields = Readonly<Record<string, unknown>>
type AnyCollection = Collection<unknown, Fields, Record<string, [unknown]>>

class Tasks {
  constructor(readonly ctx: ObjectContext) {}
  get all(): Record<string, AnyCollection> {
    return this.ctx.collections
  }
  /** The first collection, whatever its name is. */
  get tasks(): AnyCollection {
    return Object.values(this.all)[0]!
  }
  async save(id: unknown, task: Fields): Promise<void> {
    return this.tasks.put(id, { ...(await this.tasks.get(id)), ...task })
  }
  remove(id: unknown): Promise<void> {
    return this.tasks.del(id)
  }
  async get(id: unknown): Promise<Fields | null> {
    return (await this.tasks.get(id)) ?? null
  }
  ofOwner(owner: string): Promise<unknown[]> {
    return this.tasks
      .index('byOwner')
      .keys({ prefix: [owner] })
      .all()
  }
}

const [Id, Owner] = [z.int().min(1).max(3), z.enum(['ada', 'ben'])]
const Task = z.object({ title: z.string(), owner: Owner, at: z.date() })
const byOwner = { indexes: { byOwner: ['owner'] } }
const oneEach = { indexes: { byOwner: { fields: ['owner'], unique: true } } }

const table = (value: z.ZodType, options: object = byOwner, key: z.ZodType = Id) =>
  collection(key as typeof Id, value, options) as CollectionDefinition

const createMethods = (task: z.ZodType, id: z.ZodType = Id) => ({
  save: command(z.tuple([id, task]), z.void()),
  remove: command(z.tuple([id]), z.void()),
  get: query(z.tuple([id]), task.nullable()),
  ofOwner: query(z.tuple([Owner]), z.array(id))
})

interface ClassInit {
  readonly task?: z.ZodType
  readonly id?: z.ZodType
  readonly collections?: CollectionDefinitions
  readonly methods?: Contract['methods']
  readonly code?: typeof Tasks
}

function createClass({ task = Task, id = Id, methods, code = Tasks, ...init }: ClassInit = {}) {
  const { collections = { tasks: table(task, byOwner, id) } } = init
  const contract: Contract = defineContract('Tasks', { ...createMethods(task, id), ...methods })
  return defineClass(contract, code as never, { collections })
}

const first = createClass()
const derive = (options: object, from = first): Release => ({
  versions: [from, defineUpgrade({ from, changes: [], ...options } as never)]
})

const Named = z.object({ name: z.string(), owner: Owner, at: z.date() })
const named = createClass({ task: Named })
const rename = change(Task, Named, { renamed: { title: 'name' } })

const TextId = z.string().regex(/^t[1-3]$/)
const toTextId = change(Id, TextId, { up: id => `t${id}`, down: id => Number(id.slice(1)) })

const Rounded = z.object({ title: z.string(), owner: Owner, at: z.date() })
const toMinute = (date: Date) => new Date(Math.floor(+date / 60_000) * 60_000)
const dropSeconds = (fields: object = {}) =>
  change(Task, Rounded, {
    up: ({ at }) => ({ at: toMinute(at), ...fields }),
    down: () => ({}),
    loses: { at: 'the seconds' }
  })
const rounded = createClass({ task: Rounded })

/** Returns functions that convert the collection by hand. */
const byHand = (up: (task: Fields) => Fields) => ({
  tasks: {
    up: (id: number, task: Fields, { newCollections }: { newCollections: Tasks['all'] }) =>
      newCollections['tasks']?.put(id, up(task)),
    down: (id: number, task: Fields, { oldCollections }: { oldCollections: Tasks['all'] }) =>
      oldCollections['tasks']?.put(id, task)
  }
})

class Logging extends Tasks {
  override async remove(id: unknown): Promise<void> {
    await this.all['removals']?.put(id, {})
    return super.remove(id)
  }
}
const logging = createClass({ collections: { tasks: table(Task), removals: table(z.object({}), {}) }, code: Logging })

/** Stores two kinds of untyped data, each in another command. */
class Counting extends Tasks {
  override async save(id: unknown, task: Fields): Promise<void> {
    await this.ctx.state.put('saved', true)
    return super.save(id, task)
  }
  override async remove(id: unknown): Promise<void> {
    await this.ctx.state.sublevel('removed').put(String(id), true)
    return super.remove(id)
  }
}
const counting = createClass({ code: Counting })
const renameBesideUntypedData = (options: object) =>
  derive({ to: createClass({ task: Named, code: Counting }), changes: [rename], ...options }, counting)

/** Returns an upgrade that adds the owner's rate to each task. An owner sets that rate once. */
function addRate(): Release {
  class Rating extends Tasks {
    async setRate(owner: string, rate: number): Promise<void> {
      if (!(await this.all['rates']?.has(owner))) await this.all['rates']?.put(owner, { rate })
    }
    async rate(owner: string): Promise<unknown> {
      return (await this.all['rates']?.get(owner))?.['rate'] ?? Promise.reject(new Failed('no rate'))
    }
    override async save(id: unknown, task: Fields): Promise<void> {
      const rate = await this.rate(task['owner'] as string)
      return super.save(id, 'rate' in task ? { ...task, rate } : task)
    }
  }
  const [Rate, Rated] = [z.int().min(1).max(3), Task.extend({ rate: z.int() })]
  const methods = { setRate: command(z.tuple([Owner, Rate]), z.void()), rate: query(z.tuple([Owner]), Rate) }
  const rates = table(z.object({ rate: Rate }), {}, Owner)
  const version = (task: z.ZodType) =>
    createClass({ task, methods, code: Rating, collections: { tasks: table(task), rates } })
  const from = version(Task)
  const up = change(Task, Rated, {
    up: ({ owner }, convert) => ({ rate: convert.lookup(defineContract('Rates', methods)).rate(owner) }),
    down: () => ({})
  })
  return derive({ to: version(Rated), changes: [up] }, from)
}

const [oldTypes, newTypes] = [{ tasks: collection(Id, Task) }, { items: collection(Id, Task) }]
const moved = createClass({ collections: { items: table(Task) } })

/** Returns a migration that moves the tasks into another collection, with hand-written transforms. */
function migrate(convert = (task: z.infer<typeof Task>) => task): Release {
  type Both = { oldCollections: CollectionsOf<typeof oldTypes>; newCollections: CollectionsOf<typeof newTypes> }
  const transform = async ({ oldCollections, newCollections }: Both) => {
    for await (const [id, task] of oldCollections.tasks.iterator()) await newCollections.items.put(id, convert(task))
  }
  const reverse = async ({ oldCollections, newCollections }: Both) => {
    for await (const [id, task] of newCollections.items.iterator()) await oldCollections.tasks.put(id, task)
  }
  const to = { ...moved, contract: first.contract }
  return {
    versions: [
      first,
      defineUpgrade({ from: first, to, transform, reverse: { loses: 'nothing', transform: reverse } } as never)
    ]
  }
}

const toNamed = ({ title, ...rest }: Fields): Fields => ({ ...rest, name: title })
const toTitled = ({ name, ...rest }: Fields): Fields => ({ ...rest, title: name })

/** Returns a twin upgrade that renames a field. With `isFaulty`, a shadow method reports a removal that it does not make. */
function createTwins(isFaulty = false) {
  const mirror = (convert: (task: Fields) => Fields) =>
    class extends Tasks {
      async $save({ args: [id, task] }: { args: [number, Fields] }) {
        await this.save(id, convert(task))
        return [{ method: 'save', args: [id, convert(task)], result: undefined }]
      }
      async $remove({ args }: { args: [number] }) {
        if (!isFaulty) await this.remove(...args)
        return [{ method: 'remove', args, result: undefined }]
      }
    }
  type Both = Record<'oldCollections' | 'newCollections', Tasks['all']>
  async function map(entry: never, { oldCollections, newCollections }: Both) {
    const [id, task] = oldCollections['tasks']!.decode(entry)!
    await newCollections['tasks']!.put(id, toNamed(task))
  }
  return defineUpgrade({
    from: first,
    to: named,
    twin: { future: mirror(toNamed), past: mirror(toTitled), map }
  } as never)
}

function specifyTwins(): Release {
  type Entries = ReadonlyMap<unknown, Fields>
  const view = {
    read: async (_: unknown, { tasks }: Tasks['all']): Promise<Entries> => new Map(await tasks!.iterator().all()),
    async write(entries: Entries, _: unknown, { tasks }: Tasks['all']) {
      for (const entry of entries) await tasks!.put(...entry)
    }
  }
  const convertAll = (convert: typeof toNamed, entries: Entries) =>
    new Map([...entries].map(([id, task]) => [id, convert(task)]))
  const follow = (convert: typeof toNamed) => {
    const shadow = (_: Entries, { after }: { after: Entries }) => convertAll(convert, after)
    return { save: shadow, remove: shadow }
  }
  const upgrade = createTwins()
  const specification = defineSpecification(upgrade, {
    views: { old: view, new: view },
    invariant: (old, next) => old.size === next.size || 'other tasks',
    map: old => convertAll(toNamed, old),
    shadows: { old: follow(toNamed), new: follow(toTitled) }
  })
  return { versions: [first, upgrade], specifications: [specification] }
}

/** Stores `title` under the name `name`, and keeps the contract. */
class Translating extends Tasks {
  override save(id: unknown, task: Fields): Promise<void> {
    return super.save(id, toNamed(task))
  }
  override async get(id: unknown): Promise<Fields | null> {
    const task = await super.get(id)
    return task && toTitled(task)
  }
}
const translating = { ...createClass({ task: Named, code: Translating }), contract: first.contract }

const Strict = Task.strict()
const unique = createClass({ collections: { tasks: table(Task, oneEach) } })
const seeded = (definition: typeof first) => ({
  ...definition,
  initialize: (_: unknown, { tasks }: Tasks['all']) =>
    tasks?.put(1, { owner: 'ada', at: new Date(0), ...(definition === first ? { title: '' } : { name: '' }) })
})

/** Keeps the tasks in an untyped sublevel, and their index by hand. */
class Untyped extends Tasks {
  override get tasks(): AnyCollection {
    return this.ctx.state.sublevel('tasks') as never
  }
  override ofOwner(owner: string): Promise<unknown[]> {
    return this.ctx.state
      .sublevel('byOwner')
      .values({ gt: `${owner}/`, lt: `${owner}0` })
      .all()
  }
}

const withHandMadeIndex = (base: typeof Tasks) =>
  class extends base {
    override async save(id: unknown, task: Fields): Promise<void> {
      await this.remove(id)
      await this.ctx.state.sublevel('byOwner').put(`${String(task['owner'])}/${String(id)}`, id)
      return super.save(id, task)
    }
    override async remove(id: unknown): Promise<void> {
      for (const owner of Owner.options) await this.ctx.state.sublevel('byOwner').del(`${owner}/${String(id)}`)
      return super.remove(id)
    }
  }

const plain = { task: Task.omit({ at: true }), id: z.enum(['a', 'b', 'c']) }
const withoutIndex = createClass({ ...plain, collections: {}, code: Untyped })
const { ofOwner: _ofOwner, ...withoutQuery } = withoutIndex.contract.methods
const untyped = createClass({ ...plain, collections: {}, code: withHandMadeIndex(Untyped) })
const transitional = createClass({ ...plain, code: withHandMadeIndex(Tasks) })

const LongId = z.string().regex(/^t[abc]$/)
const changeUntypedKey = derive(
  {
    to: createClass({ ...plain, id: LongId, collections: {}, code: Untyped }),
    changes: [change(plain.id, LongId, { up: id => `t${id}`, down: id => plain.id.parse(id.slice(1)) })],
    stored: { tasks: plain.task }
  },
  withoutIndex
)

/** The releases around a hand-made index, which becomes the index of a collection. */
export const handMadeIndex = {
  added: { versions: [{ ...withoutIndex, contract: defineContract('Tasks', withoutQuery) }, untyped] },
  abandoned: { versions: [untyped, createClass(plain)] },
  abandonedInExtension: {
    versions: [untyped, createClass({ ...plain, task: plain.task.extend({ due: z.int().optional() }) })]
  },
  kept: { versions: [untyped, transitional] },
  dropped: derive({ to: createClass(plain), drops: ['byOwner'] }, transitional)
} satisfies Record<string, Release>

const [Searchable, Searched] = [
  Task.extend({ words: z.array(z.string()).default([]) }),
  Task.extend({ words: z.array(z.string()) })
]
class SearchableTasks extends Tasks {
  override save(id: unknown, task: Fields): Promise<void> {
    return super.save(id, { ...task, words: [task['owner']] })
  }
}
const searchable = createClass({ code: SearchableTasks, collections: { tasks: table(Searchable) } })
const backfill = defineUpgrade({
  from: searchable,
  to: createClass({ code: SearchableTasks, collections: { tasks: table(Searched) } }),
  changes: [change(Searchable, Searched, { up: ({ owner }) => ({ words: [owner] }), down: ({ words }) => ({ words }) })]
})

export const correctReleases: Readonly<Record<string, Release>> = {
  'a backfill': { versions: [first, searchable, backfill] },
  'a patch with a new index': {
    versions: [
      first,
      createClass({ collections: { tasks: table(Task, { indexes: { ...byOwner.indexes, byTime: ['at'] } }) } })
    ]
  },
  'a patch of a class with a unique index': { versions: [unique, unique] },
  'a patch that adds a unique index': { versions: [first, unique] },
  'a patch that removes a unique index': { versions: [unique, first] },
  'an extension of a strict collection': {
    versions: [createClass({ task: Strict }), createClass({ task: Strict.extend({ due: z.bigint().optional() }) })]
  },
  'a renamed field': derive({ to: named, changes: [rename] }),
  'a renamed field in a class with an initial entry': derive({ to: seeded(named), changes: [rename] }, seeded(first)),
  'a renamed field that callers do not see': derive({ to: translating, changes: [rename] }),
  'a changed key': derive({ to: createClass({ id: TextId }), changes: [toTextId] }),
  'a declared loss of a field': derive({ to: rounded, changes: [dropSeconds()] }),
  'a renamed collection': derive({ to: moved, collections: { tasks: { renamed: 'items' } } }),
  'an added collection': derive({ to: logging }),
  'a dropped collection': derive({ to: first, drops: ['removals'] }, logging),
  'a collection with functions of its own': derive({ to: createClass(), collections: byHand(task => task) }),
  'untyped data that is declared as unchanged': renameBesideUntypedData({ unchanged: ['removed', 'saved'] }),
  'an adopted sublevel whose hand-made index is still written': handMadeIndex.kept,
  'the later removal of that index': handMadeIndex.dropped,
  'a converter with a lookup': addRate(),
  'a transform and its reverse': migrate(),
  twins: { versions: [first, createTwins()] },
  'twins with a specification': specifyTwins()
}

/** Mistakes, each with the finding of the full check. `release` is the text of the short check, if that check stops the release. */
export const faultyReleases: Readonly<
  Record<string, Release & { readonly kind: FlawKind; readonly message: RegExp; readonly release?: RegExp }>
> = {
  'a write that the collection refuses': {
    versions: [first, createClass({ collections: { tasks: table(Task.extend({ title: z.string().min(1) })) } })],
    kind: 'type',
    message: /the collection tasks refuses an entry: title: /,
    release: /the collection tasks refuses an entry: title: /
  },
  'untyped data that no option covers': {
    ...renameBesideUntypedData({}),
    kind: 'converter',
    message: /does not cover the stored data 'removed', 'saved'.*unchanged: \['removed', 'saved'\]/s,
    release: /does not cover the stored data 'removed', 'saved'/
  },
  'untyped data that a rollback leaves behind': {
    ...derive({ to: counting }),
    kind: 'leftover',
    message: /a second upgrade stops: add unchanged: \['/
  },
  'a change that empties another field than it declares': {
    ...derive({ to: rounded, changes: [dropSeconds({ title: '' })] }),
    kind: 'converter',
    message: /change \[1\]\.title in .*loses: \{ title: /s,
    release: /\.title in /
  },
  "a collection's function that empties a field, beside a declared loss": {
    ...derive({ to: rounded, changes: [dropSeconds()], collections: byHand(task => ({ ...task, title: '' })) }),
    kind: 'sequence',
    message: /^v\d\.get/,
    release: /^after the upgrade/
  },
  'a hand-made index that a rollback leaves stale': {
    ...handMadeIndex.abandoned,
    kind: 'identity',
    message: /^v\d\.ofOwner.*no longer writes 'byOwner'/s
  },
  'a function that empties a field, beside a dropped collection': {
    ...derive(
      { to: createClass(), drops: ['removals'], collections: byHand(task => ({ ...task, title: '' })) },
      logging
    ),
    kind: 'sequence',
    message: /^v\d\.get/,
    release: /^after the upgrade/
  },
  'a changed key of an untyped sublevel': {
    ...changeUntypedKey,
    kind: 'sequence',
    message: /^v\d\.get/,
    release: /^after the upgrade/
  },
  'two keys that become one': {
    ...derive({
      to: createClass({ id: TextId }),
      changes: [change(Id, TextId, { up: () => 't1', down: () => 1, loses: 'the number' })]
    }),
    kind: 'converter',
    message: /converts both "tasks\/\d" and "tasks\/\d" to "tasks\/t1"/,
    release: /converts both/
  },
  'a transform that is not repeatable': {
    ...migrate(task => ({ ...task, title: String(Math.random()) })),
    kind: 'transform',
    message: /builds a different state when it is run twice/
  },
  'a twin whose shadow method forgets its write': {
    versions: [first, createTwins(true)],
    kind: 'shadow',
    message: /^\$remove of version \d/
  }
}
