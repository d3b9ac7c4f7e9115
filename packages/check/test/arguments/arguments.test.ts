import { type } from 'arktype'
import * as fc from 'fast-check'
import * as v from 'valibot'
import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { createEdgeCaseMutator, findValidatorLimits } from '../../src/arguments/edge-cases.js'
import { acceptsArguments, createArgumentGenerators } from '../../src/arguments/call-pools.js'
import { areEqualValues, formatValueDifference, formatValueShort } from '../../src/plain-values.js'
import { createSeededRandom } from '@instar/simulator-runtime/internal'
import { command, defineContract, query, type ArgumentsSchema } from '@instar/simulator-runtime'
import { sampleArbitrary } from '../../src/arguments/sample-arbitrary.js'

const contractOf = (input: ArgumentsSchema) => defineContract('Thing', { take: command(input, z.void()) })

function made(input: ArgumentsSchema): ReadonlySet<string> {
  const arbitrary = createArgumentGenerators(contractOf(input), {}).get('take')
  if (arbitrary === undefined) throw new Error('nothing was made')
  return new Set(sampleArbitrary(arbitrary, 300, 1).map(formatValueShort))
}

interface Tree {
  readonly name: string
  readonly children: readonly Tree[]
}
const tree: z.ZodType<Tree> = z.lazy(() => z.object({ name: z.string(), children: z.array(tree) }))

describe('arguments from validators', () => {
  it.each([
    ['numbers near zero', z.tuple([z.int()]), ['[1]', '[2]', '[3]', '[0]', '[-1]']],
    ['numbers where the range begins', z.tuple([z.int().min(100).max(101)]), ['[100]', '[101]']],
    ['multiples', z.tuple([z.number().multipleOf(5).min(5)]), ['[5]', '[10]', '[15]']],
    ['texts that are long enough', z.tuple([z.string().min(2).max(3)]), ['["aa"]', '["bb"]', '["cc"]']],
    ['choices', z.tuple([z.enum(['red', 'blue'])]), ['["red"]', '["blue"]']],
    ['constants of several types', z.tuple([z.union([z.literal(7), z.null()])]), ['[7]', '[nothing]']],
    ['truth values', z.tuple([z.boolean()]), ['[true]', '[false]']],
    ['no arguments', z.tuple([]), ['[]']]
  ])('are %s', (_, input, expected) => {
    const texts = [...made(input)].map(text => text.replace('null', 'nothing'))
    expect(new Set(texts)).toEqual(new Set(expected))
  })

  it('include small lists, records and objects, with and without optional members', () => {
    const list = [...made(z.tuple([z.array(z.literal(1))]))]
    expect(new Set(list)).toEqual(new Set(['[[]]', '[[1]]', '[[1, 1]]']))
    const object = made(z.tuple([z.object({ a: z.literal(1), b: z.literal(2).optional() })]))
    expect(object).toEqual(new Set(['[{ a: 1 }]', '[{ a: 1, b: 2 }]']))
    expect(made(z.tuple([z.record(z.enum(['x']), z.literal(1))]))).toContain('[{ x: 1 }]')
    expect(made(z.tuple([z.int(), z.int().optional()]))).toContain('[1]')
  })

  it('match a pattern that allows only long texts', () => {
    const ids = [...made(z.tuple([z.string().regex(/^[0-9a-f]{32}$/)]))]
    expect(ids).toEqual(Array(3).fill(expect.stringMatching(/^\["[0-9a-f]{32}"\]$/)))
  })

  it('are finite for recursive types', () => {
    expect(made(z.tuple([tree])).size).toBeGreaterThan(3)
  })

  it('are accepted by validators of every library', () => {
    const shapes = z.tuple([z.record(z.string(), z.object({ n: z.int(), t: z.iso.datetime().nullable() }))])
    for (const input of [shapes, type([['string', { n: 'number.integer' }]]) as ArgumentsSchema]) {
      const arbitrary = createArgumentGenerators(contractOf(input), {}).get('take') as fc.Arbitrary<readonly unknown[]>
      for (const args of sampleArbitrary(arbitrary, 50, 2)) {
        expect(input['~standard'].validate(args)).not.toHaveProperty('issues.0')
      }
    }
  })

  it.each([
    ['valibot', v.strictTuple([v.object({ a: v.optional(v.literal(1)) }), v.optional(v.null())]), 4],
    ['bounds', v.strictTuple([v.pipe(v.number(), v.minValue(50)), v.pipe(v.string(), v.length(4))]), 9],
    ['formats', v.strictTuple([v.pipe(v.string(), v.uuid()), v.pipe(v.string(), v.regex(/^\d{3}$/))]), 6],
    ['records of lists', v.strictTuple([v.record(v.picklist(['x']), v.array(v.literal(1)))]), 4],
    ['zod with other types than JSON', z.tuple([z.date(), z.bigint(), z.email()]), 12],
    ['arktype with a date', type(['Date', 'boolean']) as ArgumentsSchema, 4]
  ])('are valid without a JSON schema: %s', (_, input, count) => {
    const arbitrary = createArgumentGenerators(contractOf(input), {}).get('take') as fc.Arbitrary<readonly unknown[]>
    const samples = sampleArbitrary(arbitrary, 50, 2)
    expect(samples.filter(args => !acceptsArguments(contractOf(input).methods.take, args))).toEqual([])
    expect(made(input).size).toBe(count)
  })

  it('are finite for a recursive type without a JSON schema', () => {
    const node: v.GenericSchema = v.object({ name: v.string(), next: v.optional(v.lazy(() => node)) })
    expect(made(v.strictTuple([node]))).toContain('[{ name: "a", next: { name: "b" } }]')
  })

  it('lists all methods for which no arguments can be derived', () => {
    const contract = defineContract('Diary', {
      note: command(z.tuple([z.custom(value => value === 7)]), z.void()),
      find: query(v.strictTuple([v.custom(value => value === 'x')]), z.void()),
      size: query(z.tuple([]), z.int())
    })
    expect(() => createArgumentGenerators(contract, {})).toThrow(
      /^Cannot generate arguments for Diary.note \(.*\), Diary.find \(.*\). Provide them with defineCalls: arguments: { note: fc => fc.tuple\(…\) }\.$/
    )
    const given = { note: () => fc.constant([7]), find: () => fc.constant(['x']) }
    expect([...createArgumentGenerators(contract, given).keys()]).toEqual(['note', 'find', 'size'])
  })
})

describe('edge cases of arguments', () => {
  function edgeCasesOf(input: ArgumentsSchema, args: readonly unknown[]): readonly unknown[] {
    const accepts = (each: readonly unknown[]): boolean => acceptsArguments(command(input, z.void()), each)
    const limits = findValidatorLimits([{ args, accepts }])
    const random = createSeededRandom(0.5)
    const all = Array.from({ length: 1400 }, (_, turn) => createEdgeCaseMutator(turn, limits, random)(args, accepts))
    expect(all.every(accepts)).toBe(true)
    return all.map(([first]) => first)
  }

  it.each<[string, ArgumentsSchema, unknown, unknown[]]>([
    ['texts', z.tuple([z.string()]), 'a', ['', 'A', 'a\u00e9', 'ae\u0301', '007', '9007199254740993', ' a', 'a:b']],
    ['the limits of a refinement', z.tuple([z.int().refine(n => n > -70 && n < 4711)]), 1, [-69, -68, 4709, 4710]],
    ['the limits of a validator without a schema', v.strictTuple([v.pipe(v.string(), v.maxLength(5))]), 'b', ['aaaab']],
    ['lists', z.tuple([z.array(z.boolean()).max(7)]), [true], [[], [true, true], Array(7).fill(true)]],
    ['the keys of records', z.tuple([z.record(z.string(), z.boolean())]), { a: true }, [{ A: true }, { '': true }]],
    ['dates', z.tuple([z.iso.date()]), '2026-01-01', ['2028-02-29', '1969-12-31']],
    ['bytes', z.tuple([z.instanceof(Uint8Array)]), Uint8Array.of(1), [Uint8Array.of(), Uint8Array.of(0, 255, 1)]],
    ['big integers', z.tuple([z.bigint()]), 1n, [2n ** 53n + 1n]]
  ])('include %s', (_, input, ordinary, expected) => {
    expect(edgeCasesOf(input, [ordinary])).toEqual(expect.arrayContaining(expected))
  })

  it('keep the names of properties', () => {
    const cases = edgeCasesOf(z.tuple([z.object({ on: z.boolean().optional() })]), [{ on: true }])
    expect(new Set(cases.map(formatValueShort))).toEqual(new Set(['{ on: true }']))
  })
})

describe('plain values', () => {
  it('are shown from their first difference if they are long', () => {
    const same = Array<string>(500).fill('same')
    const { expected, actual } = formatValueDifference([...same, 'this'], [...same, 'that'])
    expect(expected).toMatch(/^….*"this"\]$/)
    expect(actual).toMatch(/^….*"that"\]$/)
  })

  it.each([
    [new Set([1, 2]), new Set([2, 1])],
    [new Map([['a', { x: 1, y: undefined }]]), new Map([['a', { x: 1 }]])],
    [
      { a: 1, b: [new Date(5)] },
      { b: [new Date(5)], a: 1 }
    ],
    [new Uint8Array([1]), Buffer.from([1])],
    [0, -0]
  ])('%o is %o', (a, b) => {
    expect(areEqualValues(a, b)).toBe(true)
    expect(formatValueShort(a)).toBe(formatValueShort(b))
  })

  it.each([
    [new Set([1]), new Set(['1'])],
    [
      [1, 2],
      [2, 1]
    ],
    [new Map([['a', 1]]), { a: 1 }],
    [{ a: null }, {}]
  ])('%o is not %o', (a, b) => {
    expect(areEqualValues(a, b)).toBe(false)
    expect(formatValueShort(a)).not.toBe(formatValueShort(b))
  })
})
