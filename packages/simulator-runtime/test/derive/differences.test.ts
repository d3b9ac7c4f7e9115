import type { StandardSchemaV1 } from '@standard-schema/spec'
import { type } from 'arktype'
import * as v from 'valibot'
import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { z as zod3 } from 'zod/v3'
import {
  compareContractTypes,
  deriveExtension,
  serialiseContractTypes,
  type DeriveOptions,
  type SerialisedContractTypes
} from '../../src/definition/derive/derive.js'
import { change, command, get, json, post, query, type ArgumentsSchema, type Contract } from '../../src/index.js'
import { contract, contractReturning, derive } from './builders.js'

/** Compares two contracts as the build does, which gets their types from two processes. */
function compare(old: Contract, next: Contract): string[] {
  const sent = (each: Contract) => JSON.parse(JSON.stringify(serialiseContractTypes(each))) as SerialisedContractTypes
  const { additions, differences } = compareContractTypes(sent(old), sent(next))
  return [...additions.map(each => `+ ${each}`), ...differences.map(({ path, what }) => `${path} ${what}`)]
}

const taking = (input: ArgumentsSchema): Contract => contract({ put: command(input, z.void()) })
const text = z.string()

describe('two contracts', () => {
  it.each<[string, ArgumentsSchema, ArgumentsSchema]>([
    ['+ the argument put(1)', z.tuple([text]), z.tuple([text, z.int().default(1)])],
    ['+ the argument put(0)', v.strictTuple([]), v.strictTuple([v.optional(v.number())])],
    ['+ the argument put(0)', type([]), type(['number?'])],
    ['+ the field put(0).b', type([{ a: 'string' }]), type([{ a: 'string', b: 'number = 1' }])],
    ['+ more values of put(0)', z.tuple([text.max(5)]), z.tuple([text.max(9)])],
    ['+ more values of put(0)', z.tuple([z.enum(['a'])]), z.tuple([text])],
    ['+ more values of put(0)', z.tuple([z.int()]), z.tuple([z.number()])],
    ['+ more values of put(0)', type(['number > 0']), type(['number >= 0'])],
    ['+ more values of put(0)', v.strictTuple([v.string()]), v.strictTuple([v.nullable(v.string())])],
    ['put(1) is new and required', z.tuple([text]), z.tuple([text, text])],
    ['put(1) is gone', z.tuple([text, text.optional()]), z.tuple([text])],
    ['put(0) has a higher minimum', v.strictTuple([v.string()]), v.strictTuple([v.pipe(v.string(), v.nonEmpty())])],
    ['put(0) has a new rule (a condition in code)', z.tuple([text]), z.tuple([text.refine(Boolean)])],
    ['put(0) can no longer be "b"', type(["'a' | 'b'"]), type(["'a'"])],
    ['put(0) now refuses undeclared fields', z.tuple([z.object({})]), z.tuple([z.strictObject({})])]
  ])('differ in their arguments: %s', (expected, old, next) => {
    expect(compare(taking(old), taking(next))).toEqual([expected])
  })

  it.each<[string, StandardSchemaV1, StandardSchemaV1]>([
    ['+ the field get()[].b', z.array(z.object({})), z.array(z.object({ b: text.optional() }))],
    ['get().b is new and required', z.object({}), z.object({ b: text })],
    ['get() can now be "b"', z.enum(['a']), z.enum(['b', 'a'])],
    ['get() has a higher maximum', text.max(5), text.max(9)],
    ['get() was string and is number', text.nullable(), z.number().nullable()],
    ['get() cannot be inspected, because z.custom() does not show its structure', z.custom(), z.custom()],
    [
      'get() cannot be inspected, because it comes from zod 3, and Instar reads only zod 4, valibot and arktype',
      zod3.string(),
      text
    ]
  ])('differ in their results: %s', (expected, old, next) => {
    expect(compare(contractReturning(old), contractReturning(next))).toEqual([expected])
  })

  it.each<[string, () => StandardSchemaV1]>([
    ['JSON', () => z.json()],
    ['bytes and dates', () => z.tuple([z.instanceof(Uint8Array), z.date(), z.literal(1n)])],
    ['transforms', () => z.object({ a: text.transform(Number), b: z.preprocess(String, text), c: z.coerce.number() })],
    ['similar options', () => z.union([z.object({ a: text }), z.object({ a: z.int() }), z.email(), z.url()])],
    ['valibot', () => v.pipe(v.string(), v.trim(), v.email(), v.transform(Number), v.minValue(1))],
    ['arktype', () => type({ a: 'string.trim', b: 'Date', c: 'unknown[]', 'd?': 'this' })]
  ])('are the same with equal validators of %s', (_, create) => {
    expect(compare(contractReturning(create()), contractReturning(create()))).toEqual([])
  })

  it('may be the same if only their code differs, so that a patch can add a condition', () => {
    const [old, next] = [taking(z.tuple([text])), taking(z.tuple([text.trim().refine(Boolean)]))]
    const { differences } = compareContractTypes(serialiseContractTypes(old), serialiseContractTypes(next))
    expect(differences.map(each => each.isUncertain)).toEqual([true, true])
  })

  it('differ in a new field that only accepts undefined, but a host still loads such a published extension', () => {
    const [old, next] = [contractReturning(z.object({})), contractReturning(z.object({ meta: z.unknown() }))]
    expect(() => derive(old, next)).toThrow('get().meta is new and required')
    // A host compares contracts in this form, to convert the calls of inherited code.
    expect(compare(old, next)).toEqual(['+ the field get().meta'])
    expect(deriveExtension(old, next).derivation.methods[0]?.result.down({ meta: 1 })).toEqual({})
  })

  it('are the same in two libraries', () => {
    const [old, next] = [
      z.object({ a: text.max(3).optional() }),
      v.object({ a: v.optional(v.pipe(v.string(), v.maxLength(3))) })
    ]
    expect(compare(contractReturning(old), contractReturning(next))).toEqual([])
  })

  it('differ in their methods and routes', () => {
    const [none, body] = [z.tuple([]), z.object({})]
    const old = contract({ a: query(none, text), b: query(none, text), r: get('/r', text), p: post('/p', body, text) })
    const p = post('/p', body.extend({ x: text.optional() }), text)
    expect(compare(old, contract({ b: command(none, text), c: query(none, text), r: get('/s', text), p }))).toEqual([
      '+ the method c',
      '+ the field p(0).body.x',
      'a is gone',
      'b was a query and is a command',
      'r has another HTTP route'
    ])
  })

  it('cannot be compared if a type never ends', () => {
    const endless = (): z.ZodType => z.array(z.lazy(endless))
    expect(compare(contractReturning(endless()), contractReturning(text))[0]).toContain('more than 100 levels')
  })
})

describe('a derived upgrade', () => {
  const Person = z.object({ name: text })
  const Name = z.object({ given: text, family: text })
  const Old = z.object({ title: text, author: Person })
  const New = z.object({ summary: text, author: Name })
  const tracker = (issue: z.ZodType) =>
    contract({ save: command(z.tuple([issue]), z.void()), list: query(z.tuple([]), z.array(issue)) })

  it('lists every unexplained difference with its paths and a stub', () => {
    expect(() => derive(tracker(Old), tracker(New))).toThrow(
      [
        'no change explains these differences:',
        '',
        '  save(0).title is gone (also list()[].title)',
        '  save(0).summary is new and required (also list()[].summary)',
        '    // Old and New are the validators of save(0)',
        "    change(Old, New, { renamed: { title: 'summary' } })",
        '',
        '  save(0).author.name is gone (also list()[].author.name)',
        '  save(0).author.given is new and required (also list()[].author.given)',
        '  save(0).author.family is new and required (also list()[].author.family)',
        '    // Old and New are the validators of save(0).author',
        '    change(Old, New, {',
        '      up: ({ name }) => ({ given: …, family: … }),',
        '      down: ({ given, family }) => ({ name: … })',
        '    })'
      ].join('\n')
    )
  })

  const issue = change(Old, New, {
    up: old => ({ ...old, summary: old.title }),
    down: next => ({ title: next.summary })
  })
  const name = change(Person, Name, { renamed: { name: 'given' }, added: { family: '' } })

  it.each<[string, Partial<DeriveOptions>]>([
    ['save(0).author.name is gone', { changes: [issue] }],
    ['Add this to change 2', { changes: [name, { ...issue, up: () => ({}) }] }],
    ['change 1 needs both functions', { changes: [{ from: Old, to: New, up: () => ({}) }] }],
    ['the first type of change 1 occurs neither', { changes: [{ ...issue, from: New, to: Old }] }],
    ['change 1 and change 2 have the same types', { changes: [name, name] }],
    ['the two types of change 1 are the same', { changes: [{ from: type('number'), to: type('number') }] }],
    ['change 1 has an invalid value for family', { changes: [{ ...name, added: { family: 1 } }] }],
    ['change 1 names given twice', { changes: [{ ...name, added: { given: '' } }] }],
    ['change 1 cannot name fields of its types, because json<T>()', { changes: [{ ...name, to: json() }] }],
    ['each with two validators', { changes: [{ ...name, to: undefined as never }] }],
    [
      '`renamed` names all, which is no method of the new contract: use one of save, list',
      { renamed: { list: 'all' } }
    ],
    ['`past` must have the form', { past: Object as never }],
    ['`stored.issues` must be the old validator', { stored: { issues: undefined as never } }],
    [
      'resembles the old type of change 2',
      { changes: [issue, name], stored: { users: Person.extend({ hash: text }) } }
    ],
    ['resembles the old type of change 1', { changes: [issue, name], stored: { issues: New } }],
    ['resembles the old type of change 1', { changes: [issue, name], stored: { issues: Old.partial() } }],
    ['change 1 adds author, which its old type has too', { changes: [{ ...issue, added: { author: {} } }] }],
    ['stored.ranks can now be null', { changes: [issue, name], stored: { ranks: [text, text.nullable()] } }]
  ])('is refused: %s', (message, options) => {
    expect(() => derive(tracker(Old), tracker(New), options)).toThrow(message)
  })

  it('is refused if a type of equal shape takes the place of a changed one', () => {
    const [Dollars, Cents] = [z.number(), z.number()]
    const changes = [change(Dollars, Cents, { up: x => x * 100, down: x => x / 100 })]
    const [old, next] = [z.object({ price: Dollars, tip: Dollars }), z.object({ price: Cents, tip: z.number() })]
    expect(() => derive(contractReturning(old), contractReturning(next), { changes })).toThrow(
      'get().tip has the old type of change 1 in only one version'
    )
  })

  it('is refused if a type extends one whose change no validator would miss', () => {
    const [Dollars, Cents] = [z.object({ price: z.number() }), z.object({ price: z.number() })]
    const changes = [
      change(Dollars, Cents, { up: x => ({ price: x.price * 100 }), down: x => ({ price: x.price / 100 }) })
    ]
    const offers = (price: typeof Dollars) => contractReturning(z.tuple([price, price.extend({ name: text })]))
    expect(() => derive(offers(Dollars), offers(Cents), { changes })).toThrow(
      'get()[1] is built from the types of change 1'
    )
  })

  it('needs both stored types with arktype, which cannot separate types of equal shape', () => {
    const [Author, Login] = [type({ name: 'string' }), type({ login: 'string' })]
    const changes = [change(Author, Login, { renamed: { name: 'login' } })]
    const deriveWith = (teams: NonNullable<DeriveOptions['stored']>[string]) =>
      derive(contractReturning(Author), contractReturning(Login), { changes, stored: { teams } })
    expect(() => deriveWith(type({ name: 'string' }))).toThrow("name both types, as in stored: { 'teams': [Old, New] }")
    expect(deriveWith([Author, Login]).derivation.stored).toEqual(['teams'])
  })
})
