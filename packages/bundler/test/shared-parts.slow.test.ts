import { change, collection, defineClass, defineUpgrade } from '@instar/simulator-runtime'
import { describe, expect, it } from 'vitest'
import * as v from 'valibot'
import { z } from 'zod'
import { compareCollections, summarizeCollections } from '../src/collection-facts.js'
import { describeFingerprintGap } from '../src/contract-facts.js'
import { extractModuleMetadata } from '../src/module-metadata.js'
import { compareValidators } from '../src/validators/compare-validators.js'
import { contractWith, summarize } from './validator-verdict.js'

/** Each function adds a level that uses the level below it twice. Written out as a tree, such a type doubles with each level. */
const levels = {
  'required fields': (part: z.ZodType) => z.object({ a: part, b: part }),
  'optional fields': (part: z.ZodType) => z.object({ a: part.optional(), b: part.optional() }),
  lists: (part: z.ZodType) => z.object({ a: z.array(part), b: z.array(part) }),
  tuples: (part: z.ZodType) => z.tuple([part, part]),
  'unions of objects': (part: z.ZodType) => z.union([z.object({ a: part }), z.object({ b: part })]),
  'nested unions': (part: z.ZodType) => z.union([part, part.nullable()])
}

function nest<T>(innermost: T, count: number, addLevel: (part: T) => T): T {
  return count === 0 ? innermost : addLevel(nest(innermost, count - 1, addLevel))
}
const nestRequired = (innermost: z.ZodType, count: number) => nest(innermost, count, levels['required fields'])
/** Instar cannot inspect a type with more than 100 levels. */
const hide = (type: z.ZodType) => nest<z.ZodType>(type, 101, part => z.array(part))
const taking = (type: z.ZodType) => contractWith(z.tuple([type]))
const storing = (type: z.ZodType) => ({ c: collection(z.string(), type) })
const classWith = (type: z.ZodType) =>
  defineClass(
    taking(type),
    class {
      put() {}
    } as never,
    { collections: storing(type) }
  )

/** Returns a counter that throws far above linear work, so that a walk of the whole tree fails instead of hanging. */
function createCounter(countMax: number) {
  const counter = {
    count: 0,
    add: (): boolean => {
      if (++counter.count > countMax) throw new RangeError('too much work')
      return true
    }
  }
  return counter
}

describe.each(Object.entries(levels))('a type that shares its parts in %s', (kind, addLevel) => {
  function countSerialisations(count: number): number {
    const counter = createCounter(1000)
    const counted = z.string().meta({ example: { toJSON: counter.add } })
    const [old, next] = [z.object({ name: counted }), z.object({ title: counted })]
    const [from, to] = [
      classWith(nest<z.ZodType>(old, count, addLevel)),
      classWith(nest<z.ZodType>(next, count, addLevel))
    ]
    const changes = [change(old, next, { renamed: { name: 'title' } })]
    const { diff } = extractModuleMetadata(defineUpgrade({ from, to, changes }))
    expect(diff?.map(each => each.text)).toEqual(['~ field name becomes title'])
    return counter.count
  }

  it('has its innermost part serialised as often at 40 levels as at 4, in the build of an upgrade', () => {
    const few = countSerialisations(4)
    expect(few).toBeGreaterThan(0)
    expect([countSerialisations(12), countSerialisations(40)]).toEqual([few, few])
  })

  // zod itself tries each path through nested unions before it refuses a value.
  if (kind === 'nested unions') return

  it('has a changed innermost rule found at 40 levels, with a bounded number of validations', async () => {
    const counter = createCounter(300_000)
    const withRule = (rule: (text: string) => boolean) =>
      taking(nest<z.ZodType>(z.object({ name: z.string().refine(text => counter.add() && rule(text)) }), 40, addLevel))
    const found = await compareValidators(
      withRule(() => true),
      withRule(text => text !== '')
    )
    expect(found.map(each => each.what)).toEqual([expect.stringContaining('now refuses ""')])
    expect(counter.count).toBeLessThan(300_000)
  })
})

it('names the methods whose required values are too large to be tried, and no others', async () => {
  async function listTooLarge(create: () => unknown): Promise<string[]> {
    const tooLarge = new Set<string>()
    await compareValidators(contractWith(create()), contractWith(create()), undefined, tooLarge)
    return [...tooLarge]
  }
  const ofValibot = () => v.tuple([nest<v.GenericSchema>(v.string(), 40, part => v.object({ a: part, b: part }))])
  expect(await listTooLarge(ofValibot)).toEqual(['put'])
  expect(await listTooLarge(() => z.tuple([nestRequired(z.string(), 6)]))).toEqual([])
  expect(await listTooLarge(() => z.tuple([nest<z.ZodType>(z.string(), 40, levels['optional fields'])]))).toEqual([])
})

it('gives a converter of the outermost type a bounded sample', () => {
  const [old, next] = ['name', 'title'].map(key => z.object({ [key]: z.string(), tree: z.any() })) as [
    z.ZodObject,
    z.ZodObject
  ]
  const tree = nestRequired(z.string(), 40)
  const [from, to] = [old.extend({ tree }), next.extend({ tree })]
  const lengths: number[] = []
  const up = (value: { name: string }) => (lengths.push(JSON.stringify(value).length), { title: value.name })
  const changes = [change(from, to, { up, down: (value: { title: string }) => ({ name: value.title }) } as never)]
  defineUpgrade({ from: classWith(from), to: classWith(to), changes })
  expect(lengths.length).toBeGreaterThan(0)
  expect(Math.max(...lengths)).toBeLessThan(100_000)
})

const named = z.object({ name: z.string() })

it.each([
  ['required fields', nestRequired(named, 8), '33e5b3a7db10f3d6', 'f0201dc0e235d11a'],
  [
    'nested unions',
    z.object({ part: nest<z.ZodType>(named, 8, levels['nested unions']) }),
    'fabd1edc5eae85b7',
    'd17770934c67e1c9'
  ],
  ['a type that cannot be inspected', hide(nestRequired(named, 10)), 'f28f756b5c9ba362', '386e4f009c4b8982']
])('keeps the identities that Instar 0.6.0 gives to %s', (_, type, ofArguments, ofCollections) => {
  expect(summarize(taking(type)).methods[0]?.input?.slice(0, 16)).toBe(ofArguments)
  expect(summarizeCollections(storing(type))?.hash).toBe(ofCollections)
})

it('identifies a type that cannot be inspected, although no memory could hold its JSON Schema', () => {
  const identify = (innermost: z.ZodType) => summarize(taking(hide(nestRequired(innermost, 40)))).methods[0]?.input
  expect(identify(z.string())).toMatch(/^[0-9a-f]{64}$/)
  expect(identify(z.string())).toBe(identify(z.string()))
  expect(identify(z.string())).not.toBe(identify(z.number()))
})

it('finds a change of a collection that is too deep for its hash', () => {
  const [before, after] = [z.string(), z.number()].map(each => summarizeCollections(storing(nestRequired(each, 40))))
  expect(after?.hash).toBe(before?.hash)
  expect(compareCollections(before, after).difference).toMatch(/\.a was string and is number$/)
})

it('says that a fingerprint has a gap exactly if it misses a change of the innermost type', () => {
  for (const count of [31, 32]) {
    const [before, after] = [z.string(), z.number()].map(each => summarize(taking(nestRequired(each, count))))
    expect(before?.types?.fingerprint === after?.types?.fingerprint).toBe(count === 32)
    expect(before && describeFingerprintGap(before)?.includes('32 levels')).toBe(count === 32 || undefined)
  }
})
