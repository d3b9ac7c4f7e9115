import type { StandardSchemaV1 } from '@standard-schema/spec'
import { type } from 'arktype'
import * as v from 'valibot'
import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { deriveExtension, deriveUpgrade } from '../../src/definition/derive/derive.js'
import { change, command, type Contract } from '../../src/index.js'
import { contract } from './builders.js'

type Note = Record<string, unknown>
type Case = [name: string, wrap: (isNew: boolean) => StandardSchemaV1, encode?: (note: Note) => unknown]

const text = z.string()
const zodNote = (isNew: boolean) => z.object({ text, ...(isNew && { label: text.default('none') }) })
const valibotNote = (isNew: boolean): v.GenericSchema<unknown, Note> =>
  isNew ? v.object({ text: v.string(), label: v.optional(v.string()) }) : v.object({ text: v.string() })
const arkNote = (isNew: boolean) => type({ '+': 'delete', text: 'string', ...(isNew && { 'label?': 'string' }) })
const parse = (json: unknown) => JSON.parse(json as string) as never
const toJson = (note: Note) => JSON.stringify(note)
const mapKeys = (note: unknown, map: (key: string) => string) =>
  Object.fromEntries(Object.entries(note as Note).map(([key, value]) => [map(key), value]))
const Tree = (isNew: boolean): z.ZodType => {
  const tree: z.ZodType = zodNote(isNew).extend({ child: z.lazy(() => tree).optional() })
  return tree
}

const cases: Case[] = [
  ['a plain object', zodNote],
  ['z.preprocess of JSON', isNew => z.preprocess(parse, zodNote(isNew)), toJson],
  [
    'z.preprocess of keys',
    isNew => z.preprocess(note => mapKeys(note, key => key.toLowerCase()), zodNote(isNew)).optional(),
    note => mapKeys(note, key => key.toUpperCase())
  ],
  ['z.preprocess that waits', isNew => z.preprocess(async json => parse(json), zodNote(isNew)), toJson],
  ['a zod transform', isNew => zodNote(isNew).transform(note => ({ ...note, ...(isNew && { slug: 'a' }) }))],
  ['a zod pipe', isNew => text.transform(parse).pipe(zodNote(isNew) as never), toJson],
  ['a zod pipe from unknown', isNew => z.unknown().pipe(zodNote(isNew))],
  ['a zod pipe from a loose object', isNew => z.looseObject({ text }).pipe(zodNote(isNew) as never)],
  ['z.codec', isNew => z.codec(text, zodNote(isNew), { decode: parse, encode: toJson }), toJson],
  ['a zod catch', isNew => z.preprocess(parse, zodNote(isNew)).catch({ text: '' }), toJson],
  [
    'z.lazy',
    isNew => z.preprocess(parse, Tree(isNew)),
    note => toJson({ text: 'root', child: { text: 'inner', child: note } })
  ],
  ['a zod union', isNew => z.union([z.int(), z.array(z.preprocess(parse, zodNote(isNew)))]), note => [toJson(note)]],
  ['a valibot pipe', isNew => v.pipe(v.string(), v.parseJson(), valibotNote(isNew)), toJson],
  ['a valibot pipe from unknown', isNew => v.pipe(v.unknown(), valibotNote(isNew))],
  ['a valibot transform', isNew => v.pipe(valibotNote(isNew), v.transform(Object.values))],
  ['v.lazy', isNew => v.lazy(() => v.pipe(v.string(), v.parseJson(), valibotNote(isNew))), toJson],
  ['an arktype pipe', isNew => type('string.json.parse').to(arkNote(isNew)), toJson],
  ['an arktype morph', isNew => arkNote(isNew).pipe(note => Object.values(note))]
]

function taking(argument: StandardSchemaV1): Contract {
  const { vendor } = argument['~standard']
  const input =
    vendor === 'zod'
      ? z.tuple([argument as never])
      : vendor === 'valibot'
        ? v.tuple([argument as never])
        : type([argument as never])
  return contract({ put: command(input as never, z.void()) })
}

/** Calls a derived simulation object, and returns the argument that its delegate gets. */
async function send(role: 'past' | 'future', wrap: Case[1], argument: unknown): Promise<unknown> {
  const { implementation, inputs } = deriveExtension(taking(wrap(false)), taking(wrap(true)))[role]
  const valid = (await inputs!.get('put')!.validate([argument])) as { value: unknown[] }
  const delegate = { put: async (received: unknown) => received }
  const simulation = new implementation({ delegate } as never) as typeof delegate
  return simulation.put(valid.value[0])
}

describe.each(cases)('an extension that adds a field inside %s', (_, wrap, encode = note => note) => {
  it('disallows only that field before the switch', async () => {
    await expect(send('future', wrap, encode({ text: 'hi', label: 'red' }))).rejects.toThrow(/cannot keep.*\.label/)
    await send('future', wrap, encode({ text: 'hi' }))
    await send('future', wrap, encode({ text: 'hi', unknown: 1 }))
  })

  it('accepts old calls after the switch', async () => {
    await send('past', wrap, encode({ text: 'hi' }))
    await send('past', wrap, encode({ text: 'hi', unknown: 1 }))
  })
})

it.each<Case>([
  ['zod', isNew => z.preprocess(parse, z.enum(isNew ? ['a', 'b'] : ['a']).catch('a'))],
  ['valibot', isNew => v.pipe(v.string(), v.parseJson(), v.fallback(v.picklist(isNew ? ['a', 'b'] : ['a']), 'a'))]
])('an extension does not let the old fallback of %s replace a new value', async (_, wrap) => {
  await expect(send('future', wrap, '"b"')).rejects.toThrow('cannot keep')
  expect([await send('future', wrap, '"a"'), await send('future', wrap, '"c"')]).toEqual(['"a"', '"c"'])
})

it('a derived upgrade refuses an argument that arrives encoded, instead of skipping its converter', async () => {
  const [Dollars, Cents] = [z.object({ price: z.number() }), z.object({ price: z.number() })]
  const toCents = change(Dollars, Cents, {
    up: ({ price }) => ({ price: price * 100 }),
    down: ({ price }) => ({ price: price / 100 })
  })
  const lenient = (fee: z.ZodType) => taking(z.preprocess(each => (typeof each === 'string' ? parse(each) : each), fee))
  const { past } = deriveUpgrade({ old: lenient(Dollars), new: lenient(Cents) }, { changes: [toCents] })
  const delegate = { put: async (received: unknown) => received }
  const put = async (fee: unknown) => (new past.implementation({ delegate } as never) as typeof delegate).put(fee)
  expect(await put({ price: 5 })).toEqual({ price: 500 })
  await expect(put('{"price":5}')).rejects.toThrow('arrives encoded')
})
