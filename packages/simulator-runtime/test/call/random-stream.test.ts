import { expect, it } from 'vitest'
import { createSecretSeed, RandomStream, toTestSeed } from '../../src/call/random-stream.js'

const create = (offset?: number) => new RandomStream(toTestSeed(1), offset)

it('hashes the seed and the number of the block with SHA-512', () => {
  expect(new RandomStream(Buffer.alloc(32, 7), 64).randomBytes(8).toString('hex')).toBe('e4576e8d842fc7c0')
})

it('gets a new secret seed of 256 bits each time', () => {
  const seeds = Array.from({ length: 300 }, () => Buffer.from(createSecretSeed()).toString('hex'))
  expect(new Set(seeds.filter(each => each.length === 64)).size).toBe(300)
})

it('gives the same bytes in pieces, at once and from an offset', () => {
  const [stream, whole] = [create(), create().randomBytes(1000)]
  expect(Buffer.concat([0, 250, 10, 700, 40].map(size => stream.randomBytes(size)))).toEqual(whole)
  expect(create(300).randomBytes(700)).toEqual(whole.subarray(300))
})

it('exposes no other draw through the memory of a result', () => {
  expect(create().randomBytes(4).buffer.byteLength).toBe(4)
})

it('spreads its numbers from 0 to 1, and marks its UUIDs as version 4', () => {
  const stream = create()
  const tenths = new Set(Array.from({ length: 200 }, () => Math.floor(stream.random() * 10)))
  expect(tenths).toEqual(new Set([0, 1, 2, 3, 4, 5, 6, 7, 8, 9]))
  for (let i = 0; i < 20; i++) expect(stream.randomUUID()).toMatch(/^\w{8}-\w{4}-4\w{3}-[89ab]\w{3}-\w{12}$/)
})

it.each([-1, 1.5, Number.NaN, 65_537])('refuses the size %d', size => {
  expect(() => create().randomBytes(size)).toThrow('pass a whole number from 0 to 65536')
})
