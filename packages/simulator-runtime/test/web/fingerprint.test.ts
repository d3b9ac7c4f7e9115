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
