// Values on which Instar runs an author's converters and normalisations, to observe what they do. The values are the same at each call, so
// the build and every peer observe the same. They may violate the rules of their type.

import { listUnionOptions, type ValidatorShape } from '../definition/derive/shapes/shape.js'

/** Many converters parse their input, and throw unless it has the right format. */
const texts = [
  'a b',
  '',
  ' Ada  Lovelace ',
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
const numbers = [1, 0, 2, -1, 1.5, 1000, 981_173_106_007]
const sampleCount = 64
const depthMax = 6

/** Returns new sample values of a type. Together they have each format of text, each option of a union, and lists of several lengths. */
export function listSampleValues(shape: ValidatorShape): unknown[] {
  return Array.from({ length: sampleCount }, (_, i) => {
    let seed = i
    const next = (): number => (seed = (Math.imul(seed, 1_664_525) + 1_013_904_223) >>> 0) >>> 16
    // The first samples make the same choice everywhere, so that all their fields have one format.
    const draw = i < texts.length ? () => i : next
    return createValue(shape, options => options[draw() % options.length], 0)
  })
}

function createValue(shape: ValidatorShape, pick: <T>(options: readonly T[]) => T | undefined, depth: number): unknown {
  if (depth > depthMax) return undefined
  const create = (part: ValidatorShape | undefined): unknown => part && createValue(part, pick, depth + 1)
  const count = (rest: ValidatorShape | undefined): number => (rest && depth < depthMax ? (pick([2, 0, 1]) ?? 0) : 0)
  switch (shape.kind) {
    case 'literal':
      if (/^-?\d+n$/.test(shape.name)) return BigInt(shape.name.slice(0, -1))
      if (/^(".*"|true|false|null)$/s.test(shape.name)) return JSON.parse(shape.name)
      return shape.name === 'undefined' ? undefined : Number(shape.name)
    case 'scalar':
      if (shape.name === 'string') return pick(texts)
      if (shape.name === 'number') return pick(numbers)
      if (shape.name === 'bigint') return pick([1n, 0n])
      return shape.name === 'Date' ? new Date(pick(numbers) ?? 0) : new Uint8Array(pick([2, 0]) ?? 0)
    case 'object': {
      const further = Array.from({ length: count(shape.rest) }, () => shape.keys && [create(shape.keys), shape.rest])
      const parts = [...further, ...Object.entries(shape.fields)].filter(each => each !== undefined)
      const fields = parts.map(([key, part]) => [key, create(part as ValidatorShape)])
      return Object.fromEntries(fields.filter(([, field]) => field !== undefined))
    }
    case 'list':
      return [...shape.items, ...Array.from({ length: count(shape.rest) }, () => shape.rest)].map(create)
    case 'union': {
      const option = pick(listUnionOptions(shape))
      return option && createValue(option, pick, depth)
    }
    case 'any':
    case 'opaque':
      return pick([{}, 'a b', 1, [], null])
  }
}
