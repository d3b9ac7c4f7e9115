import type { StandardSchemaV1 } from '@standard-schema/spec'
import { type } from 'arktype'
import * as v from 'valibot'
import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import * as mini from 'zod/mini'
import { compareContractTypes, serialiseContractTypes } from '../../src/definition/derive/derive.js'
import { change, command, json, revision } from '../../src/index.js'
import { fingerprintContract } from '../../src/web/fingerprint.js'
import { contract, contractReturning, convertersBetween, derive } from '../derive/builders.js'

const toCents = { up: (dollars: number) => dollars * 100, down: (cents: number) => cents / 100 }
const listDifferences = (old: StandardSchemaV1, next: StandardSchemaV1) =>
  compareContractTypes(
    serialiseContractTypes(contractReturning(old)),
    serialiseContractTypes(contractReturning(next))
  ).differences.map(({ path, what }) => `${path} ${what}`)

type Wrap = (price: never) => StandardSchemaV1

describe.for<[library: string, create: () => StandardSchemaV1<number>, wrap: Wrap]>([
  ['zod', () => z.int(), (price: z.ZodInt) => z.object({ price: price.min(0).describe('the price').nullable() })],
  ['zod/mini', () => mini.int(), (price: mini.ZodMiniInt) => mini.object({ price: mini.nullable(price) })],
  [
    'valibot',
    () => v.number(),
    (price: v.NumberSchema<undefined>) => v.object({ price: v.pipe(price, v.minValue(0)) })
  ],
  ['arktype', () => type('number'), (price: type<number>) => type({ price: price.or('null') })]
])('a revision of a type of %s', ([, create, wrap]) => {
  const [Dollars, Cents] = [create(), revision(2, create())]
  const [Old, New] = [wrap(Dollars as never), wrap(Cents as never)]

  it('accepts the same values', async () => {
    expect(await New['~standard'].validate({ price: 5 })).toMatchObject({ value: { price: 5 } })
    expect((await Cents['~standard'].validate('5')).issues).toBeDefined()
  })

  it('changes the fingerprint, and leaves the original as it is', () => {
    const fingerprintOf = (price: StandardSchemaV1) => fingerprintContract(contractReturning(wrap(price as never)))
    const original = create()
    const all = [revision(2, original), revision(3, original), original, Dollars].map(fingerprintOf)
    expect(new Set(all.map(each => each.slice(0, 16))).size).toBe(3)
  })

  it('needs a change, in both directions', () => {
    expect(listDifferences(Old, New)).toEqual(['get().price now has revision 2'])
    expect(listDifferences(New, Old)).toEqual(['get().price has lost its revision 2'])
    expect(listDifferences(New, wrap(revision(2, create()) as never))).toEqual([])
    expect(convertersBetween(Old, New, change(Dollars, Cents, toCents)).up({ price: 5 })).toEqual({ price: 500 })
  })
})

it.for<[string, StandardSchemaV1, (type: never) => StandardSchemaV1]>([
  ['an enum of zod', z.enum(['a', 'b']), (each: z.ZodType) => each.optional()],
  ['an object of zod', z.object({ a: z.int(), b: z.int() }), (each: z.ZodObject) => each.omit({ b: true }).partial()],
  ['a union of arktype', type("'a' | 'b'"), (each: type<string>) => each.or('number')],
  ['an object of arktype', type({ a: 'number' }), (each: type<object>) => each.array()],
  ['an object of valibot', v.object({ a: v.number() }), (each: never) => v.partial(each)]
])('%s keeps its revision in a type that is built from it', ([, original, build]) => {
  expect(listDifferences(build(original as never), build(revision(2, original) as never))).not.toEqual([])
})

it('lets a change of one field explain the revision of its object', () => {
  const [Dollars, Cents] = [z.number(), z.number()]
  const [Old, New] = [z.object({ price: Dollars }), revision(2, z.object({ price: Cents }))]
  expect(convertersBetween(Old, New, change(Dollars, Cents, toCents)).up({ price: 5 })).toEqual({ price: 500 })
})

it('finds a place where the new contract has a plain number instead of the revised type', () => {
  const [Dollars, Cents] = [z.number(), revision(2, z.number())]
  const taking = (...types: [z.ZodType, z.ZodType]) => contract({ pay: command(z.tuple(types), z.void()) })
  expect(() =>
    derive(taking(Dollars, Dollars), taking(Cents, z.number()), { changes: [change(Dollars, Cents, toCents)] })
  ).toThrow('pay(1) has the old type of change 1 in only one version')
})

it('says what to do about a wrong number or library', () => {
  expect(() => revision(1, z.number())).toThrow('revision(2, z.number())')
  expect(() => revision(z.number() as never, 2 as never)).toThrow('revision(2, z.number())')
  expect(() => revision(2, json())).toThrow('rename the field instead')
})
