import type { ResultSchema } from '@instar/simulator-runtime'
import { type } from 'arktype'
import * as v from 'valibot'
import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { z as zod43 } from 'zod-4.3'
import * as mini from 'zod/mini'
import { compareContracts, diffContracts } from '../src/contract-facts.js'
import { compareValidators } from '../src/validators/compare-validators.js'
import { contractWith, judge, summarize } from './validator-verdict.js'

// The compiler cannot relate the types of two releases.
const oldZod = zod43 as unknown as typeof z
const text = z.string()
const field = (a: z.ZodType) => z.object({ a })
const valibotField = (a: v.GenericSchema) => v.object({ a })
const parsed = v.pipe(v.string(), v.transform(Number))
const validate = (validator: unknown, value: unknown) => {
  const result = (validator as ResultSchema)['~standard'].validate(value) as { value?: unknown; issues?: unknown }
  return result.issues === undefined ? result.value : 'refused'
}

/** Each row has the old type, the new type, and a value that proves the difference. */
const narrowings: Record<string, readonly [unknown, unknown, unknown]> = {
  'a new key of a record': [z.record(z.enum(['a']), text), z.record(z.enum(['a', 'b']), text), { a: '' }],
  'partialRecord to record': [z.partialRecord(z.enum(['a']), text), z.record(z.enum(['a']), text), {}],
  'partialRecord to record, with values of any type': [
    z.partialRecord(z.enum(['a']), z.unknown()),
    z.record(z.enum(['a']), z.unknown()),
    {}
  ],
  'a new key of a record with values of any type': [
    z.record(z.enum(['a']), z.any()),
    z.record(z.enum(['a', 'b']), z.any()),
    { a: 1 }
  ],
  "a record's optional value to a union with undefined": [
    z.record(z.enum(['a']), text.optional()),
    z.record(z.enum(['a']), z.union([text, z.undefined()])),
    {}
  ],
  'a new key of a record with exactOptional values': [
    z.record(z.enum(['a']), text.exactOptional()),
    z.record(z.enum(['a', 'b']), text.exactOptional()),
    { a: '' }
  ],
  'looseRecord to record': [z.looseRecord(z.email(), text), z.record(z.email(), text), { a: '' }],
  'datetime without offset': [z.iso.datetime({ offset: true }), z.iso.datetime(), '2026-01-01T00:00:00+02:00'],
  'datetime without local': [mini.iso.datetime({ local: true }), mini.iso.datetime(), '2026-01-01T00:00:00'],
  'a precision': [z.iso.time(), z.iso.time({ precision: 0 }), '12:00:00.5'],
  'url to httpUrl': [z.url(), z.httpUrl(), 'ftp://example.org'],
  'a host name': [z.httpUrl(), z.url({ protocol: /^https?$/, hostname: /^a\.org$/ }), 'http://b.org'],
  'uuid to uuidv4': [z.uuid(), z.uuidv4(), '6f0f6a5e-3c8e-7d51-9c4f-0d5b8a4c1a01'],
  'the algorithm of a token': [z.jwt(), z.jwt({ alg: 'RS256' }), 'eyJhbGciOiJIUzI1NiJ9.e30.YQ'],
  'an own pattern of email': [z.email(), z.email({ pattern: /@a\.org$/ }), 'a@b.org'],
  'the pattern of an own format': [z.stringFormat('id', /^a/), z.stringFormat('id', /^aa/), 'a'],
  'a dropped coerce': [z.coerce.number(), z.number(), '1'],
  'a dropped catch': [field(text.optional().catch('')), field(text.optional()), { a: 1 }],
  'a dropped preprocess': [z.preprocess(String, text), text, 1],
  'required()': [field(z.unknown().optional()), field(z.unknown().optional()).required(), {}],
  'optional to a union with undefined': [field(text.optional()), field(z.union([text, z.undefined()])), {}],
  'optional to exactOptional': [field(text.optional()), field(text.exactOptional()), { a: undefined }],
  'a new field of any type': [z.object({}), field(z.unknown()), {}],
  'a new argument of any type': [z.tuple([]), z.tuple([z.unknown()]), []],
  'another default': [field(z.int().default(1)), field(z.int().default(2)), {}],
  'a default for an optional field': [field(text.optional()), field(text.default('a')), {}],
  'union to xor': [z.union([text, z.email()]), z.xor([text, z.email()]), 'a@b.org'],
  'the second type of a pipe': [text.pipe(text), text.pipe(text.max(1)), 'aa'],
  'a part of an intersection': [text.and(text.max(5)), text.and(text.max(1)), 'aa'],
  'a field that was always null': [field(z.null()), field(text), { a: null }],
  'object to strictObject': [z.object({}), z.strictObject({}), { a: 1 }],
  'valibot: a dropped fallback': [v.fallback(v.string(), ''), v.string(), 1],
  'valibot: optional to undefinedable': [
    valibotField(v.optional(v.string())),
    valibotField(v.undefinedable(v.string())),
    {}
  ],
  'valibot: a new field of any type': [v.object({}), valibotField(v.unknown()), {}],
  'valibot: tuple to strictTuple': [v.tuple([]), v.strictTuple([]), [1]],
  'valibot: another default': [v.optional(v.number(), 1), v.optional(v.number(), 2), undefined],
  'valibot: a dropped default of null': [v.nullable(v.number(), 1), v.nullable(v.number()), null],
  'valibot: a rule after a transform': [parsed, v.pipe(parsed, v.maxValue(1)), '2'],
  'valibot: fewer hash algorithms': [
    v.pipe(v.string(), v.hash(['crc32', 'md5'])),
    v.pipe(v.string(), v.hash(['md5'])),
    '01234567'
  ],
  'arktype: a dropped flag': [type(/^a$/i), type(/^a$/), 'A'],
  'arktype: a key that is no longer optional': [type({ 'a?': 'string' }), type({ a: 'string | undefined' }), {}],
  'arktype: a new field of any type': [type({}), type({ a: 'unknown' }), {}],
  'arktype: another default': [type({ a: 'number = 1' }), type({ a: 'number = 2' }), {}],
  'arktype: a longer tuple': [type(['1', '...', '2[]']), type(['1', '...', '2[]']).atLeastLength(2), [1]],
  'arktype: the second type of a morph': [
    type('string.numeric.parse'),
    type('string.numeric.parse').to('number < 2'),
    '2'
  ]
}

describe.each(Object.entries(narrowings))('%s', (_, [old, next, proof]) => {
  it('is a difference for the readers', () => {
    expect(validate(old, proof)).not.toBe('refused')
    expect(validate(next, proof)).not.toEqual(validate(old, proof))
    expect(judge(contractWith(old), contractWith(next))).toBe('refused')
  })

  it('is a difference for the real validators', async () => {
    const found = await compareValidators(contractWith(old), contractWith(next))
    expect(found.filter(each => !each.isWidening)).not.toEqual([])
  })
})

const harmlessEdits: Array<[string, unknown, unknown, ReturnType<typeof judge>]> = [
  ['an offset', z.iso.datetime(), z.iso.datetime({ offset: true }), 'wider patch'],
  ['httpUrl to url', z.httpUrl(), z.url(), 'wider patch'],
  ['coerce', z.number(), z.coerce.number(), 'wider patch'],
  ['strictObject to object', z.strictObject({}), z.object({}), 'wider patch'],
  ['a dropped format with its options', z.iso.datetime({ offset: true }), text, 'extension'],
  ['a default for a required field', field(text), field(text.default('a')), 'extension'],
  ['a new field with a default', type({}), type({ a: 'number = 1' }), 'extension'],
  ['a new optional field of any type', z.object({}), field(z.unknown().optional()), 'extension'],
  ['a new field of any type in zod 4.3', oldZod.object({}), oldZod.object({ a: oldZod.unknown() }), 'extension'],
  [
    'a new key of a partial record',
    z.partialRecord(z.enum(['a']), text),
    z.partialRecord(z.enum(['a', 'b']), text),
    'extension'
  ],
  [
    'another message',
    text.min(1, 'a').describe('a'),
    text.min(1, { error: 'b', abort: true }).meta({ id: 'b' }),
    'same'
  ],
  [
    'another order',
    z.union([z.iso.time(), z.iso.time({ precision: 0 })]),
    z.union([z.iso.time({ precision: 0 }), z.iso.time()]),
    'same'
  ],
  [
    'a default from the clock',
    z.date().default(() => new Date()),
    z.date().default(() => new Date(Date.now() + 1)),
    'same'
  ],
  ['a random default', text.default(() => crypto.randomUUID()), text.default(() => crypto.randomUUID()), 'same'],
  [
    'another library',
    field(text.max(3).default('a')),
    valibotField(v.optional(v.pipe(v.string(), v.maxLength(3)), 'a')),
    'same'
  ]
]

it.each(harmlessEdits)('accepts %s in the arguments', (_, old, next, verdict) => {
  expect(judge(contractWith(old), contractWith(next))).toBe(verdict)
})

it('refuses more values in a result, unless the validator repairs them', () => {
  const returning = (result: z.ZodType) => contractWith(z.tuple([]), result)
  expect(judge(returning(z.iso.datetime()), returning(z.iso.datetime({ offset: true })))).toBe('refused')
  expect(judge(returning(z.number()), returning(z.coerce.number()))).toBe('wider patch')
})

it('finds a narrowing beside an addition, and shows it in the diff', () => {
  const [old, next] = [field(z.url()), field(z.httpUrl()).extend({ b: text.optional() })].map(each =>
    summarize(contractWith(z.tuple([each])))
  ) as [never, never]
  expect(compareContracts(old, next).ofValidators[0]).toMatchObject({ method: 'put', path: 'put(0).a' })
  expect(diffContracts(old, next).map(each => each.text)).toEqual([
    '+ field b, optional',
    '~ put(0).a has a new option (protocol /^https?$/)',
    '~ put(0).a has a new option (hostname domain)'
  ])
})

it('sees that an update of zod makes a key required', () => {
  const [old, next] = [oldZod.object({ a: oldZod.unknown() }), field(z.unknown())].map(each =>
    summarize(contractWith(each))
  )
  expect(old?.methods).toEqual(next?.methods)
  expect(compareContracts(old as never, next as never).ofValidators).toEqual([
    { method: 'put', path: 'put.a', what: 'can no longer be absent' }
  ])
})

it('takes an option that it does not know for a difference in both directions', () => {
  const [plain, future] = [text, new z.ZodString({ type: 'string', future: 1 } as never)].map(each =>
    contractWith(each)
  )
  expect([judge(plain as never, future as never), judge(future as never, plain as never)]).toEqual([
    'refused',
    'refused'
  ])
})

it('compares the JSON Schemas of validators that it cannot inspect', () => {
  const foreign = (schema: object) =>
    contractWith({
      '~standard': { version: 1, vendor: 'own', validate: () => ({}), jsonSchema: { input: () => schema } }
    })
  expect(judge(foreign({ maxItems: 2 }), foreign({ maxItems: 2, title: 'a' }))).toBe('uncompared')
  expect(judge(foreign({ maxItems: 2 }), foreign({ maxItems: 1 }))).toBe('refused')
})
