// Random types that can be built with each validation library, and random values for them. Nothing here uses Instar's readers or samples.

import type { ResultSchema } from '@instar/simulator-runtime'
import { type as arktype2 } from 'arktype'
import { type as arktype3 } from 'arktype-3'
import * as fc from 'fast-check'
import * as v from 'valibot'
import { z as zod46 } from 'zod'
import { z as zod43 } from 'zod-4.3'
import { sampleArbitrary } from '@instar/check/sample'

type Zod = typeof zod46
type Valibot = v.GenericSchema

/** Each leaf has its spelling in zod, valibot and arktype. A library without such a type has a similar one. */
const leaves = {
  string: [(z: Zod) => z.string(), v.string(), 'string'],
  short: [(z: Zod) => z.string().max(2), v.pipe(v.string(), v.maxLength(2)), 'string <= 2'],
  pattern: [(z: Zod) => z.string().regex(/^a/), v.pipe(v.string(), v.regex(/^a/)), /^a/],
  anyCase: [(z: Zod) => z.string().regex(/^a/i), v.pipe(v.string(), v.regex(/^a/i)), /^a/i],
  url: [(z: Zod) => z.url(), v.pipe(v.string(), v.url()), 'string.alpha'],
  httpUrl: [(z: Zod) => z.httpUrl(), v.pipe(v.string(), v.url(), v.startsWith('http')), 'string.digits'],
  datetime: [(z: Zod) => z.iso.datetime(), v.pipe(v.string(), v.isoDateTime()), 'string.date.iso'],
  offset: [(z: Zod) => z.iso.datetime({ offset: true }), v.pipe(v.string(), v.isoTimestamp()), 'string.email'],
  number: [(z: Zod) => z.number(), v.number(), 'number'],
  coerced: [
    (z: Zod) => z.coerce.number(),
    v.pipe(v.unknown(), v.transform(Number), v.number()),
    'string.numeric.parse'
  ],
  int: [(z: Zod) => z.int(), v.pipe(v.number(), v.integer()), 'number.integer'],
  positive: [(z: Zod) => z.number().positive(), v.pipe(v.number(), v.gtValue(0)), 'number > 0'],
  boolean: [(z: Zod) => z.boolean(), v.boolean(), 'boolean'],
  a: [(z: Zod) => z.literal('a'), v.literal('a'), "'a'"],
  ab: [(z: Zod) => z.enum(['a', 'b']), v.picklist(['a', 'b']), "'a' | 'b'"],
  undefined: [(z: Zod) => z.undefined(), v.undefined(), 'undefined'],
  unknown: [(z: Zod) => z.unknown(), v.unknown(), 'unknown']
} as const

const wrappers = ['optional', 'exact', 'undefinedable', 'nullable', 'default', 'catch', 'required', 'array'] as const
const records = ['record', 'recordOfA', 'recordOfAB', 'partialRecord'] as const
const groups = ['object', 'strict', 'loose', 'tuple', 'union'] as const

/** A type that is independent of a library. */
export interface RandomType {
  readonly kind: keyof typeof leaves | (typeof wrappers | typeof records | typeof groups)[number]
  readonly parts: readonly RandomType[]
}

const isLeaf = (kind: string): kind is keyof typeof leaves => kind in leaves
const toFields = <T>(parts: readonly T[]) => Object.fromEntries(parts.map((part, i) => ['abc'.charAt(i), part]))

function createType(depth: number): fc.Arbitrary<RandomType> {
  const leaf = fc
    .constantFrom(...(Object.keys(leaves) as Array<keyof typeof leaves>))
    .map(kind => ({ kind, parts: [] }))
  if (depth === 0) return leaf
  const part = createType(depth - 1)
  return fc.oneof(
    leaf,
    fc.record({ kind: fc.constantFrom(...wrappers, ...wrappers, ...records), parts: fc.tuple(part) }),
    fc.record({ kind: fc.constantFrom(...groups), parts: fc.array(part, { minLength: 1, maxLength: 2 }) })
  )
}

/** An object with one or two fields of random types. */
export const randomType = fc.record({
  kind: fc.constant('object' as const),
  parts: fc.array(createType(2), { minLength: 1, maxLength: 2 })
})

/** Changes one place of a type, as an author might. */
export function mutate(type: RandomType): fc.Arbitrary<RandomType> {
  const { kind, parts } = type
  const family = [wrappers, records, groups].find(each => (each as readonly string[]).includes(kind))
  const nested = parts.map((part, i) => ({
    weight: 4,
    arbitrary: mutate(part).map(changed => ({ kind, parts: parts.with(i, changed) }))
  }))
  return fc.oneof(
    family ? fc.constantFrom(...family).map(other => ({ kind: other, parts })) : createType(0),
    fc.constantFrom(...wrappers).map(wrapper => ({ kind: wrapper, parts: [type] })),
    family === groups ? createType(1).map(part => ({ kind, parts: [...parts, part] })) : fc.constant(parts[0] ?? type),
    ...nested
  )
}

const scalars = [
  undefined,
  null,
  true,
  0,
  1,
  1.5,
  '',
  'a',
  'b',
  'A',
  'abc',
  '1',
  'a@b.org',
  'https://a.org',
  'ftp://a.org'
]
const dates = ['2026-01-01T00:00', '2026-01-01T00:00:00Z', '2026-01-01T00:00:00+02:00']

function thinOut<T>(values: readonly T[], count: number): T[] {
  return values.length <= count ? [...values] : sampleArbitrary(fc.constantFrom(...values), count, 1)
}

/** Returns values that resemble those of a type. Many of them are valid. */
export function listValues({ kind, parts }: RandomType): unknown[] {
  const [first = [], ...others] = parts.map(listValues)
  if (isLeaf(kind)) return [...scalars, ...dates]
  if (kind === 'array') return [[], ...first.map(each => [each])]
  if (kind === 'union') return [first, ...others].flat()
  if (kind.toLowerCase().includes('record')) return [{}, ...first.flatMap(a => [{ a }, { a, b: a }])]
  if ((wrappers as readonly string[]).includes(kind)) return [undefined, null, 1, ...first]
  const rows = others.reduce<unknown[][]>(
    (all, values) => thinOut(all, 60).flatMap(row => [row, ...thinOut(values, 60).map(value => [...row, value])]),
    first.map(each => [each])
  )
  const some = [[], ...thinOut(rows, 400)]
  return kind === 'tuple' ? some : some.flatMap(row => [toFields(row), { ...toFields(row), z: 1 }])
}

function buildZod(z: Zod, { kind, parts }: RandomType): zod46.ZodType {
  if (isLeaf(kind)) return leaves[kind][0](z)
  const all = parts.map(part => buildZod(z, part))
  const [only] = all as [zod46.ZodType]
  return {
    optional: () => only.optional(),
    exact: () => only.exactOptional(),
    undefinedable: () => z.union([only, z.undefined()]),
    nullable: () => only.nullable(),
    default: () => only.default('a'),
    catch: () => only.catch('a'),
    required: () => only.nonoptional(),
    array: () => z.array(only),
    record: () => z.record(z.string(), only),
    recordOfA: () => z.record(z.enum(['a']), only),
    recordOfAB: () => z.record(z.enum(['a', 'b']), only),
    partialRecord: () => z.partialRecord(z.enum(['a', 'b']), only),
    object: () => z.object(toFields(all)),
    strict: () => z.strictObject(toFields(all)),
    loose: () => z.looseObject(toFields(all)),
    tuple: () => z.tuple(all as [zod46.ZodType]),
    union: () => z.union(all)
  }[kind]()
}

function buildValibot({ kind, parts }: RandomType): Valibot {
  if (isLeaf(kind)) return leaves[kind][1]
  const all = parts.map(buildValibot)
  const [only] = all as [Valibot]
  return {
    optional: () => v.optional(only),
    exact: () => v.exactOptional(only),
    undefinedable: () => v.undefinedable(only),
    nullable: () => v.nullable(only),
    // valibot validates a default, so an invalid one makes the field required. Only the samples can see that.
    default: () => v.optional(only, v.is(only, 'a') ? 'a' : undefined),
    catch: () => v.fallback(only, 'a'),
    required: () => v.nonOptional(only),
    array: () => v.array(only),
    record: () => v.record(v.string(), only),
    recordOfA: () => v.record(v.picklist(['a']), only),
    recordOfAB: () => v.record(v.picklist(['a', 'b']), only),
    partialRecord: () => v.objectWithRest({}, only),
    object: () => v.object(toFields(all)),
    strict: () => v.strictObject(toFields(all)),
    loose: () => v.looseObject(toFields(all)),
    tuple: () => v.tuple(all),
    union: () => v.union(all)
  }[kind]()
}

/** Returns the definition of a type in arktype's notation. Only a field or an item can be optional or have a default there. */
function defineArktype({ kind, parts }: RandomType): unknown {
  if (isLeaf(kind)) return leaves[kind][2]
  const [only, ...others] = parts.map(defineArktype)
  const members = parts.map(part => {
    const inner = defineArktype(part)
    if (part.kind === 'default') return [inner, '=', 'a']
    return part.kind === 'optional' || part.kind === 'exact' ? [inner, '?'] : inner
  })
  if (kind === 'undefinedable' || kind === 'nullable') return [only, '|', kind === 'nullable' ? 'null' : 'undefined']
  if (kind === 'union') return others.reduce((all, each) => [all, '|', each], only)
  if (kind === 'array') return [only, '[]']
  if (kind === 'tuple') return members
  if (kind.toLowerCase().includes('record')) return { [kind === 'record' ? '[string]' : '[/^a/]']: only }
  if (kind !== 'object' && kind !== 'strict' && kind !== 'loose') return only
  return { ...toFields(members), '+': { object: 'delete', strict: 'reject', loose: 'ignore' }[kind] }
}

/** Builds a type with each library. arktype throws for some types, such as a default that is not valid. */
export const libraries: Readonly<Record<string, (type: RandomType) => ResultSchema>> = {
  'zod 4.3': type => buildZod(zod43 as unknown as Zod, type),
  'zod 4.6': type => buildZod(zod46, type),
  valibot: buildValibot,
  'arktype 2': type => arktype2.raw(defineArktype(type)),
  'arktype 3': type => arktype3.raw(defineArktype(type)) as ResultSchema
}
