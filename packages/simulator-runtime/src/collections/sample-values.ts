// Values on which Instar runs an author's converters and normalisations, to observe what they do. The values are the same at each call, so
// the build and every peer observe the same. They may violate the rules of their type.

import { listUnionOptions, parseLiteral, type ValidatorShape } from '../definition/derive/shapes/shape.js'

/** Many converters parse their input, and throw unless it has the right format. */
const texts = [
  'a b',
  '',
  ' Ada  Lovelace ',
  'Ada',
  'Ada@Example.org',
  'https://Example.org/A/?b=c#d',
  '2001-02-03T04:05:06.007Z',
  '2001-02-03',
  '04:05',
  '12',
  '6F0F6A5E-3C8E-4D51-9C4F-0D5B8A4C1A01',
  '{"a":1}',
  '["a"]',
  'E\u0301,b/C'
]
/** A converter may loop up to a number, so these are small. */
const numbers = [1, 0, 2, 1000]
const sampleCount = 64
/** The samples of a recursive type end at this depth, or after this many objects and lists. */
const depthMax = 6
const containersMax = 100

/** Returns new sample values of a type. Together they have each format of text, each option of a union, and lists of several lengths. */
export function listSampleValues(shape: ValidatorShape): unknown[] {
  return Array.from({ length: sampleCount }, (_, i) => {
    let seed = i
    const next = (): number => (seed = (Math.imul(seed, 1_664_525) + 1_013_904_223) >>> 0) >>> 16
    // The first samples make the same choice everywhere, so that all their fields have one format.
    const draw = i < texts.length ? () => i : next
    return createSample(shape, options => options[draw() % options.length])
  })
}

function createSample(root: ValidatorShape, pick: <T>(options: readonly T[]) => T | undefined): unknown {
  let containers = 0
  return create(root, 0)

  function create(shape: ValidatorShape | undefined, depth: number): unknown {
    if (shape === undefined) return undefined
    if (shape.kind === 'union') return create(pick(listUnionOptions(shape)), depth)
    if (shape.kind !== 'object' && shape.kind !== 'list') return createSimpleValue(shape, pick)
    if (depth >= depthMax || ++containers > containersMax) return shape.kind === 'list' ? [] : undefined
    const rests = Array.from({ length: shape.rest ? (pick([2, 0, 1]) ?? 0) : 0 }, () => shape.rest)
    if (shape.kind === 'list') return [...shape.items, ...rests].map(item => create(item, depth + 1))
    const further = shape.keys ? rests.map(rest => [String(create(shape.keys, depth)), rest] as const) : []
    const fields = [...further, ...Object.entries(shape.fields)].map(([key, part]) => [key, create(part, depth + 1)])
    return Object.fromEntries(fields.filter(([, field]) => field !== undefined))
  }
}

function createSimpleValue(shape: ValidatorShape, pick: <T>(options: readonly T[]) => T | undefined): unknown {
  if (shape.kind === 'literal') return parseLiteral(shape.name)
  if (shape.kind !== 'scalar') return pick([{}, 'a b', 1, [], null])
  if (shape.name === 'string') return pick(texts)
  const { min = -Infinity, max = Infinity } = shape
  const number = Math.max(Math.ceil(min), Math.min(Math.floor(max), pick(numbers) ?? 0))
  if (shape.name === 'number') return number
  if (shape.name === 'bigint') return BigInt(number)
  return shape.name === 'Date' ? new Date(number) : new Uint8Array(pick([2, 0]) ?? 0)
}
