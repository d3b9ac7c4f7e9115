import type { StandardSchemaV1 } from '@standard-schema/spec'
import { type } from 'arktype'
import * as v from 'valibot'
import { describe, expect, it } from 'vitest'
import * as z from 'zod'
import * as mini from 'zod/mini'
import { validateWithFewIssues } from '../../src/contract/bounded-validation.js'
import { change, command, defineClass, defineContract, defineUpgrade, post } from '../../src/index.js'
import { startStore } from '../fixtures/collections.js'

const list = <T>(item: T): T[] => Array.from({ length: 1000 }, () => structuredClone(item))
const record = <T>(item: T, name = 'k'): Record<string, T> =>
  Object.fromEntries(list(item).map((each, i) => [`${name}${i}`, each]))
const tree = (name: unknown, depth = 9): object =>
  depth === 0 ? { name } : { name, left: tree(name, depth - 1), right: tree(name, depth - 1) }

const ZodRow = z.object({ name: z.string().min(2), count: z.int().default(1) })
const ZodTree: z.ZodType = z.object({
  name: z.string().min(2),
  get left() {
    return ZodTree.optional()
  },
  right: z.lazy(() => ZodTree).optional()
})
const ValibotRow = v.object({ name: v.pipe(v.string(), v.minLength(2)), count: v.optional(v.number(), 1) })
const ArkRow = type({ name: 'string >= 2', count: 'number = 1' })

/** Each case builds its value around a name. Only a text of two or more characters is valid. */
const cases: Array<[title: string, validator: StandardSchemaV1, build: (name: unknown) => unknown]> = [
  ['a zod list', z.tuple([z.array(ZodRow)]), name => [list({ name })]],
  ['a zod/mini list', mini.array(mini.string().check(mini.minLength(2))), list],
  ['the rest of a zod tuple', z.tuple([ZodRow], ZodRow), name => list({ name })],
  ['a zod record', z.record(z.string(), ZodRow), name => record({ name })],
  ['the keys of a zod record', z.record(z.string().regex(/^ab/), z.int()), name => record(1, String(name))],
  ['a zod catchall', z.object({}).catchall(ZodRow), name => record({ name })],
  ['nested zod lists', z.array(z.array(ZodRow)), name => list([{ name }, { name }])],
  ['a zod union', z.union([z.array(z.boolean()), z.array(ZodRow)]), name => list({ name })],
  ['a recursive zod type', ZodTree, tree],
  ['a zod union that visits a part twice', z.union([z.tuple([ZodTree]), z.array(ZodTree)]), name => [tree(name)]],
  ['a refined zod list', z.array(ZodRow).refine(rows => rows.at(-1)!.name.trim() !== ''), name => list({ name })],
  ['an asynchronous zod list', z.array(ZodRow).refine(async () => true), name => list({ name })],
  [
    'parsed text in zod',
    z.preprocess(text => JSON.parse(text as string) as unknown, z.array(ZodRow)),
    name => JSON.stringify(list({ name }))
  ],
  [
    'a zod intersection whose sides refuse different keys',
    z.intersection(z.record(z.string().regex(/^a/), ZodRow), z.record(z.string().regex(/^b/), ZodRow)),
    name => ({ ...record({ name: 'valid' }, 'a'), ...record({ name }, 'b') })
  ],
  ['a valibot list', v.strictTuple([v.array(ValibotRow)]), name => [list({ name })]],
  ['a valibot record', v.record(v.string(), ValibotRow), name => record({ name })],
  ['a valibot union', v.union([v.array(v.boolean()), v.array(ValibotRow)]), name => list({ name })],
  ['an asynchronous valibot list', v.arrayAsync(ValibotRow), name => list({ name })],
  ['an arktype list', type([ArkRow.array()]), name => [list({ name })]],
  ['nested arktype lists', type('string >= 2').array().array(), name => list([name, name])],
  ['an arktype record', type({ '[string]': ArkRow }), name => record({ name })],
  ['an arktype union', type('boolean[] | (string >= 2)[]'), list],
  [
    'arktype morphs',
    type('unknown')
      .pipe(each => each, type('string >= 2'))
      .array(),
    list
  ],
  ['the body of a route', post('/rows', z.array(ZodRow), z.void()).input, name => [{ body: list({ name }) }]]
]

describe.each(cases)('the validation of %s', (_, validator, build) => {
  it('gives a large valid value the output of the library', async () => {
    const { value } = (await validator['~standard'].validate(build('ab'))) as { value: unknown }
    expect(value).toBeDefined()
    expect(await validateWithFewIssues(validator, build('ab'))).toMatchObject({ value })
  })

  it.each([7, 'a'])('finds only a few issues in a large value that repeats the name %j', async name => {
    const { issues = [] } = await validateWithFewIssues(validator, build(name))
    expect(issues.length).toBeOneOf([1, 2])
  })
})

describe('a validation with few issues', () => {
  it('reports all issues of a small value', async () => {
    expect((await validateWithFewIssues(z.array(ZodRow), [{}, {}, {}])).issues).toHaveLength(3)
  })

  it.each([z.array(ZodRow), v.array(ValibotRow), ArkRow.array()] as StandardSchemaV1[])(
    "leaves all issues to the author's own calls",
    async validator => {
      await validateWithFewIssues(validator, list({}))
      expect((await validator['~standard'].validate(list({}))).issues).toHaveLength(1000)
    }
  )

  it('runs the refinement of each valid row once', async () => {
    let runs = 0
    const count = (_: unknown): boolean => ++runs > 0
    const validators = [z.array(z.int().refine(count)), v.array(v.pipe(v.number(), v.check<number>(count)))]
    for (const each of [...validators, type.number.narrow(count).array()]) await validateWithFewIssues(each, list(1))
    expect(runs).toBe(3000)
  })

  it('accepts invalid rows for which the validator has a fallback', async () => {
    expect(await validateWithFewIssues(z.array(ZodRow).catch([]), list({}))).toEqual({ value: [] })
    expect(await validateWithFewIssues(z.array(z.int().catch(0)), list('a'))).toEqual({ value: list(0) })
  })
})

describe('a host', () => {
  let checkedRows = 0
  const Row = z.object({ name: z.string().refine(() => ++checkedRows < 0) })
  const Rows = z.array(Row)

  /** A route whose wrapper collects all issues, like that in a bundle of Instar 0.6.0. */
  const route = post('/rows', Rows, z.void())
  const validate = (args: unknown) => Rows['~standard'].validate((args as [{ body: unknown }])[0].body)
  const oldRoute = { ...route, input: { '~standard': { ...route.input['~standard'], validate } } } as typeof route

  class Import {
    load(): void {}
    send(): void {}
    dump(): Array<{ name: string }> {
      return list({ name: '' })
    }
    note(): void {}
  }
  const [OldNote, NewNote] = [z.object({ a: z.string() }), z.object({ b: z.string() })]
  const define = (Note: z.ZodType) => {
    const [load, dump] = [command(z.tuple([Rows]), z.void()), command(z.tuple([]), Rows)]
    const note = command(z.tuple([Note]), z.void())
    return defineClass(defineContract('Import', { load, dump, note, send: oldRoute }), Import)
  }
  const [from, to] = [define(OldNote), define(NewNote)]
  const upgrade = defineUpgrade({ from, to, stored: {}, changes: [change(OldNote, NewNote, { renamed: { a: 'b' } })] })

  it.each([
    [1, 'load', [list({ name: '' })], 'InvalidInput'],
    [1, 'send', [{ body: list({ name: '' }) }], 'InvalidInput'],
    [1, 'dump', [], 'OutOfContract'],
    [2, 'load', [list({ name: '' })], 'InvalidInput']
  ])('stops at the first invalid row in version %i of %s', async (version, method, args, code) => {
    const { object } = await startStore([from, upgrade])
    await object.introduce(2)
    checkedRows = 0
    await expect(object.call(version, method, args)).rejects.toMatchObject({ code })
    expect(checkedRows).toBe(1)
  })
})
