import { command, defineContract, type ArgumentsSchema } from '@instar/simulator-runtime'
import * as v from 'valibot'
import { expect, it } from 'vitest'
import { z } from 'zod'
import {
  acceptsArguments,
  collectDeclaredPropertyNames,
  createArgumentGenerators
} from '../../src/arguments/call-pools.js'
import { listNestedValues } from '../../src/arguments/nested-values.js'
import { sampleArbitrary } from '../../src/arguments/sample-arbitrary.js'

function nest<T>(innermost: T, count: number, addLevel: (part: T) => T): T {
  return count === 0 ? innermost : addLevel(nest(innermost, count - 1, addLevel))
}
const withFields = (count: number, part: z.ZodType) =>
  z.object(Object.fromEntries(Array.from({ length: count }, (_, i) => [`field${i}`, part])))

/** Returns the number of parts of the largest of some generated arguments, which must all be valid. */
function countLargest(input: ArgumentsSchema): number {
  const take = command(input, z.void())
  const samples = sampleArbitrary(createArgumentGenerators(defineContract('Tree', { take }), {}).get('take')!, 10, 1)
  expect(samples.filter(args => !acceptsArguments(take, args))).toEqual([])
  return Math.max(...samples.map(args => listNestedValues(args).length))
}

it('generates small arguments for 40 levels of shared optional fields', () => {
  const ofValibot = nest<v.GenericSchema>(v.string(), 40, part =>
    v.object({ a: v.optional(part), b: v.optional(part) })
  )
  expect(countLargest(v.tuple([ofValibot]))).toBeLessThan(20)
  expect(countLargest(z.tuple([nest<z.ZodType>(z.string(), 40, part => withFields(2, part.optional()))]))).toBeLessThan(
    20
  )
})

it('generates fewer levels of a wide shared type', () => {
  const count = countLargest(z.tuple([nest<z.ZodType>(z.string(), 6, part => withFields(30, part.optional()))]))
  expect(count).toBeGreaterThan(30)
  expect(count).toBeLessThan(2000)
})

it.each([12, 40])('says that the arguments of %i levels of required fields are too large', count => {
  expect(() => countLargest(z.tuple([nest<z.ZodType>(z.string(), count, part => withFields(2, part))]))).toThrow(
    'Tree.take (its values have more than 2000 required parts)'
  )
})

it('still generates a long vector', () => {
  expect(countLargest(z.tuple([z.array(z.number()).length(3072)]))).toBe(3073)
})

it('collects the property names of 40 shared levels', () => {
  const type = nest<z.ZodType>(z.object({ name: z.string() }), 40, part => withFields(2, part))
  expect([...collectDeclaredPropertyNames(type)]).toEqual(['field0', 'field1', 'name'])
})
