import { isNullishShape, listUnionOptions, type ValidatorShape } from './shapes/shape.js'

/** The values of a type with shared parts can double with each level. So the objects and lists after this many parts stay empty. */
const partsMax = 10_000

/** An object or a list of a sample that has no parts yet. */
interface Unfilled {
  readonly container: object
  readonly parts: Readonly<Record<string, ValidatorShape>> | readonly ValidatorShape[]
  /** The shapes of the container and of all values around it. A recursive type ends where one of them occurs again. */
  readonly outer: readonly ValidatorShape[]
}

/**
 * Creates a sample value with all fields of a shape. The value may violate the shape's constraints. The outer levels are filled first, so
 * a very large value lacks only its innermost parts.
 */
export function createSampleValue(root: ValidatorShape): unknown {
  const queue: Unfilled[] = []
  const sample = begin(root, [], queue)
  let count = 0
  for (const { container, parts, outer } of queue) {
    if (count >= partsMax) break
    for (const [key, part] of Object.entries(parts)) {
      const value = begin(part, outer, queue)
      Object.defineProperty(container, key, { value, enumerable: true, writable: true, configurable: true })
      count++
    }
  }
  return sample
}

/** Returns a simple value, or an empty container that it adds to the queue. */
function begin(shape: ValidatorShape, outer: readonly ValidatorShape[], queue: Unfilled[]): unknown {
  if (outer.includes(shape)) return undefined
  switch (shape.kind) {
    case 'literal':
      return /^(undefined|-?\d+n)$/.test(shape.name) ? undefined : JSON.parse(shape.name)
    case 'scalar':
      return { number: 1, bigint: 1n, string: 'a b', Date: new Date(0) }[shape.name] ?? new Uint8Array(1)
    case 'object':
    case 'list': {
      const [container, parts] = shape.kind === 'object' ? [{}, shape.fields] : [[], shape.items]
      queue.push({ container, parts, outer: [...outer, shape] })
      return container
    }
    case 'union': {
      const option = listUnionOptions(shape).find(each => !isNullishShape(each))
      return option && begin(option, [...outer, shape], queue)
    }
    case 'any':
    case 'opaque':
      return {}
  }
}
