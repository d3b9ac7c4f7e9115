// After a pure conversion, a replayed query of the old version must return the same result.

import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describeFinding } from '@instar/formats'
import { defaultReplayTiming, recordReplayBaselines, replayReads, type ReplayTarget } from '@instar/driver'
import type { CallHeader } from '@instar/rpc'
import {
  change,
  collection,
  defineClass,
  defineContract,
  defineUpgrade,
  Failed,
  query,
  type ObjectContext
} from '@instar/simulator-runtime'
import { encodeValue } from '@instar/simulator-runtime/codec'
import { createTestObject } from '@instar/simulator-runtime/testing'
import { expect, it, onTestFinished } from 'vitest'
import * as z from 'zod'
import { createCallHeader } from '../../src/http/route-request.js'
import { RecentQuerySampler } from '../../src/replay/query-sample.js'

const [OldId, NewId] = [z.int(), z.string()]
const [OldTime, NewTime] = [z.number(), z.int()]
const common = { text: z.string(), price: z.number() }
const OldNote = z.object({ ...common, id: OldId, at: OldTime, fax: z.string(), colour: z.string().nullable() })
const NewNote = z.object({ ...common, id: NewId, at: NewTime, colour: z.string() })
const changes = [
  change(OldId, NewId, { up: n => `n_${n}`, down: id => Number(id.slice(2)) }),
  change(OldTime, NewTime, { up: Math.floor, down: at => at, loses: 'the fractions' }),
  change(OldNote, NewNote, {
    removed: { fax: '' },
    up: ({ text, colour }) => ({ text: text.trim(), colour: colour ?? 'black' }),
    down: ({ text }) => ({ text }),
    loses: { text: 'the spaces' }
  })
]

type Context = ObjectContext<
  unknown,
  { notes: ReturnType<typeof collection<z.ZodType<string | number>, z.ZodType<{ price: number }>>> }
>
type Look = (ctx: Context) => unknown

function defineNotes(Key: z.ZodType, Id: z.ZodType, Note: z.ZodType, look: Look) {
  const contract = defineContract('Notes', {
    get: query(z.tuple([Id]), Note),
    list: query(z.tuple([]), z.array(Note)),
    look: query(z.tuple([]), z.unknown())
  })
  const toKey = (id: unknown) => (Key === Id ? (id as number) : String(id))
  class Notes {
    constructor(readonly ctx: Context) {}
    async get(id: unknown) {
      return (await this.ctx.collections.notes.get(toKey(id))) ?? Promise.reject(new Failed('no such note'))
    }
    list() {
      return this.ctx.collections.notes.values().all()
    }
    look() {
      return look(this.ctx)
    }
  }
  return defineClass(contract, Notes as never, {
    collections: { notes: collection(Key as z.ZodString, Note) },
    initialize: async (_, { notes }) => {
      for (let id = 1; id <= 12; id++) {
        const note = {
          id,
          text: ` secret ${id}`,
          price: id / 10,
          at: id + 0.5,
          fax: `0${id}`,
          colour: id === 1 ? 'red' : null
        }
        await notes.put(toKey(id) as string, note)
      }
    }
  })
}

const sumPrices: Look = async ({ collections }) =>
  (await collections.notes.values().all()).reduce((total, each) => total + each.price, 0)

interface Release {
  readonly old?: Look
  readonly next?: Look
  /** Whether the keys are plain strings, to which the change of the id does not apply. */
  readonly hasTextKeys?: boolean
  readonly options?: object
}

async function replay({ old = sumPrices, next = old, hasTextKeys = false, options }: Release) {
  const from = defineNotes(hasTextKeys ? z.string() : OldId, OldId, OldNote, old)
  const to = defineNotes(hasTextKeys ? z.string() : NewId, NewId, NewNote, next)
  const directory = await mkdtemp(join(tmpdir(), 'instar-results-'))
  const object = await createTestObject({
    versions: [from, defineUpgrade({ from, to, changes, ...options })],
    directory
  })
  onTestFinished(() => object.close().then(() => rm(directory, { recursive: true })))
  const pace = { ...defaultReplayTiming, settleMs: 0, signal: new AbortController().signal }
  const toTarget = () => {
    const call = (header: CallHeader, args: Uint8Array) =>
      object.host.call({ ...header, caller: 'member', revision: 1, args, signal: pace.signal })
    const plan = { object: { revision: object.current } }
    return { host: { facades: object.host.describe(), plan, call } } as unknown as ReplayTarget
  }
  const sample = new RecentQuerySampler(
    () => 0,
    () => undefined
  )
  for (const [method, args] of Object.entries({ get: [2], list: [], look: [] })) {
    const header = { ...createCallHeader({ version: 1, className: 'Notes' }, method), revision: 1, caller: 'member' }
    sample.add(header, encodeValue(args), object.host.describe())
  }
  const baselines = await recordReplayBaselines(sample.reads(), work => work(toTarget()), pace)
  expect(baselines).toHaveLength(3)
  await object.introduce(2)
  await object.upgrade()
  const preserved = object.host.listPreservedResults(2)
  const marked = baselines.map(each => ({
    ...each,
    preserves: preserved.find(({ method }) => method === each.read.route)
  }))
  return (await replayReads(marked, toTarget(), pace, true)).findings
}

it('accepts another order, a value that is filled in, and the losses that changes declare', async () => {
  expect(await replay({})).toEqual([])
})

it('catches a record that the new key does not find', async () => {
  expect((await replay({ hasTextKeys: true })).map(describeFinding)).toEqual([
    "get has another result after the conversion (if you intend that, add loses: { get: '…' } to the upgrade)"
  ])
})

it.each<[string, unknown, unknown]>([
  ['another value', { ada: 5 }, { ada: 6 }],
  ['a value that becomes null', { ada: [1, 2] }, { ada: [1, null] }],
  ['a longer list', { ada: [1] }, { ada: [1, 2] }]
])('catches %s, and names its path only in the hint', async (_, before, after) => {
  const findings = await replay({ old: () => before, next: () => after })
  expect(findings).toMatchObject([{ check: 'changedResult', subject: 'look' }])
  expect(findings[0]?.hint).toContain('ada')
  expect(describeFinding(findings[0]!)).not.toContain('ada')
})

const reading =
  (read: Look, result: number): Look =>
  async ctx => {
    await read(ctx)
    return result
  }
const fixed = { old: () => 1, next: () => 2 }

it('compares a query that reads the time, which stands still on the copy', async () => {
  expect(await replay({ ...fixed, next: reading(ctx => ctx.now(), 2) })).toMatchObject([{ check: 'changedResult' }])
})

let runs = 0
it.each<[string, Release]>([
  ['that `loses` names', { ...fixed, options: { loses: { look: 'a wrong sum' } } }],
  ['that `past` has', { ...fixed, options: { past: { look: () => 3 } } }],
  ['whose result varies anyway', { old: () => runs++ }],
  ['that reads a random number', { ...fixed, next: reading(ctx => ctx.random(), 2) }],
  ['that reads the members', { ...fixed, next: reading(ctx => ctx.members(defineContract('Notes', {})), 2) }]
])('accepts another result of a method %s', async (_, release) => {
  expect(await replay(release)).toEqual([])
})

it('compares no result after a hand-written transform', async () => {
  const transform = async ({ newCollections }: { newCollections: Context['collections'] }) => {
    const note = { text: 'another text', price: 1, at: 1, colour: 'blue' }
    for (let n = 1; n <= 12; n++) {
      const value = { ...note, id: `n_${n}` }
      await newCollections.notes.put(value.id, value)
    }
  }
  expect(await replay({ options: { transform } })).toEqual([])
})
