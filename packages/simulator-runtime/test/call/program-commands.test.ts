// A program's command cannot be undone, so the host never runs it twice.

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
  Disallowed,
  Failed,
  query,
  type ObjectContext,
  type ObjectOf,
  type SimulationContext
} from '../../src/index.js'
import { createTestObject, type TestObject, type TestObjectInit } from '../../src/testing/index.js'
import { asProgram } from '../fixtures/as-program.js'
import { createManualDeadlines } from '../fixtures/manual-deadlines.js'
import { spyOnSyncedWrites } from '../fixtures/synced-writes.js'

const deadlines = createManualDeadlines()
let directory: string
let object: TestObject
/** Stands for the program's files. */
let stored: string[]
beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'instar-directory-'))
  stored = []
  pause = Promise.withResolvers()
  reached = Promise.withResolvers()
})
afterEach(async () => {
  pause.resolve()
  await object.close()
  await rm(directory, { recursive: true })
})

const start = async (versions: TestObjectInit['versions']) =>
  (object = await createTestObject({ versions, directory, programPort: 1, overrides: { deadlines } }))

/** Two promises control a hanging method: the method resolves `reached`, and then waits until the test resolves `pause`. */
let reached: PromiseWithResolvers<void>
let pause: PromiseWithResolvers<void>

const notes = defineContract('Notes', {
  add: command(z.tuple([z.string()]), z.int()),
  addSlowly: command(z.tuple([z.string()]), z.boolean()),
  addAndFail: command(z.tuple([z.string(), z.enum(['failed', 'disallowed', 'mistake'])]), z.void()),
  all: query(z.tuple([]), z.array(z.string()))
})

class Notes implements ObjectOf<typeof notes> {
  constructor(private readonly ctx: ObjectContext) {}
  add(note: string) {
    return stored.push(note)
  }
  async addSlowly(note: string) {
    this.add(note)
    reached.resolve()
    await pause.promise
    return this.ctx.signal.aborted
  }
  addAndFail(note: string, how: 'failed' | 'disallowed' | 'mistake') {
    this.add(note)
    if (how === 'failed') throw new Failed('no')
    throw how === 'disallowed' ? new Disallowed('not yet') : new Error('not today')
  }
  all() {
    return stored
  }
}
const v1 = asProgram(defineClass(notes, Notes))

const cards = defineContract('Cards', {
  add: command(z.tuple([z.string()]), z.int()),
  all: query(z.tuple([]), z.array(z.string()))
})
const to = asProgram(defineClass(cards, Notes))
class FutureCards {
  constructor(private readonly ctx: SimulationContext<typeof notes>) {}
  add(note: string) {
    return this.ctx.delegate.add(note)
  }
  all() {
    return this.ctx.delegate.all()
  }
}

describe('a program', () => {
  it('cannot have simulation objects with shadows', async () => {
    class FollowingCards extends FutureCards {
      $add() {
        return []
      }
      $addSlowly() {
        return []
      }
      $addAndFail() {
        return []
      }
    }
    const withShadows = defineUpgrade({
      from: notes,
      to,
      future: { model: 'shadowed', implementation: FollowingCards }
    })
    await start([v1, withShadows])
    await expect(object.introduce(2)).rejects.toMatchObject({
      code: 'BundleLoadFailed',
      message: expect.stringContaining('Use a direct one or an interceptor') as string
    })
  })
})

describe('a command of a program', () => {
  it('runs at most once: after a kill in the middle, a repeat learns that the outcome is unknown', async () => {
    await start([v1])
    const session = await object.openSession()
    object.call(1, 'addSlowly', ['half'], { session }).catch(() => undefined)
    await reached.promise
    await object.crash()
    await expect(object.call(1, 'addSlowly', ['half'], { session })).rejects.toMatchObject({
      code: 'AnswerTooOld',
      detail: { executed: 'unknown' }
    })
    expect(await object.at(1, notes).all()).toEqual(['half'])
  })

  it('starts only when a power loss cannot erase that it has begun', async () => {
    await start([v1])
    const session = await object.openSession()
    const isSynced = spyOnSyncedWrites()
    const answer = object.call(1, 'addSlowly', ['half'], { session })
    await reached.promise
    expect(isSynced('s!')).toBe(true)
    pause.resolve()
    await answer
  })

  it('keeps its answer for a repeat', async () => {
    await start([v1])
    const session = await object.openSession()
    expect(await object.call(1, 'add', ['one'], { session })).toBe(1)
    expect(await object.call(1, 'add', ['one'], { session })).toBe(1)
    expect(await object.at(1, notes).all()).toEqual(['one'])
  })

  it('is notified when its time is over, and the next one waits until it has ended', async () => {
    await start([v1])
    const session = await object.openSession()
    void reached.promise.then(() => deadlines.skip(50))
    await expect(object.call(1, 'addSlowly', ['late'], { remainingMs: 50, session })).rejects.toMatchObject({
      code: 'DeadlineExceeded',
      detail: { executed: 'unknown' }
    })
    const next = object.call(1, 'add', ['next'])
    await expect.poll(() => object.at(1, notes).all()).toEqual(['late'])
    pause.resolve()
    expect(await next).toBe(2)
  })

  it('keeps its writes when it fails: a refusal is its answer, and after a bug the outcome is unknown', async () => {
    await start([v1])
    const failing = (how: string) => object.call(1, 'addAndFail', ['x', how])
    await expect(failing('failed')).rejects.toMatchObject({ code: 'Failed' })
    await expect(failing('disallowed')).rejects.toMatchObject({ detail: { executed: 'unknown' } })
    await expect(failing('mistake')).rejects.toMatchObject({ code: 'OutOfContract', detail: { executed: 'unknown' } })
    expect(await object.at(1, notes).all()).toEqual(['x', 'x', 'x'])
  })
})

describe('an interceptor before a program', () => {
  class Meanwhile implements ObjectOf<typeof notes> {
    constructor(private readonly ctx: SimulationContext<typeof notes>) {}
    async add(note: string) {
      if (note === 'before') throw new TypeError('before it called anybody')
      const count = await this.ctx.delegate.add(note)
      await this.ctx.state.put('count', count)
      if (note === 'after') throw new TypeError('after it called its delegate')
      return count
    }
    addSlowly(note: string) {
      return this.ctx.delegate.addSlowly(note)
    }
    addAndFail(note: string, how: 'failed' | 'disallowed' | 'mistake') {
      return this.ctx.delegate.addAndFail(note, how)
    }
    all() {
      return this.ctx.delegate.all()
    }
  }
  const intercepted = defineUpgrade({
    from: notes,
    to,
    future: { model: 'interceptor', implementation: FutureCards, instead: Meanwhile }
  })

  it('can have a state of its own', async () => {
    await start([v1, intercepted])
    await object.introduce(2)
    expect(await object.at(1, notes).add('one')).toBe(1)
    expect(await object.at(2, cards).add('two')).toBe(2)
    await object.crash()
    expect(await object.at(1, notes).all()).toEqual(['one', 'two'])
  })

  it('that fails before it calls the object does not fail the call (P2)', async () => {
    await start([v1, intercepted])
    await object.introduce(2)
    expect(await object.at(1, notes).add('before')).toBe(1)
    expect(await object.at(1, notes).all()).toEqual(['before'])
  })

  it('that fails after it has called the object is withdrawn, and the call does not run again', async () => {
    await start([v1, intercepted])
    await object.introduce(2)
    await expect(object.at(1, notes).add('after')).rejects.toMatchObject({ detail: { executed: 'unknown' } })
    expect(await object.at(1, notes).all()).toEqual(['after'])
    await expect(object.at(2, cards).all()).rejects.toMatchObject({ code: 'NotYet' })
    expect(await object.at(1, notes).add('one')).toBe(2)
  })
})

it('says what to use instead of a class with files, and instead of `verify` for a program', () => {
  // @ts-expect-error -- the option is gone
  expect(() => defineClass(notes, Notes, { state: 'directory' })).toThrow('in ctx.state, or run it as a program')
  expect(() => defineUpgrade({ from: notes, to, verify: () => undefined })).toThrow('check them in its migration')
})
