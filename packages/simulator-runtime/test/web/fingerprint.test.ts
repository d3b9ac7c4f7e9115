import { type } from 'arktype'
import * as v from 'valibot'
import { expect, test } from 'vitest'
import * as z from 'zod'
import * as mini from 'zod/mini'
import { defineContract, query, type ResultSchema } from '../../src/index.js'
import { filterByFingerprint, fingerprintContract } from '../../src/web/fingerprint.js'

const print = (result: ResultSchema) => fingerprintContract(defineContract('A', { get: query(z.tuple([]), result) }))
const tree = (leaf: z.ZodType) => {
  const node: z.ZodType = z.lazy(() => z.object({ leaf, left: node.optional(), right: node.optional() }))
  return node
}
const different = [
  z.string(),
  z.string().max(5),
  z.string().max(6),
  z.email(),
  z.string().optional(),
  z.string().trim(),
  z.int(),
  v.object({ a: v.date() }),
  v.object({ a: v.date(), b: v.optional(v.date()) }),
  v.pipe(v.string(), v.uuid()),
  mini.enum(['a']),
  mini.enum(['a', 'b']),
  mini.array(mini.bigint()),
  mini.tuple([mini.bigint()]),
  type({ a: 'number > 0' }),
  tree(z.string()),
  tree(z.number())
]

test('each change of a type changes the fingerprint, in every library', () => {
  expect(new Set(different.map(print)).size).toBe(different.length)
})

test('the fingerprint stays the same in all releases, because open pages compute it too', () => {
  expect(
    print(z.tuple([z.record(z.string(), z.email()), tree(z.int().max(5)), z.string().trim()]))
  ).toMatchInlineSnapshot(`"22a63be918b5fee1f3705223502245f5"`)
  expect(different.map(each => print(each).slice(-4)).join('')).toMatchInlineSnapshot(
    `"bf70636dcc1bfbe0d25dc18691f4018e540cb87352fdd471d32943df4facaa88064f"`
  )
})

test('order, descriptions and shared validators do not change the fingerprint', () => {
  const kind = z.enum(['x', 'y']).describe('a kind')
  const reordered = mini.object({ b: mini.enum(['y', 'x']), a: mini.union([mini.literal('x'), mini.literal('y')]) })
  expect(print(z.object({ a: kind, b: kind }))).toBe(print(reordered))
})

test('a rule in code matters only if two contracts differ in nothing else', () => {
  const [plain, trimmed] = [{ fingerprint: print(z.string()) }, { fingerprint: print(z.string().trim()) }]
  expect(filterByFingerprint([trimmed], plain.fingerprint)).toEqual([trimmed])
  expect(filterByFingerprint([trimmed, plain], plain.fingerprint)).toEqual([plain])
})

test('the options that only the build compares leave the fingerprint of Instar 0.5.0 as it is', () => {
  const types = [
    z.object({ a: z.unknown(), b: z.string().exactOptional(), c: z.int().default(1), d: z.int().catch(0) }).required(),
    z.record(z.enum(['a', 'b']), z.coerce.number()),
    z.tuple([z.iso.datetime({ offset: true }), z.httpUrl(), z.uuidv4(), z.email({ pattern: /a/ })]),
    z.strictObject({ a: z.xor([z.string(), z.null()]), b: z.preprocess(String, z.string().pipe(z.email())) }),
    v.tuple([v.fallback(v.string(), ''), v.undefinedable(v.number()), v.pipe(v.string(), v.hash(['md5']))]),
    type({ a: /a/i, b: 'unknown', c: 'number = 1', d: 'string.numeric.parse' })
  ]
  expect(types.map(print)).toEqual([
    '5c396e9e3757684b5c396e9e3757684b',
    '944322d91b11a261944322d91b11a261',
    '6d0673d1270ef6fe6d0673d1270ef6fe',
    '7db7937f8928fcb57db7937f8928fcb5',
    '8d756cf6ec7fe41e8d756cf6ec7fe41e',
    '646b45f6f41c55e0646b45f6f41c55e0'
  ])
})
