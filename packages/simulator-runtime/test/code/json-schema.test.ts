import { type } from 'arktype'
import * as v from 'valibot'
import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { createJsonSchemaDocument, createJsonSchemaGraph } from '../../src/code/json-schema.js'
import { limitIssues } from '../../src/code/validate.js'
import { createRouteInputValidator } from '../../src/contract/route-input.js'

const target = 'draft-2020-12'
const double = (levels: number, part: z.ZodType = z.string()): z.ZodType =>
  levels === 0 ? part : double(levels - 1, z.object({ a: part, b: part }))
const tree: z.ZodType = z.lazy(() => z.object({ children: z.array(tree) }))

describe('createJsonSchemaGraph', () => {
  it.each(
    Object.entries({
      'shared parts': double(3),
      'a recursive type': tree,
      'a root with an id': double(2).meta({ id: 'Root' }),
      'an intersection': z.intersection(z.object({ a: tree }), z.object({ b: z.string().nullable() })),
      'examples that JSON changes': z.string().meta({ examples: [new Date(0), undefined, NaN], absent: undefined }),
      'a route': createRouteInputValidator('/:id', { query: z.object({ q: z.string() }), body: double(2) }),
      'a type of arktype': type({ a: 'string' })
    })
  )('equals the schema of the library for %s', (_, { '~standard': standard }) => {
    const { jsonSchema } = standard as z.ZodType['~standard']
    for (const side of ['input', 'output'] as const)
      expect(createJsonSchemaGraph(standard, side)).toStrictEqual(jsonSchema[side]({ target }))
  })

  it('has one object for a shared type, also behind the wrappers of the host and of a route', () => {
    const body = double(12)
    const route = createRouteInputValidator('/', { query: undefined, body })
    for (const standard of [limitIssues(body), route['~standard']]) {
      const objects = new Set<unknown>([createJsonSchemaGraph(standard, 'input')])
      for (const each of objects) if (each instanceof Object) Object.values(each).forEach(part => objects.add(part))
      expect(objects.size).toBeGreaterThan(12)
      expect(objects.size).toBeLessThan(100)
    }
  })

  it('returns undefined for a library without JSON Schema, and throws for a type without one', () => {
    expect(createJsonSchemaGraph(v.string()['~standard'], 'input')).toBeUndefined()
    expect(() => createJsonSchemaGraph(z.date()['~standard'], 'input')).toThrow('Date')
  })
})

describe('createJsonSchemaDocument', () => {
  const write = (levels: number) => JSON.stringify(createJsonSchemaDocument(double(levels)['~standard'], 'input'))

  it('writes a small schema without references', () => {
    expect(write(4)).toBe(JSON.stringify(double(4)['~standard'].jsonSchema.input({ target })))
  })

  it.each([12, 40])('needs at most 200 bytes for each of %i levels', levels => {
    expect(write(levels).length).toBeLessThan(200 * levels)
    expect(JSON.parse(write(levels))).toMatchObject({
      properties: { a: { $ref: expect.stringMatching(/^#\/\$defs\//) } }
    })
  })
})
