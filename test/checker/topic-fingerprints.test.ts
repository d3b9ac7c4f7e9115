// The fingerprint by which an application recognises that its topic is the released one, with each library of validators.

import { revision } from '@instar/simulator-runtime'
import { topic, type Topic } from '@instar/topics'
import { type } from 'arktype'
import * as v from 'valibot'
import { describe, expect, it } from 'vitest'
import * as z from 'zod'

const codec = { encode: () => Uint8Array.of(), decode: () => undefined }
const fingerprint = (message: Topic['message'], options = {}) => topic('posts', message, codec, options).fingerprint

describe.for([
  [
    'zod',
    z.number(),
    (name: string, price: never) => z.object({ items: z.array(z.object({ [name]: price })).optional() })
  ],
  [
    'valibot',
    v.number(),
    (name: string, price: never) => v.object({ items: v.optional(v.array(v.object({ [name]: price }))) })
  ],
  ['arktype', type('number'), (name: string, price: never) => type({ 'items?': type.raw({ [name]: price }).array() })]
] as const)('with %s', ([, number, createOrder]) => {
  const order = createOrder('price', number as never)

  it('never changes, because the descriptors of old releases contain it', () => {
    expect(fingerprint(order)).toBe('b6c8d3611338de38')
  })

  it('shows a renamed field, a new meaning of a field, and a new revision of the topic', () => {
    const variants = [order, createOrder('cost', number as never), createOrder('price', revision(2, number) as never)]
    expect(new Set([...variants.map(each => fingerprint(each)), fingerprint(order, { revision: 2 })]).size).toBe(4)
  })
})

it('ignores the order of fields, limits and descriptions', () => {
  const strict = z.object({ b: z.string().max(9).describe('text'), a: z.int().refine(each => each > 0) })
  expect(fingerprint(strict)).toBe(fingerprint(z.object({ a: z.number(), b: z.string() })))
})

it('covers a recursive type, and ends for one that creates a new validator for each level', () => {
  const createThread = (name: string): z.ZodType => {
    const thread: z.ZodType = z.lazy(() => z.object({ [name]: z.string(), replies: z.array(thread) }))
    return thread
  }
  expect(fingerprint(createThread('text'))).not.toBe(fingerprint(createThread('body')))
  const createTree = (): z.ZodType => z.lazy(() => z.object({ left: createTree(), right: createTree() }))
  expect(fingerprint(createTree())).toBe(fingerprint(createTree()))
})
