// Releases of a small class, grouped by the verdict that they must get.
import {
  change,
  command,
  defineClass,
  defineContract,
  defineUpgrade,
  Failed,
  query,
  type ObjectContext
} from '@instar/simulator-runtime'
import { z } from 'zod'
import type { ReleaseTerms } from '../../src/release/release-checker.js'
import type { Loadable } from './verdict.js'

const Note = z.object({ text: z.string(), tag: z.string().optional() })
const contractOf = <T extends z.ZodType>(note: T) =>
  defineContract('Notes', {
    put: command(z.tuple([z.enum(['a', 'b', 'c']), note]), z.void()),
    get: query(z.tuple([z.enum(['a', 'b', 'c'])]), note.nullable()),
    build: query(z.tuple([]), z.string())
  })
const contract = contractOf(Note)

/** A note of any of the contracts, or one in a wrong form. */
type Stored = Readonly<Record<string, unknown>>

interface Behaviour {
  readonly sublevel?: string
  readonly write?: (note: Stored, id: string) => Stored
  readonly read?: (stored: Stored, id: string) => Stored
  readonly build?: string
}

const same = (note: Stored) => note

function codeOf({ sublevel = 'notes', write = same, read = same, build = 'first' }: Behaviour = {}) {
  return class {
    readonly #notes
    constructor(ctx: ObjectContext) {
      this.#notes = ctx.state.sublevel<string, Stored>(sublevel)
    }
    put(id: string, note: Stored): Promise<void> {
      return this.#notes.put(id, write(note, id))
    }
    async get(id: string): Promise<never> {
      const stored = await this.#notes.get(id)
      return (stored === undefined ? null : read(stored, id)) as never
    }
    build(): string {
      return build
    }
  }
}

export const notes = (behaviour?: Behaviour) => defineClass(contract, codeOf(behaviour))
const crashesAt = (key: string) => (note: Stored, id: string) => {
  if (id === key) throw new Error(`no room for ${id}`)
  return note
}
const shouts = (note: Stored) => ({ ...note, text: `${String(note['text'])}!` })
const writesLabel = ({ text, tag }: Stored) => ({ text, label: tag })
const readsBoth = ({ text, tag, label = tag }: Stored) => (label === undefined ? { text } : { text, tag: label })
export const refusesB = (note: Stored, id: string) => {
  if (id === 'b') throw new Failed('b is reserved')
  return note
}

const Renamed = z.object({ text: z.string(), label: z.string().optional() })
const rename = (behaviour?: Behaviour, stored: Record<string, typeof Note> = { notes: Note }) =>
  defineUpgrade({
    from: contract,
    to: defineClass(contractOf(Renamed), codeOf(behaviour)),
    changes: [change(Note, Renamed, { renamed: { tag: 'label' } })],
    stored
  })
const migration = (keeps: (id: string) => boolean, convert = same) =>
  defineUpgrade({
    from: contractOf(Note),
    to: notes({ sublevel: 'moved' }),
    transform: async ({ oldState, newState }) => {
      for await (const [id, note] of oldState.sublevel<string, Stored>('notes').iterator())
        if (keeps(id)) await newState.sublevel('moved').put(id, convert(note))
    }
  })
const asMigration = { compatible: true, rollsBackData: false }

/** A class that forgets its notes at each restart. */
function inVariable() {
  const kept = new Map<string, Stored>()
  return defineClass(
    contract,
    class extends codeOf() {
      override async put(id: string, note: Stored) {
        kept.set(id, note)
      }
      override async get(id: string) {
        return (kept.get(id) ?? null) as never
      }
    }
  )
}

const storesRandomText = notes({ write: () => ({ text: `${Math.random()}` }) })

/** A release, and the terms that differ from the default ones. */
type Case = readonly [name: string, running: Loadable, released: Loadable, terms?: Partial<ReleaseTerms>]

const lostInUpgrade = /^after the upgrade, data that the old code has stored is lost/

/** Releases that the check stops, each after the text of its fault. */
export const stoppedReleases: ReadonlyArray<readonly [RegExp, ...Case]> = [
  [lostInUpgrade, 'a patch that moves a sublevel', notes(), notes({ sublevel: 'moved' })],
  [
    lostInUpgrade,
    'a patch that renames a stored field, beside a changed result',
    notes(),
    notes({ write: writesLabel, read: ({ text, label }) => readsBoth({ text, label }), build: 'second' })
  ],
  [
    lostInUpgrade,
    'a patch that moves a sublevel and changes each result',
    notes(),
    notes({ sublevel: 'moved', read: shouts }),
    { rollsBackData: false }
  ],
  [/^after a rollback/, 'a patch that writes a new form', notes(), notes({ write: writesLabel, read: readsBoth })],
  [/no room for b/, 'a new crash beside a changed result', notes(), notes({ write: crashesAt('b'), build: 'second' })],
  [/no room for b/, 'a new crash beside an old one', notes({ read: crashesAt('a') }), notes({ read: crashesAt('b') })],
  [/invalid/, 'a patch that stores an invalid value', notes(), notes({ write: () => ({ text: 1 }) })],
  [lostInUpgrade, 'a derived upgrade that omits a sublevel', notes(), rename({}, {})],
  [/no room for b/, 'a new crash in a derived upgrade', notes(), rename({ write: crashesAt('b') })],
  [lostInUpgrade, 'a transform that omits an entry', notes(), migration(id => id !== 'b'), asMigration],
  [
    lostInUpgrade,
    'a transform that omits an entry, if `drops` names other data',
    notes(),
    migration(id => id !== 'b'),
    { ...asMigration, drops: ['sessions', 'notes.colour'] }
  ],
  [
    lostInUpgrade,
    'a transform that omits a field',
    notes(),
    migration(
      () => true,
      ({ text }) => ({ text })
    ),
    asMigration
  ],
  [
    /Too big/,
    'a lower limit that stored values exceed',
    notes(),
    defineClass(contractOf(Note.extend({ text: z.string().max(0) })), codeOf())
  ],
  [
    /erases the field `colour`/,
    'an extension whose old callers erase a field, beside a changed result',
    notes(),
    defineClass(contractOf(Note.extend({ colour: z.string().optional() })), codeOf({ build: 'second' }))
  ],
  [
    lostInUpgrade,
    'an upgrade that peers run as a patch, without its transform',
    notes(),
    migration(() => true),
    { ...asMigration, sharesState: true }
  ]
]

/** Releases for which the check only shows a changed result. */
export const changingReleases: readonly Case[] = [
  ['a change of a query', notes(), notes({ read: shouts })],
  ['a changed constant', notes(), notes({ build: 'second' })],
  ['a change of a command', notes(), notes({ write: shouts })],
  [
    'a change of both',
    notes(),
    notes({ write: shouts, read: note => ({ ...note, text: `#${String(note['text'])}` }) })
  ],
  ['a new refusal', notes(), notes({ write: refusesB })],
  ['a changed query in a derived upgrade', notes(), rename({ read: shouts })],
  ['a migration that corrects the values', notes(), migration(() => true, shouts), asMigration],
  ['a declared loss', notes(), migration(id => id !== 'b'), { ...asMigration, drops: ['notes'] }],
  [
    'a declared loss of a field',
    notes(),
    migration(
      () => true,
      ({ text }) => ({ text })
    ),
    { ...asMigration, drops: ['notes.tag'] }
  ],
  [
    'a repair that lets a call reach an old crash',
    notes({ write: refusesB, read: (note, id) => (id === 'a' ? note : crashesAt(id)(note, id)) }),
    notes({ read: (note, id) => (id === 'a' ? note : crashesAt(id)(note, id)) })
  ]
]

/** Releases in which the check finds no fault. */
export const passingReleases: readonly Case[] = [
  ['the repair of a crash', notes({ write: crashesAt('b') }), notes()],
  ['a crash that a patch inherits', notes({ read: crashesAt('b') }), notes({ read: crashesAt('b') })],
  ['a crash that an upgrade inherits', notes({ read: crashesAt('b') }), rename({ read: crashesAt('b') })],
  [
    'a new stored form without a rollback',
    notes(),
    notes({ write: writesLabel, read: readsBoth }),
    { rollsBackData: false }
  ],
  ['a complete migration', notes(), migration(() => true), asMigration],
  ['a patch of a version that an upgrade has introduced', migration(() => true), notes({ sublevel: 'moved' })],
  ['a class that loses its data at each restart', inVariable, inVariable],
  ['the repair of that class', inVariable, notes()],
  ['a class that stores random values', storesRandomText, storesRandomText]
]

/** Returns a correct release that changes the unit of a price. A counter in its state can have the value that old clients cannot see. */
export function createShopRelease() {
  const shop = (Price: z.ZodInt) =>
    defineClass(
      defineContract('Shop', {
        add: command(z.tuple([z.object({ title: z.string(), price: Price })]), z.void()),
        list: query(z.tuple([]), z.array(z.object({ title: z.string(), price: Price })))
      }),
      class {
        constructor(readonly ctx: ObjectContext) {}
        async add(item: object) {
          const count = ((await this.ctx.state.get<string, number>('count')) ?? 0) + 1
          await this.ctx.state.put('count', count)
          await this.ctx.state.sublevel('items').put(String(999 - count), item)
        }
        list() {
          return this.ctx.state.sublevel<string, never>('items').values().all()
        }
      }
    )
  const [Dollars, Cents] = [z.int().min(0).max(9), z.int().min(0).max(900)]
  const [from, to] = [shop(Dollars), shop(Cents)]
  const changes = [change(Dollars, Cents, { up: price => price * 100, down: price => Math.round(price / 100) })]
  const stored = {
    items: [from.contract.methods.list.output.element, to.contract.methods.list.output.element]
  } as const
  return [from, defineUpgrade({ from, to, changes, stored, unchanged: ['count'] })] as const
}

/** Returns a release that converts dollars to cents with `up`. */
export function createCentsRelease(up: (price: number) => number) {
  const [Dollars, Cents] = [z.object({ price: z.number() }), z.object({ cents: z.number() })]
  const toCents = change(Dollars, Cents, {
    up: ({ price }) => ({ cents: up(price) }),
    down: ({ cents }) => ({ price: cents / 100 })
  })
  const [from, to] = [defineClass(contractOf(Dollars), codeOf()), defineClass(contractOf(Cents), codeOf())]
  return [from, defineUpgrade({ from, to, changes: [toCents], stored: { notes: Dollars } })] as const
}
