// Derived upgrades and extensions of a small class, with and without mistakes.
import {
  change,
  command,
  defineClass,
  defineContract,
  defineUpgrade,
  Disallowed,
  Failed,
  query,
  type ArgumentsSchema,
  type ClassDefinition,
  type Contract,
  type ObjectContext
} from '@instar/simulator-runtime'
import { type } from 'arktype'
import * as v from 'valibot'
import { z } from 'zod'
import { defineCalls, type CheckUpgradeInit, type FlawKind } from '../../src/index.js'

type UpgradeUnderTest = Pick<CheckUpgradeInit, 'versions' | 'specifications'>
type Fields = Readonly<Record<string, unknown>>

class Notes {
  constructor(readonly ctx: ObjectContext) {}
  save(id: string, note: Fields): Promise<void> {
    return this.ctx.state.sublevel('notes').put(id, note)
  }
  remove(id: string): Promise<void> {
    return this.ctx.state.sublevel('notes').del(id)
  }
  async get(id: string): Promise<Fields | null> {
    return (await this.ctx.state.sublevel<string, Fields>('notes').get(id)) ?? null
  }
}

class Merging extends Notes {
  override async save(id: string, note: Fields): Promise<void> {
    return super.save(id, { ...(await this.get(id)), ...note })
  }
}

class Dating extends Notes {
  override save(id: string, note: Fields): Promise<void> {
    return super.save(id, { ...note, savedAt: this.ctx.now() })
  }
}

class Locking extends Notes {
  lock(id: string): Promise<void> {
    return this.ctx.state.put(id, true)
  }
  override async remove(id: string): Promise<void> {
    if (await this.ctx.state.has(id)) throw new Failed('the note is locked')
    return super.remove(id)
  }
}

/** Saves a note, and also adds a history entry under a random key. `get` returns the note that was saved last. */
class Appending extends Notes {
  override async save(id: string, note: Fields): Promise<void> {
    await super.save(`${id}-${this.ctx.random()}`, (await this.get(id)) ?? note)
    return super.save(id, note)
  }
}

class KeepingHour extends Notes {
  override async save(id: string, note: Fields): Promise<void> {
    const due = note['due'] && { ...((await this.get(id))?.['due'] as object), ...note['due'] }
    return super.save(id, { ...note, due })
  }
}

const id = z.enum(['a', 'b'])
const byId = command(z.tuple([id]), z.void())

function createClass<Methods extends Contract['methods']>(methods: Methods, code = Notes) {
  return defineClass(defineContract('Notes', methods as never), code as never) as unknown as ClassDefinition<
    Contract<'Notes', Methods>
  >
}

function createMethods<Note extends z.ZodType>(note: Note) {
  return { save: command(z.tuple([id, note]), z.void()), remove: byId, get: query(z.tuple([id]), note.nullable()) }
}

const createNotesClass = <Note extends z.ZodType>(note: Note, code = Notes) => createClass(createMethods(note), code)

const Plain = z.object({ text: z.string() })
const Labelled = z.object({ text: z.string(), label: z.string().optional() })
const Ranked = z.object({ text: z.string(), rank: z.enum(['low', 'high']) })
const Dated = z.object({ text: z.string(), savedAt: z.number() })
const Short = z.object({ text: z.string().min(1) })
const Lines = z.object({ lines: z.array(z.string()) })
const plain = createNotesClass(Plain)
const fromPlain = { from: plain, stored: { notes: Plain } }

const addRank = {
  ...fromPlain,
  to: createNotesClass(Ranked),
  changes: [change(Plain, Ranked, { added: { rank: 'low' } })]
}
const mergeRank = defineUpgrade({
  ...addRank,
  changes: addRank.changes,
  past: {
    save: async ([id, note], ctx) =>
      ctx.delegate.save(id, { ...note, rank: (await ctx.delegate.get(id))?.rank ?? 'low' })
  }
})
const narrow = (up = (note: z.infer<typeof Plain>) => note) =>
  defineUpgrade({
    ...fromPlain,
    to: createNotesClass(Short),
    changes: [change(Plain, Short, { up, down: note => note })]
  })

function createValibotUpgrade(): UpgradeUnderTest {
  const [Old, New] = [v.object({ text: v.string() }), v.object({ body: v.string() })]
  const version = (note: v.GenericSchema) =>
    createClass({
      save: command(v.strictTuple([v.picklist(['a', 'b']), note]), v.void()),
      get: query(v.strictTuple([v.picklist(['a', 'b'])]), v.nullable(note))
    })
  const [from, changes] = [version(Old), [change(Old, New, { renamed: { text: 'body' } })]]
  return { versions: [from, defineUpgrade({ from, to: version(New), changes, stored: { notes: Old } })] }
}

function createArktypeExtension(): UpgradeUnderTest {
  const save = command(type(["'a' | 'b'", { text: 'string' }]) as ArgumentsSchema, type('undefined'))
  const key = type(["'a' | 'b'"]) as ArgumentsSchema
  const [old, next] = [type({ text: 'string' }), type({ text: 'string', 'savedAt?': 'number' })]
  return {
    versions: [
      createClass({ save, get: query(key, old.or('null')) }),
      createClass({ save, get: query(key, next.or('null')) }, Dating)
    ]
  }
}

const dated = createNotesClass(Dated, Dating)
const withClear = createClass(
  { ...createMethods(Plain), clear: command(z.tuple([]), z.void()) },
  class extends Notes {
    async clear(): Promise<void> {
      for (const each of id.options) await this.remove(each)
    }
  }
)
const clearByHand = (ids: typeof id.options) =>
  defineUpgrade({
    ...fromPlain,
    to: withClear,
    changes: [],
    future: {
      async clear(_, ctx) {
        for (const each of ids) await ctx.delegate.remove(each)
      }
    }
  })

const Renamed = z.object({ body: z.string() })
const withOwnTransform = defineUpgrade({
  from: plain,
  to: createNotesClass(Renamed),
  changes: [change(Plain, Renamed, { renamed: { text: 'body' } })],
  transform: {
    entries: ({ key, value }, { newState }) => newState.sublevel('notes').put(key, { body: Plain.parse(value).text })
  }
})

/** Returns an upgrade that gives `rank` a value in the notes that have none, with the converters of the build's stub. */
function fillRank(old: z.ZodType, next: z.ZodType = z.int(), place = (note: z.ZodType) => note): UpgradeUnderTest {
  const [Old, New] = [z.object({ size: z.int(), rank: old }), z.object({ size: z.int(), rank: next })]
  const [OldNote, NewNote] = [place(Old), place(New)]
  const from = createNotesClass(OldNote)
  const fill = change(Old, New, { up: ({ size, rank }) => ({ rank: rank ?? size }), down: ({ rank }) => ({ rank }) })
  const stored = { notes: [OldNote, NewNote] } as const
  return { versions: [from, defineUpgrade({ from, to: createNotesClass(NewNote), changes: [fill], stored })] }
}

const [Unranked, Filled] = [z.object({ rank: z.int().optional() }), z.object({ rank: z.int() })]
const unranked = createNotesClass(Unranked)
const fillByHand = defineUpgrade({
  from: unranked,
  to: createNotesClass(Filled),
  changes: [change(Unranked, Filled, { up: ({ rank = 0 }) => ({ rank }), down: ({ rank }) => ({ rank }) })],
  transform: {
    entries: ({ key, value }, { newState }) => newState.sublevel('notes').put(key, { rank: 0, ...(value as object) })
  },
  reverse: {
    loses: 'nothing',
    transform: { entries: ({ key, value }, { oldState }) => oldState.sublevel('notes').put(key, value) }
  }
})

const [Assigned, Shared] = [z.object({ owner: z.string().nullable() }), z.object({ owner: z.array(z.string()) })]
const assigned = createNotesClass(Assigned)

const withOneLine = defineUpgrade({
  ...fromPlain,
  to: createNotesClass(Lines),
  changes: [
    change(Plain, Lines, {
      up: ({ text }) => ({ lines: [text] }),
      down: ({ lines: [text, ...others] }) => {
        if (text === undefined || others.length > 0) throw new Disallowed('version 1 has exactly one line')
        return { text }
      }
    })
  ]
})

/** Returns an upgrade after which old callers get each text without its first letter. */
const shorten = (loses: Record<string, string>) =>
  defineUpgrade({
    ...fromPlain,
    to: createNotesClass(Plain),
    changes: [],
    loses,
    past: { get: ([id], ctx) => ctx.delegate.get(id).then(note => note && { text: note.text.slice(1) }) }
  })

/** Returns a migration that deletes the note `b`. Its contracts are equal copies, as after an edit in place. */
const dropNote = (loses: Record<string, string>) =>
  defineUpgrade({
    from: plain,
    to: createNotesClass(Plain),
    loses,
    transform: {
      async entries({ key, value }, { newState }) {
        if (key !== 'b') await newState.sublevel('notes').put(key, value)
      }
    }
  })

const ranking = createClass(
  { ...createMethods(Ranked), promote: byId, isHigh: query(z.tuple([id]), z.boolean()) },
  class extends Notes {
    async promote(id: string): Promise<void> {
      const note = await this.get(id)
      if (note !== null) await this.save(id, { ...note, rank: 'high' })
    }
    async isHigh(id: string): Promise<boolean> {
      return (await this.get(id))?.['rank'] === 'high'
    }
  }
)
const dropRank = defineUpgrade({
  from: ranking,
  to: plain,
  changes: [change(Ranked, Plain, { removed: { rank: 'low' } })],
  stored: { notes: Ranked },
  past: { promote: () => undefined, isHigh: () => false }
})

const [OldTag, NewTag] = [z.enum(['x', 'y']), z.enum(['x'])]
const [Tagged, Lowered] = [z.object({ tag: OldTag, note: Plain }), z.object({ tag: NewTag, note: Renamed })]
const tagged = createNotesClass(Tagged)

export const correctUpgrades: Readonly<Record<string, UpgradeUnderTest>> = {
  'a new field with a past method that merges': { versions: [plain, mergeRank] },
  "changes beside the author's own transform": { versions: [plain, withOwnTransform] },
  'an extension whose class keeps an absent field': { versions: [plain, createNotesClass(Labelled, Merging)] },
  'a new field that the class fills in, and its removal': {
    versions: [
      plain,
      defineUpgrade({ ...fromPlain, to: dated, changes: [change(Plain, Dated, { added: { savedAt: 0 } })] }),
      defineUpgrade({
        from: dated,
        to: createNotesClass(Plain),
        changes: [change(Dated, Plain, { removed: { savedAt: 0 } })],
        stored: { notes: Dated }
      })
    ]
  },
  'a new method that changes what old methods do': {
    versions: [plain, createClass({ ...createMethods(Plain), lock: byId }, Locking)]
  },
  'an old command that adds an equal record': {
    versions: [createNotesClass(Plain, Appending), createNotesClass(Labelled, Appending)]
  },
  'a new method by hand, between two patches': { versions: [plain, plain, clearByHand(id.options), withClear] },
  'a narrower type, if no caller uses the other values': {
    versions: [plain, narrow()],
    specifications: [defineCalls(plain.contract, { assume: { save: ([, { text }]) => text !== '' } })]
  },
  'an `up` that declares its loss': {
    versions: [
      plain,
      defineUpgrade({
        ...fromPlain,
        to: createNotesClass(Short),
        changes: [
          change(Plain, Short, {
            up: ({ text }) => ({ text: text || '?' }),
            down: note => note,
            loses: { text: 'empty texts' }
          })
        ]
      })
    ]
  },
  'an absent value that `up` fills in': fillRank(z.int().optional()),
  'a null that `up` fills in': fillRank(z.int().nullable()),
  'a filled-in value in a nested list': fillRank(z.int().nullish(), z.int(), note => z.object({ all: z.array(note) })),
  'a filled-in value that has a default': fillRank(z.int().optional(), z.int().default(7)),
  "a value that the author's own transform fills in": { versions: [unranked, fillByHand] },
  'a `down` that refuses some entries, so that a rollback sets them aside': { versions: [plain, withOneLine] },
  'a past method that declares its loss': { versions: [plain, shorten({ get: 'the first letter' })] },
  'a declared erasure': { versions: [plain, defineUpgrade({ ...addRank, loses: { save: 'the rank' } })] },
  'a migration that declares its loss': { versions: [plain, dropNote({ get: 'the note b' })] },
  'an old client that removes a part on purpose, together with its new field': {
    versions: [
      createNotesClass(Plain.extend({ due: z.object({ day: z.int() }).optional() })),
      createNotesClass(
        Plain.extend({ due: z.object({ day: z.int(), hour: z.int().optional() }).optional() }),
        KeepingHour
      )
    ]
  },
  'a removed field, whose method is written by hand': { versions: [ranking, dropRank] },
  'a renamed field with valibot': createValibotUpgrade(),
  'an extension with arktype, whose old validator passes on the new field': createArktypeExtension()
}

export const faultyUpgrades: Readonly<
  Record<string, UpgradeUnderTest & { readonly kind: FlawKind; readonly message: RegExp }>
> = {
  'an old client that erases a new field': {
    versions: [plain, defineUpgrade(addRank)],
    kind: 'erasure',
    message: /erases the field `rank` .* v1\.save\nWrite `past\.save` of version 2 by hand.*loses: \{ save: /
  },
  'an old client that erases the field of an extension': {
    versions: [plain, createNotesClass(Labelled)],
    kind: 'erasure',
    message: /Let save of the class keep the stored `label`/
  },
  'a field of an extension that the old class refuses after a rollback': {
    versions: [createNotesClass(Plain.strict()), createNotesClass(Labelled.strict(), Merging)],
    kind: 'type',
    message: /Before it rolled back, version 2 has written the entry "notes\/.*label/
  },
  'an extension that changes an old method': {
    versions: [
      plain,
      createNotesClass(
        Labelled,
        class extends Merging {
          override async remove(): Promise<void> {}
        }
      )
    ],
    kind: 'sequence',
    message: /^v\d\.get\("."\) does not get the result/
  },
  'a valid old call that the new type refuses': {
    versions: [plain, narrow()],
    kind: 'converter',
    message: /^`up` of version 2 converts the arguments of save to a value that the new type refuses/
  },
  'an `up` that refuses not only calls, but also stored entries': {
    versions: [
      plain,
      narrow(note => {
        if (note.text === '') throw new Disallowed('a note needs a text')
        return note
      })
    ],
    kind: 'converter',
    message: /^`up` of version 2 throws for the entry "notes\/.": a note needs a text/
  },
  'a `down` that fails for a value that only new clients write': {
    versions: [
      plain,
      defineUpgrade({
        ...fromPlain,
        to: createNotesClass(Lines),
        changes: [
          change(Plain, Lines, {
            up: ({ text }) => ({ lines: text.split('\n') }),
            down: ({ lines }) => ({ text: lines.reduce((text, line) => `${text}\n${line}`) })
          })
        ],
        future: { save: 'only upgraded peers store lines' }
      })
    ],
    kind: 'converter',
    message: /^`down` of version 2 throws for the entry "notes\//
  },
  'a null that becomes an empty list, and returns as an empty text': {
    versions: [
      assigned,
      defineUpgrade({
        from: assigned,
        to: createNotesClass(Shared),
        changes: [
          change(Assigned, Shared, {
            up: ({ owner }) => ({ owner: owner === null ? [] : [owner] }),
            down: ({ owner }) => ({ owner: owner[0] ?? '' })
          })
        ],
        stored: { notes: Assigned }
      })
    ],
    kind: 'converter',
    message: /change \[1\]\.owner in the arguments of save.*declare it in that change: loses/s
  },
  'a loss in one type, if only another type declares one': {
    versions: [
      tagged,
      defineUpgrade({
        from: tagged,
        to: createNotesClass(Lowered),
        changes: [
          change(OldTag, NewTag, { up: () => 'x' as const, down: tag => tag, loses: 'the tag y' }),
          change(Plain, Renamed, { up: ({ text }) => ({ body: text.trim() }), down: ({ body }) => ({ text: body }) })
        ],
        stored: { notes: Tagged }
      })
    ],
    kind: 'converter',
    message: /change \[1\]\.note\.text in the arguments of save/
  },
  'a past method that loses data, if `loses` names only another method': {
    versions: [plain, shorten({ remove: 'nothing of note' })],
    kind: 'identity',
    message: /^v1\.get.*loses: \{ get: /s
  },
  'a migration that does not declare its loss': {
    versions: [plain, dropNote({})],
    kind: 'identity',
    message: /^v\d\.get\("b"\).*loses: \{ get: /s
  },
  'a future method by hand that does too little': {
    versions: [plain, clearByHand(['a'])],
    kind: 'sequence',
    message: /^v2\.get\("b"\) does not get the result of the class of version 2/
  }
}

/** A correct upgrade with two parts that the checker cannot test: `drafts` is never stored, and `future.clear` always refuses. */
export const upgradeWithCoverageGaps: UpgradeUnderTest = {
  versions: [
    plain,
    defineUpgrade({
      from: plain,
      to: withClear,
      changes: [],
      stored: { notes: Plain, drafts: Plain },
      future: { clear: () => Promise.reject(new Disallowed('not yet')) }
    })
  ]
}
