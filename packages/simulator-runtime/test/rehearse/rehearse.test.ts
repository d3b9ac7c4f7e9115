// Tests of rehearsals.

import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { z } from 'zod'
import {
  command,
  defineClass,
  defineContract,
  defineUpgrade,
  query,
  type ObjectContext,
  type ReadEntry,
  type ReverseTransform,
  type SimulationContext,
  type Transform,
  type Verify
} from '../../src/index.js'
import { createTestObject, type TestObject, type TestObjectInit } from '../../src/testing/index.js'

const word = z.string()
const contract = (name: string) =>
  defineContract(name, { put: command(z.tuple([word, z.number()]), z.void()), all: query(z.tuple([]), z.array(word)) })
const names = contract('Names')
const amounts = contract('Amounts')

class Names {
  constructor(readonly ctx: ObjectContext) {}
  put(name: string, count: number): Promise<void> {
    return this.ctx.state.put(name, count)
  }
  all(): Promise<string[]> {
    return this.ctx.state.keys().all()
  }
}
class PastNames {
  constructor(readonly ctx: SimulationContext<typeof amounts>) {}
  put(name: string, count: number): Promise<void> {
    return this.ctx.delegate.put(name, count)
  }
  all(): Promise<string[]> {
    return this.ctx.delegate.all()
  }
}

let directory: string
let object: TestObject
let transform: Transform
let verify: Verify | undefined
let readEntry: ReadEntry | undefined
let readPast: ReadEntry | undefined
let readOld: ReadEntry | undefined
let reverse: ReverseTransform

const wrap: Transform = async ({ oldState, newState, pastState }) => {
  for await (const [name, count] of oldState.iterator<string, number>()) {
    await newState.put(name, { amount: count })
    await pastState.put(name, count)
  }
}

beforeEach(async () => {
  ;[transform, verify, readEntry, readPast, readOld] = [wrap, undefined, undefined, undefined, undefined]
  directory = await mkdtemp(join(tmpdir(), 'instar-rehearse-'))
  object = await start([
    defineClass(names, Names, { initialize: state => state.put('first', 1) }),
    defineUpgrade({
      from: names,
      to: defineClass(amounts, Names, { readEntry: entry => readEntry?.(entry) }),
      past: { implementation: PastNames, readEntry: entry => readPast?.(entry) },
      transform: states => transform(states),
      verify: states => verify?.(states)
    })
  ])
})
afterEach(async () => {
  await object.close()
  await rm(directory, { recursive: true })
})

const start = async (versions: TestObjectInit['versions']): Promise<TestObject> =>
  createTestObject({ versions, directory: await mkdtemp(join(directory, 'object-')), keepBefore: true })
const put = (name: string, count: number): Promise<unknown> => object.call(1, 'put', [name, count])
async function fill(count: number): Promise<void> {
  await Promise.all(Array.from({ length: count }, (_, i) => put(`name-${String(i).padStart(4, '0')}`, i)))
}

describe('a copy of the state', () => {
  it('is a snapshot, whatever calls write meanwhile', async () => {
    await fill(600)
    const rehearsing = object.rehearse(2)
    const writing = (async () => {
      for (let i = 0; i < 100; i++) await put(`name-${String(599 - i).padStart(4, '0')}`, -1)
      await put('later', 1)
    })()
    const rehearsal = await rehearsing
    await writing
    const rewritten: boolean[] = []
    verify = async ({ newState }) => {
      for await (const [name, { amount }] of newState.iterator<string, { amount: number }>())
        if (name.startsWith('name')) rewritten.push(amount === -1)
    }
    await rehearsal.run()
    // Check that the copy is a consistent snapshot. The names were updated from last to first, so the updated names must all be at the end.
    expect(rewritten).toHaveLength(600)
    expect(rewritten.slice(rewritten.indexOf(true)).every(each => each)).toBe(true)
  })
})

describe('a rehearsal of an upgrade', () => {
  it('does not change the real state', async () => {
    await fill(100)
    const rehearsal = await object.rehearse(2)
    const first = await rehearsal.run()
    expect(first).toMatchObject({ stateVersion: 1, after: { entries: 202 }, unread: [] })
    expect(object.current).toBe(1)
    expect(await object.call(1, 'all', [])).toHaveLength(101)
  })

  it('names the entry of the real state at which a transform throws', async () => {
    transform = async states => {
      await wrap(states)
      if (await states.oldState.has('name-0042')) throw new Error('name-0042 has no amount')
    }
    await fill(50)
    const rehearsal = await object.rehearse(2)
    await expect(rehearsal.run()).rejects.toMatchObject({
      code: 'TransformFailed',
      message: expect.stringContaining('name-0042 has no amount') as string
    })
  })

  it("runs the author's check on the built state", async () => {
    verify = async ({ oldState, newState }) => {
      const lost = (await oldState.keys().all()).length - (await newState.keys().all()).length
      if (lost > 0) throw new Error(`${lost} names are lost`)
    }
    transform = async ({ oldState, newState }) => {
      for await (const name of oldState.keys({ limit: 3 })) await newState.put(name, { amount: 0 })
    }
    await fill(9)
    const rehearsal = await object.rehearse(2)
    await expect(rehearsal.run()).rejects.toMatchObject({
      code: 'TransformFailed',
      message: "The author's check rejects the state after the upgrade to version 2: 7 names are lost."
    })
  })

  it('passes every entry to the new class and to the past simulation object', async () => {
    const read: string[] = []
    readEntry = ({ key, value }) => {
      read.push(key)
      z.object({ amount: z.number() }).parse(value)
    }
    readPast = ({ key, value }) => {
      if (value === 7) throw new Error('7 is no count')
      read.push(key)
    }
    await fill(7)
    const rehearsal = await object.rehearse(2)
    expect(await rehearsal.run()).toMatchObject({ after: { entries: 16 }, unread: [] })
    expect(read).toHaveLength(16)
    await put('bad', 7)
    const again = await object.rehearse(2)
    await expect(again.run()).rejects.toMatchObject({
      code: 'TransformFailed',
      message:
        'The upgrade writes the entry "bad", which the past simulation object of version 1 cannot read: 7 is no count.'
    })
  })
})

describe('a rehearsal of a reverse transform', () => {
  const unwrap: ReverseTransform = async ({ newState, oldState }) => {
    for await (const [name, { amount }] of newState.iterator<string, { amount: number }>())
      await oldState.put(name, amount)
  }
  const rehearsed = async () => {
    const old = defineClass(names, Names, {
      initialize: state => state.put('first', 1),
      readEntry: entry => readOld?.(entry)
    })
    const upgrade = defineUpgrade({
      from: names,
      to: defineClass(amounts, Names),
      past: PastNames,
      transform: states => transform(states),
      reverse: { transform: states => reverse(states), loses: 'nothing' }
    })
    const versions: TestObjectInit['versions'] = [old, upgrade]
    const made = await createTestObject({ versions, directory: await mkdtemp(join(directory, 'object-')) })
    try {
      await made.call(1, 'put', ['a', 5])
      const rehearsal = await made.rehearse(2)
      return (await rehearsal.run()).back
    } finally {
      await made.close()
    }
  }

  it('checks the result with the old class', async () => {
    const read: string[] = []
    readOld = ({ key }) => void read.push(key)
    reverse = unwrap
    expect(await rehearsed()).toMatchObject({ entries: 2, differs: 0 })
    expect(read).toEqual(['a', 'first'])
  })

  it('counts the differences from the state before the upgrade', async () => {
    reverse = async ({ oldState }) => oldState.put('a', 6)
    expect(await rehearsed()).toMatchObject({ differs: 2 })
  })

  it.each([
    ['that throws', () => Promise.reject(new Error('no way')), /could not roll back to version 1: .*no way/],
    [
      'that writes entries which the old class cannot read',
      unwrap,
      /could not roll back to version 1: The rollback writes the entry .*, which Names cannot read: .*no number/
    ]
  ])('%s fails the rehearsal with a clear message', async (_, way, says) => {
    reverse = way
    readOld = () => {
      throw new Error('no number')
    }
    await expect(rehearsed()).rejects.toMatchObject({
      code: 'TransformFailed',
      message: expect.stringMatching(says) as unknown
    })
  })
})
