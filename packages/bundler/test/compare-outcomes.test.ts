import { change, post, defineContract, type Change } from '@instar/simulator-runtime'
import { expect, it } from 'vitest'
import { z } from 'zod'
import { z as oldZod } from 'zod-4.3'
import { compareValidators } from '../src/validators/compare-validators.js'
import { contractWith } from './validator-verdict.js'

const text = z.string()

async function list(...args: Parameters<typeof compareValidators>): Promise<string[]> {
  const found = await compareValidators(...args)
  return found.map(({ path, what, isWidening }) => `${isWidening ? '+ ' : ''}${path} ${what}`)
}
const compareArguments = (old: z.ZodType, next: z.ZodType, changes?: Change[]) =>
  list(contractWith(z.tuple([old])), contractWith(z.tuple([next])), changes && { changes })
const compareResults = (old: z.ZodType, next: z.ZodType) =>
  list(contractWith(z.tuple([]), old), contractWith(z.tuple([]), next))

const span = z.object({ from: z.int(), to: z.int() })
const id = text.regex(/^id-\d{4}$/)
const throwIfEmpty = (value: string): boolean => JSON.parse(value === '' ? value : 'true') as boolean

it.each<[string, z.ZodType, z.ZodType]>([
  ['put(0) now refuses "../a" (no dots)', text, text.refine(each => !each.startsWith('..'), 'no dots')],
  [
    'put(0) now refuses "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa… of length 100 (long)',
    text.max(100),
    text.max(100).refine(each => each.length !== 100, 'long')
  ],
  ['put(0) now refuses { from: 2, to: 1 } (order)', span, span.refine(each => each.from <= each.to, 'order')],
  ['put(0) now refuses "" (async)', text, text.refine(each => Promise.resolve(each !== ''), 'async')],
  ['put(0) now refuses "" (it throws SyntaxError: Unexpected end of JSON input)', text, text.refine(throwIfEmpty)],
  [
    'put(0) now turns " A b" into "A b", and not into " A b"',
    z.string().transform(String),
    z.string().transform(each => each.replace(/^ A/, 'A'))
  ],
  [
    'put(0).a[] now turns 1 into 3, and not into 2',
    z.object({ a: z.array(z.int().transform(n => n + 1)) }),
    z.object({ a: z.array(z.int().transform(n => n + 2)) })
  ],
  ['+ put(0) now accepts ""', text.refine(Boolean), text.refine(() => true)]
])('finds a difference in code: %s', async (expected, old, next) => {
  expect(await compareArguments(old, next)).toEqual([expected])
})

it('generates values for a pattern, so that it reaches a rule of the whole object', async () => {
  const old = z.object({ id, note: text.optional() })
  expect(
    await compareArguments(
      old,
      old.refine(each => each.note !== undefined)
    )
  ).toEqual([expect.stringMatching(/^put\(0\) now refuses \{ id: "id-\d{4}" \}/)])
})

it('compares the other fields of an object for which it finds no valid value', async () => {
  const create = (note: z.ZodType) => z.object({ secret: text.refine(each => each === 'sesame'), note })
  expect(await compareArguments(create(text), create(text.refine(Boolean)))).toEqual([
    'put(0).note now refuses "" (Invalid input)'
  ])
})

it('finds what an update of zod refuses', async () => {
  const create = (lib: typeof z) => contractWith(lib.tuple([lib.object({ at: lib.iso.datetime() })]))
  expect(await list(create(oldZod as never), create(z))).toEqual([
    'put(0).at now refuses "2026-01-31T12:30Z" (Invalid ISO datetime)'
  ])
})

it.each<[string, () => z.ZodType]>([
  [
    'random defaults',
    () => z.object({ id: text.default(() => crypto.randomUUID()), n: z.number().default(Math.random) })
  ],
  ['the clock', () => z.object({}).transform(() => ({ at: new Date(), tick: performance.now() }))],
  [
    'a transform that changes its input',
    () => z.preprocess(value => (Array.isArray(value) ? value.push(1) : 0), z.int())
  ],
  [
    'instances of a class',
    () =>
      text.transform(
        name =>
          new (class {
            name = name
          })()
      )
  ],
  ['recursive types', () => z.json()]
])('finds no difference between equal validators with %s', async (_, create) => {
  expect(await compareArguments(create(), create())).toEqual([])
})

it('sees a changed default beside a random one', async () => {
  const create = (n: number) => z.object({}).transform(() => ({ id: crypto.randomUUID(), n }))
  expect(await compareArguments(create(1), create(2))).toHaveLength(1)
})

it('allows the additions of an extension', async () => {
  const [old, next] = [z.strictObject({ a: text.max(1) }), z.strictObject({ a: text.max(1), b: z.int().default(1) })]
  const extended = contractWith(z.tuple([next.extend({ a: text }), text.default('')]), next)
  expect(await list(contractWith(z.tuple([old]), old), extended)).toEqual([])
})

it('takes a result that old callers would refuse for a narrowing', async () => {
  expect(await compareResults(text.refine(Boolean), text)).toEqual(['put() now accepts ""'])
  expect(await compareResults(z.number(), z.coerce.number())).toEqual(['+ put() now accepts true'])
})

it('compares the query and the body of a route', async () => {
  const create = (a: z.ZodType) => defineContract('Box', { put: post('/a', z.object({ a }), text) })
  expect(await list(create(text), create(text.refine(Boolean)))).toEqual([
    'put(0).body.a now refuses "" (Invalid input)'
  ])
})

it('compares only the parts of a derived upgrade that no change converts', async () => {
  const Old = z.object({ link: z.url(), price: z.coerce.number(), size: z.int().max(9) })
  const New = z.object({ href: z.httpUrl(), price: z.number(), size: z.int().max(5) })
  const up = (old: z.input<typeof Old>) => ({ price: Number(old.price) * 100, size: Math.min(old.size, 5) })
  const changes = [change(Old, New, { renamed: { link: 'href' }, up, down: next => ({ price: next.price / 100 }) })]
  const found = await compareArguments(Old, New, changes)
  expect(new Set(found.map(each => each.split(' ')[0]))).toEqual(new Set(['put(0).link']))
})
