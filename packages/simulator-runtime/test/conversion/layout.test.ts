import { randomUUID } from 'node:crypto'
import { describe, expect, it } from 'vitest'
import * as z from 'zod'
import { listSampleValues } from '../../src/collections/sample-values.js'
import { inspectValidator } from '../../src/definition/derive/shapes/inspect.js'
import { compileInPlaceCode } from '../../src/conversion/layout.js'
import { change, collection, defineUpgrade, type Change, type CollectionDefinitions } from '../../src/index.js'
import { defineStore } from '../fixtures/collections.js'

const text = z.string()
const [Old, New] = [z.object({ title: text, rank: z.int() }), z.object({ name: text, rank: z.int() })]
const rename = change(Old, New, { renamed: { title: 'name' } })
const down = ({ name }: { name: string }) => ({ title: name })
const users = collection(text, z.int())

const today = () => Math.floor(Date.now() / 86_400_000)
const formatter = new Intl.NumberFormat()
let counter = 0

function compile(old: CollectionDefinitions, next: CollectionDefinitions, changes: Change[], options: object = {}) {
  const [from, to] = [defineStore({ users, ...old }), defineStore({ users, ...next })]
  const code = compileInPlaceCode(defineUpgrade({ from, to, changes, ...options }))
  return code && { ...code, reversed: code.layout.rebuilt.filter(name => code.reversible.includes(name)) }
}

const compileNotes = (given: Change, options: object = {}) =>
  compile({ notes: collection(text, Old) }, { notes: collection(text, New) }, [given], options)

describe('a derived upgrade', () => {
  it('keeps an unchanged collection, and converts a changed one in place', () => {
    expect(compileNotes(rename)).toMatchObject({
      layout: { kept: ['users'], converted: ['notes'], rebuilt: [], rebuildsUntyped: false },
      reversed: []
    })
  })

  it.each<[string, NonNullable<Change['up']>]>([
    ['takes `convert`', (_, convert) => ({ name: typeof convert })],
    ['reads the clock', () => ({ name: `${Date.now()}` })],
    ['creates the present date', () => ({ name: new Date().toISOString() })],
    ['uses the locale', () => ({ name: (1).toLocaleString() })],
    ['uses random numbers', () => ({ name: randomUUID() })],
    ['uses Temporal', () => ({ name: Temporal.Now.plainDateISO().toString() })],
    ['calls a function that reads the clock', () => ({ name: `${today()}` })],
    ['uses a formatter', () => ({ name: formatter.format(1) })],
    ['reads the clock only for an empty text', old => ({ name: (old as { title: string }).title || `${today()}` })],
    ['counts its calls', () => ({ name: `${counter++}` })],
    ['throws for every sample', old => ({ name: /^ISBN (.*)/.exec((old as { title: string }).title)![1] })]
  ])('rebuilds only the collection whose converter %s', (_, up) => {
    const code = compileNotes(change(Old, New, { up: up as never, down }))
    expect(code).toMatchObject({ layout: { kept: ['users'], converted: [], rebuilt: ['notes'] }, reversed: ['notes'] })
  })

  it('converts in place if a converter only parses a date', () => {
    const up = ({ title }: { title: string }) => ({ name: new Date(title).toISOString() })
    expect(compileNotes(change(Old, New, { up, down }))?.layout.converted).toEqual(['notes'])
  })

  it('converts in place if a converter only has a word such as `random` in its code', () => {
    const up = ({ title }: { title: string }) => ({ name: title === 'random' ? 'now()' : title })
    expect(compileNotes(change(Old, New, { up, down }))?.layout.converted).toEqual(['notes'])
  })

  it('keeps an unchanged collection whose normalisation uses the locale', () => {
    const names = collection(
      text,
      z.array(text).overwrite(all => all.toSorted((a, b) => a.localeCompare(b)))
    )
    expect(compile({ names }, { names }, [])?.layout.kept).toContain('names')
  })

  it('gives a converter only small samples, and numbers within their bounds', () => {
    const Filter: z.ZodType = z.lazy(() =>
      z.object(Object.fromEntries('abcdefghijk'.split('').map(key => [key, z.array(Filter)])))
    )
    const samples = listSampleValues(inspectValidator(z.object({ seats: z.int().min(3).max(8), Filter }))) as Array<{
      seats: number
    }>
    expect(new Set(samples.map(each => each.seats))).toEqual(new Set([3, 8]))
    expect(Math.max(...samples.map(each => JSON.stringify(each).length))).toBeLessThan(10_000)
  })

  it('keeps the layout that a conversion has recorded', () => {
    const [from, to] = [Old, New].map(Note => defineStore({ notes: collection(text, Note) }))
    const changes = [change(Old, New, { up: () => ({ name: `${today()}` }), down })]
    const upgrade = defineUpgrade({ from: from!, to: to!, changes })
    const recorded = { kept: [], converted: ['notes'], rebuilt: [], rebuildsUntyped: false }
    expect(compileInPlaceCode(upgrade)).toBeUndefined()
    expect(compileInPlaceCode(upgrade, recorded)?.conversions.has('notes')).toBe(true)
  })

  it.each([
    ['kept', 'the same default and normalisation', text.trim().default('a')],
    ['converted', 'another default', text.trim().default('b')],
    ['converted', 'another normalisation', text.toLowerCase().default('a')]
  ] as const)('lists a collection as %s if it has %s', (kind, _, title) => {
    const [old, next] = [text.trim().default('a'), title].map(each => collection(text, z.object({ title: each })))
    expect(compile({ notes: old! }, { notes: next! }, [])?.layout[kind]).toContain('notes')
  })

  it('rebuilds a collection with other keys, another name, or a new computed default', () => {
    const [Id, Stamped] = [z.int(), Old.extend({ at: z.number().default(() => Date.now()) })]
    const code = compile(
      { a: collection(Id, Old), b: collection(text, Old), c: collection(text, Old) },
      { a: collection(text, Old), d: collection(text, Old), c: collection(text, Stamped) },
      [change(Id, text, { up: String, down: Number })],
      { collections: { b: { renamed: 'd' } } }
    )
    expect(code).toMatchObject({
      layout: { kept: ['users'], rebuilt: ['a', 'b', 'c', 'd'] },
      reversed: ['a', 'c', 'd']
    })
  })

  it('rebuilds a collection that loses a unique index, or gains a second computed default of the same name', () => {
    const at = z.number().default(() => Date.now())
    const stamped = (part: z.ZodType) => collection(text, z.object({ at, part }))
    const unique = collection(text, Old, { indexes: { by: { fields: ['title'], unique: true } } })
    const old = { a: unique, b: stamped(z.object({})) }
    const code = compile(old, { a: collection(text, Old), b: stamped(z.object({ at })) }, [])
    expect(code?.layout.rebuilt).toEqual(['a', 'b'])
  })

  it('needs no reverse transform for an added or a dropped collection', () => {
    const code = compile({ gone: users }, { added: users }, [], { drops: ['gone'] })
    expect(code).toMatchObject({ layout: { rebuilt: ['gone', 'added'], rebuildsUntyped: false }, reversed: [] })
  })

  it.each([
    [{ unchanged: ['cache'] }, false],
    [{ stored: { drafts: z.int() } }, false],
    [{ stored: { drafts: Old } }, true],
    [{ drops: ['cache'] }, true]
  ])('with %o rebuilds the data outside collections: %s', (options, rebuildsUntyped) => {
    expect(compileNotes(rename, options)?.layout.rebuildsUntyped).toBe(rebuildsUntyped)
  })

  it('builds a whole new state if no collection stays', () => {
    const [from, to] = [defineStore({ a: users }), defineStore({ b: users })]
    expect(
      compileInPlaceCode(defineUpgrade({ from, to, changes: [], collections: { a: { renamed: 'b' } } }))
    ).toBeUndefined()
  })
})

describe('an index', () => {
  const countShared = (given: Change, old: string, next: string) =>
    compile(
      { notes: collection(text, given.from, { indexes: { by: [old] } as never }) },
      { notes: collection(text, given.to, { indexes: { by: [next] } as never }) },
      [given]
    )?.sharedIndexIds.size

  it('keeps its rows if its field stays, or is only renamed', () => {
    expect([countShared(rename, 'rank', 'rank'), countShared(rename, 'title', 'name')]).toEqual([1, 1])
  })

  it('is built again if a function or a normalisation may change its field', () => {
    const computed = change(Old, New, { up: ({ title }) => ({ name: title }), down })
    const [Trimmed, Lower] = [Old.extend({ title: text.trim() }), New.extend({ name: text.toLowerCase() })]
    const normalised = change(Trimmed, Lower, { renamed: { title: 'name' } })
    expect([countShared(computed, 'rank', 'rank'), countShared(normalised, 'title', 'name')]).toEqual([0, 0])
  })
})
