import type { StandardSchemaV1 } from '@standard-schema/spec'
import { scope, type } from 'arktype'
import * as v from 'valibot'
import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import * as mini from 'zod/mini'
import { change, json, type Change } from '../../src/index.js'
import { convertersBetween } from './builders.js'

function expectBothWays(types: [StandardSchemaV1, StandardSchemaV1], changes: Change[], old: unknown, next: unknown) {
  const { up, down } = convertersBetween(...types, ...changes)
  const copies = structuredClone([old, next])
  expect([down(next), up(old)]).toStrictEqual(copies)
  expect([old, next]).toStrictEqual(copies)
}

/** Each function returns a person with one field, and a type that has persons in every kind of place. A team has the same shape as an old person. */
const libraries: Record<string, (field: 'name') => [person: StandardSchemaV1, whole: StandardSchemaV1]> = {
  zod(field) {
    const person = z.object({ [field]: z.string() })
    const tree: z.ZodType = z.lazy(() => z.object({ person, children: z.array(tree) }))
    const event = z.discriminatedUnion('kind', [
      z.object({ kind: z.literal('person'), by: person.describe('the author') }),
      z.object({ kind: z.literal('team'), by: z.object({ name: z.string() }) })
    ])
    const pair = z.tuple([person.nullable(), person.nullable()], person.or(z.object({ id: z.int() })))
    return [
      person,
      z.object({ tree, events: z.array(event), byId: z.record(z.string(), person), pair, no: person.optional() })
    ]
  },
  'zod/mini'(field) {
    const person = mini.object({ [field]: mini.string() })
    const tree = mini.object({
      person,
      get children() {
        return mini.array(tree)
      }
    })
    const event = mini.union([
      mini.object({ kind: mini.literal('person'), by: mini.readonly(person) }),
      mini.object({ kind: mini.literal('team'), by: mini.object({ name: mini.string() }) })
    ])
    const pair = mini.array(mini.union([mini.object({ id: mini.int() }), person, mini.null()]))
    return [
      person,
      mini.intersection(
        mini.object({ tree, events: mini.array(event) }),
        mini.object({ byId: mini.record(mini.string(), person), pair })
      )
    ]
  },
  valibot(field) {
    const person = v.object({ [field]: v.string() })
    const tree: v.GenericSchema = v.object({ person, children: v.array(v.lazy(() => tree)) })
    const event = v.variant('kind', [
      v.object({ kind: v.literal('person'), by: v.pipe(person, v.description('the author')) }),
      v.object({ kind: v.literal('team'), by: v.object({ name: v.string() }) })
    ])
    const pair = v.tupleWithRest(
      [v.nullable(person), v.nullish(person)],
      v.union([person, v.object({ id: v.number() })])
    )
    return [
      person,
      v.object({ tree, events: v.array(event), byId: v.record(v.string(), person), pair, no: v.optional(person) })
    ]
  },
  arktype(field) {
    const person = type({ [field]: 'string' } as const)
    const { tree } = scope({ tree: { person, children: 'tree[]' } }).export()
    const event = type({ kind: "'person'", by: person }).or({ kind: "'team'", by: { name: 'string' } })
    const pair = type([person.or('null'), person.or('null'), '...', person.or({ id: 'number' }).array()])
    return [person, type({ tree, events: event.array(), byId: { '[string]': person }, pair, 'no?': person })]
  }
}

it.each(Object.entries(libraries))(
  'applies a change wherever its type occurs, and nowhere else, with %s',
  (_, create) => {
    const [[from, old], [to, next]] = [create('name'), create('login' as 'name')]
    const whole = (person: object) => ({
      tree: { person, children: [{ person, children: [{ person, children: [] }] }] },
      events: [
        { kind: 'person', by: person },
        { kind: 'team', by: { name: 'core' } }
      ],
      byId: { a: person },
      pair: [person, null, { id: 1 }, person]
    })
    expectBothWays(
      [old, next],
      [{ from, to, renamed: { name: 'login' } }],
      whole({ name: 'ada' }),
      whole({ login: 'ada' })
    )
  }
)

describe('a change of fields', () => {
  const [Person, Account] = [z.object({ name: z.string() }), z.object({ login: z.string() })]
  const person = change(Person, Account, { renamed: { name: 'login' } })

  it('renames, adds and removes fields, and converts a renamed one', () => {
    const Old = z.object({ author: Person, legacy: z.int() })
    const New = z.object({ creator: Account, labels: z.array(z.string()) })
    const issue = change(Old, New, { renamed: { author: 'creator' }, added: { labels: [] }, removed: { legacy: 0 } })
    expectBothWays(
      [Old, New],
      [person, issue],
      { author: { name: 'a' }, legacy: 0 },
      { creator: { login: 'a' }, labels: [] }
    )
  })

  it('gives each value its own copy of a default', () => {
    const New = Person.extend({ labels: z.array(z.string()) })
    const { up } = convertersBetween(Person, New, change(Person, New, { added: { labels: [] } }))
    ;(up({ name: 'a' }) as z.infer<typeof New>).labels.push('bug')
    expect(up({ name: 'b' })).toEqual({ name: 'b', labels: [] })
  })

  it('converts the nested fields that `up` and `down` leave out or pass on, also in a recursive type', () => {
    const Old = z.object({
      done: z.boolean(),
      by: Person,
      get parts() {
        return z.array(Old)
      }
    })
    const New = z.object({
      state: z.enum(['open', 'done']),
      by: Account,
      get parts() {
        return z.array(New)
      }
    })
    const task = change(Old, New, {
      up: ({ done, ...others }) => ({ ...others, state: done ? 'done' : 'open' }),
      down: ({ state }) => ({ done: state === 'done' })
    })
    expectBothWays(
      [Old, New],
      [task, person],
      { done: true, by: { name: 'a' }, parts: [{ done: false, by: { name: 'b' }, parts: [] }] },
      { state: 'done', by: { login: 'a' }, parts: [{ state: 'open', by: { login: 'b' }, parts: [] }] }
    )
  })

  it('lets a converter apply the other changes to a value that it moves', () => {
    const [Old, New] = [z.object({ owner: Person }), z.object({ owners: z.tuple([Account]) })]
    const moved = change(Old, New, {
      up: ({ owner }, convert) => ({ owners: [convert.up(Person, Account, owner)] }),
      down: ({ owners }, convert) => ({ owner: convert.down(Account, Person, owners[0]) })
    })
    expectBothWays([Old, New], [moved, person], { owner: { name: 'a' } }, { owners: [{ login: 'a' }] })
  })

  it('shows no field that the validator of the running version hides', () => {
    const { up } = convertersBetween(Person, Person.extend({ email: z.string().optional() }))
    expect(up({ name: 'ada', email: 'secret' })).toStrictEqual({ name: 'ada' })
  })

  it('is typed', () => {
    const [Old, New] = [
      z.object({ name: z.string(), rank: z.int() }),
      z.object({ given: z.string(), rank: z.string() })
    ]
    const down = () => ({ name: '', rank: 1 })
    const mistakes = [
      // @ts-expect-error -- the old type has no such field
      change(Old, New, { renamed: { nmae: 'given' } }),
      // @ts-expect-error -- the new type has no such field
      change(Old, New, { renamed: { name: 'first' } }),
      // @ts-expect-error -- the default has the wrong type
      change(Old, New, { added: { given: 1 } }),
      // @ts-expect-error -- `given` is missing
      change(Old, New, { up: () => ({ rank: '1' }), down }),
      // @ts-expect-error -- `rank` is still a number
      change(Old, New, { up: old => ({ ...old, given: old.name }), down }),
      // @ts-expect-error -- a scalar has no fields
      change(Old, z.string(), { renamed: { name: 'length' } })
    ]
    for (const mistake of mistakes)
      expect(() => New.parse(convertersBetween(Old, New, mistake).up({ name: 'a', rank: 1 }))).toThrow()
  })
})

describe('a change of whole values', () => {
  it('converts only its own type among types of equal shape', () => {
    const [Dollars, Cents] = [z.number(), z.number()]
    const price = change(Dollars, Cents, { up: x => x * 100, down: x => x / 100 })
    const order = (money: z.ZodNumber) => z.object({ price: money, tip: money.min(0).optional(), count: z.number() })
    expectBothWays(
      [order(Dollars), order(Cents)],
      [price],
      { price: 2, tip: 1, count: 3 },
      { price: 200, tip: 100, count: 3 }
    )
  })

  it('converts a union within a union, which arktype flattens', () => {
    const [Old, New] = [type("'low' | 'high'"), type('1 | 2')]
    const rank = change(Old, New, { up: x => (x === 'low' ? 1 : 2), down: x => (x === 1 ? 'low' : 'high') })
    expectBothWays([Old.or('null').array(), New.or('null').array()], [rank], ['high', null], [2, null])
  })

  it('converts the keys of a record', () => {
    const [Old, New] = [z.string(), z.string().startsWith('#')]
    const tag = change(Old, New, { up: x => `#${x}`, down: x => x.slice(1) })
    expectBothWays([z.record(Old, z.int()), z.record(New, z.int())], [tag], { a: 1 }, { '#a': 1 })
  })

  it('converts a type that cannot be inspected', () => {
    const [Old, New] = [json<{ a: number }>(), json<{ b: number }>()]
    expectBothWays(
      [Old, New],
      [change(Old, New, { up: x => ({ b: x.a }), down: x => ({ a: x.b }) })],
      { a: 1 },
      { b: 1 }
    )
  })
})
