import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { CallError } from '@instar/formats'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { z } from 'zod'
import { decodeValue, encodeValue } from '../../src/codec/index.js'
import type { OutgoingCall } from '../../src/host-types.js'
import {
  command,
  defineClass,
  defineContract,
  defineUpgrade,
  Failed,
  query,
  type ObjectContext,
  type TimerOptions
} from '../../src/index.js'
import { createTestObject, type TestObject, type TestObjectInit } from '../../src/testing/index.js'
import { asProgram } from '../fixtures/as-program.js'

const hour = 3_600_000
const year = 8760 * hour
let directory: string
let object: TestObject
let nowMs: number
/** A hook that commands run after their own work. */
let andThen: ((ctx: ObjectContext) => void) | undefined
beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'instar-timers-'))
  nowMs = 50 * year
  andThen = undefined
})
afterEach(async () => {
  await object.close()
  await rm(directory, { recursive: true })
})

const bell = defineContract('Bell', {
  set: command(z.tuple([z.string(), z.custom<TimerOptions>()]), z.void()),
  ring: command(z.tuple([z.string()]), z.void()),
  rung: query(z.tuple([]), z.array(z.string()))
})
class Bell {
  constructor(protected readonly ctx: ObjectContext) {}
  set(name: string, options: TimerOptions): void {
    this.ctx.setTimer(name, bell, options).ring(name)
    andThen?.(this.ctx)
  }
  async ring(name: string): Promise<void> {
    await this.ctx.state.put('rung', [...(await this.rung()), name])
    andThen?.(this.ctx)
  }
  async rung(): Promise<string[]> {
    return (await this.ctx.state.get<string, string[]>('rung')) ?? []
  }
}
const one = defineClass(bell, Bell)

async function start(init: Partial<TestObjectInit> = {}): Promise<void> {
  object = await createTestObject({ versions: [one, one], directory, overrides: { now: () => nowMs }, ...init })
}
const set = (name: string, options: TimerOptions) => object.at(object.current, bell).set(name, options)
const throwing = (error: Error) => () => {
  throw error
}

/** Advances the clock, runs the due timers, and returns all names that the `ring` command has recorded. */
async function after(ms: number): Promise<string[]> {
  nowMs += ms
  await object.runTimers()
  return object.at(object.current, bell).rung()
}

describe('a timer', () => {
  beforeEach(() => start())

  it('runs once and not early, in the order of the times, also after crashes', async () => {
    await set('später', { atMs: nowMs + 20 })
    await set('soon', { afterMs: 10 })
    await object.crash()
    expect(await after(9)).toEqual([])
    expect(await after(11)).toEqual(['soon', 'später'])
    await object.crash()
    expect(await after(year)).toEqual(['soon', 'später'])
  })

  it('remembers the caller that caused it, also through another timer and a crash', async () => {
    await object.call(1, 'set', ['a', { afterMs: 0 }], { caller: 'alice' })
    andThen = ctx => ctx.setTimer(`set by ${ctx.caller}`, bell, { afterMs: hour }).ring('b')
    await after(0)
    await object.crash()
    expect(await object.host.timers()?.list(9)).toMatchObject([{ name: 'set by timer', caller: 'timer of alice' }])
  })

  it('is not set by a command that fails', async () => {
    andThen = throwing(new Failed('no'))
    await expect(set('a', { afterMs: 0 })).rejects.toThrow()
    expect(object.host.timers()?.count).toBe(0)
  })

  it('does not run if a command queued before it replaces it', async () => {
    await set('a', { afterMs: 0 })
    await object.host.timers()?.takeDue([1])
    const call = { revision: 1, version: 1, method: 'ring', args: encodeValue('a'), caller: 'timer of alice' }
    const { signal } = new AbortController()
    await Promise.allSettled([
      set('a', { afterMs: hour }),
      object.host.call({ ...call, seq: 0, doneBelow: 0, remainingMs: 5000, signal })
    ])
    expect(await after(hour - 1)).toEqual([])
    expect(await after(1)).toEqual(['a'])
  })

  it('is retried after an unexpected error, but not after Failed', async () => {
    await set('refused', { afterMs: 0 })
    await set('broken', { afterMs: 1 })
    andThen = throwing(new Failed('no'))
    await after(0)
    andThen = throwing(new Error('a bug'))
    await expect(after(1)).rejects.toThrow('a bug')
    andThen = undefined
    expect(await after(999)).toEqual([])
    expect(await after(year)).toEqual(['broken'])
  })

  it('counts as failing after five failed attempts, also after a restart, until it succeeds', async () => {
    await set('broken', { afterMs: 0 })
    andThen = throwing(new Error('a bug'))
    for (let attempt = 1; attempt <= 6; attempt++) {
      expect(object.host.timers()?.failing).toEqual([])
      await expect(after(hour)).rejects.toThrow('a bug')
    }
    await object.restart()
    expect(object.host.timers()?.failing).toMatchObject([{ name: 'broken', method: 'ring' }])
    andThen = undefined
    await after(hour)
    expect(object.host.timers()?.failing).toEqual([])
  })

  it('recurs without drift, makes up for one missed run, and can clear itself', async () => {
    await set('a', { everyMs: hour })
    expect(await after(10.5 * hour)).toHaveLength(1)
    andThen = ctx => ctx.clearTimer('a')
    expect(await after(0.5 * hour)).toHaveLength(2)
    expect(await after(year)).toHaveLength(2)
  })

  it('continues after the clock was a year ahead, and keeps its date', async () => {
    await set('hourly', { everyMs: hour })
    await after(year)
    await set('delay', { afterMs: 2 * hour })
    await set('date', { atMs: nowMs + 1 })
    expect(await after(-year)).toEqual(['hourly'])
    expect(await after(2 * hour)).toEqual(['hourly', 'hourly', 'delay'])
  })

  it('does not repeat a run when the clock goes back by less than its period', async () => {
    await set('a', { everyMs: hour })
    await after(hour)
    await after(-hour / 2)
    expect(await after(hour)).toEqual(['a'])
  })

  it('fails the command that sets it without a method call', async () => {
    andThen = ctx => void ctx.setTimer('b', bell, { afterMs: 1 })
    await expect(set('a', { afterMs: 1 })).rejects.toThrow('the timer has no command to run')
    andThen = undefined
    expect(await after(hour)).toEqual([])
  })

  it.each([{}, { afterMs: -1 }, { atMs: 1e15 }, { everyMs: 0 }, { afterMs: 1, atMs: 1 }])(
    'cannot have the options %j',
    async options => {
      await expect(set('a', options)).rejects.toThrow('ctx.setTimer')
    }
  )
})

describe('rolling back', () => {
  it.each([
    ['with the current state keeps the timers of the trial', false, ['before', 'in the trial']],
    ['to a copy restores the timers of that copy', true, ['before']]
  ])('%s', async (_title, keepBefore, expected) => {
    await start({ keepBefore })
    await set('before', { afterMs: 1 })
    await object.upgrade()
    await set('in the trial', { afterMs: hour })
    expect(await after(1)).toEqual(['before'])
    await object.restart()
    await expect.poll(() => object.host.stats().cleaning).toBe(false)
    await object.rollBack(1)
    expect(await after(hour)).toEqual(expected)
    expect(object.host.timers()?.count).toBe(0)
  })

  it.each([
    ['does not send the calls of a timer twice', {}, 'other', 'paid', 1],
    ['sends the calls of a timer that differ from those of its first run', {}, 'other', 'paid later', 2],
    ['lets a recurring timer send calls in its next run', { everyMs: hour }, 'other', 'paid', 2],
    ['replaces a waiting call of a timer to its own peer by that of the second run', {}, 'self', 'paid', 1]
  ])('to a copy %s', async (_title, options, receiver, second, expected) => {
    // No call is delivered, so the outbox counts all calls that will be sent.
    const outgoing = () => new Promise<never>(() => undefined)
    await start({ keepBefore: true, overrides: { now: () => nowMs, outgoing, peer: 'self' } })
    await set('pay', { afterMs: 1, ...options })
    andThen = ctx => ctx.after(receiver, bell).ring('paid')
    await object.upgrade()
    await after(1)
    await object.rollBack(1)
    await object.restart()
    andThen = ctx => ctx.after(receiver, bell).ring(second)
    expect(await after(1)).toEqual(['pay'])
    await after(hour)
    expect(object.host.stats().outbox.waiting).toBe(expected)
  })

  it.each([
    ['to a copy deletes the calls that the trial has queued for its own peer', true, 3],
    ['with the current state keeps all queued calls', false, 4]
  ])('%s', async (_title, keepBefore, expected) => {
    const outgoing = () => new Promise<never>(() => undefined)
    await start({ keepBefore, overrides: { now: () => nowMs, outgoing, peer: 'self' } })
    andThen = ctx => ['self', 'other'].forEach(peer => ctx.after(peer, bell).ring('paid'))
    await set('before', { afterMs: hour })
    await object.upgrade()
    await set('in the trial', { afterMs: hour })
    await object.rollBack(1)
    expect(object.host.stats().outbox.waiting).toBe(expected)
  })

  it('to a copy keeps a call to another peer that has taken the place of a call to its own peer', async () => {
    const outgoing = ({ peer }: { readonly peer: string }) =>
      peer === 'self' ? Promise.reject(new CallError('UnknownMethod', { message: 'no' })) : new Promise<never>(() => {})
    await start({ keepBefore: true, overrides: { now: () => nowMs, outgoing, peer: 'self' } })
    await object.upgrade()
    andThen = ctx => ctx.after('self', bell).ring('paid')
    await set('first', { afterMs: hour })
    await expect.poll(() => object.host.stats().outbox.refused).toBe(1)
    await object.restart()
    andThen = ctx => ctx.after('other', bell).ring('paid')
    await set('second', { afterMs: hour })
    await object.rollBack(1)
    expect(object.host.stats().outbox.waiting).toBe(1)
  })

  async function queueFor(peer: string): Promise<void> {
    andThen = ctx => ctx.after(peer, bell).ring('step')
    await set(peer, { afterMs: hour })
    andThen = undefined
  }

  /** Queues a call to the object's own peer before an upgrade, and delivers it during the trial. Calls to other peers keep waiting. */
  async function runOwnCallOnTrial(inThatCall?: typeof andThen): Promise<void> {
    let isDelivering = false
    const outgoing = async ({ peer, version, method, args, request }: OutgoingCall) => {
      if (peer !== 'self' || !isDelivering) return new Promise<never>(() => undefined)
      return encodeValue(
        await object.call(version, method, decodeValue(args) as unknown[], { ...request, caller: peer })
      )
    }
    await start({ keepBefore: true, overrides: { now: () => nowMs, outgoing, peer: 'self' } })
    await queueFor('self')
    await object.upgrade()
    andThen = inThatCall
    isDelivering = true
    await object.restart()
    await expect.poll(() => object.host.stats().outbox.delivered).toBe(1)
  }

  it('to a copy does not let a restored call to its own peer repeat its calls to others', async () => {
    await runOwnCallOnTrial(ctx => ctx.after('other', bell).ring('shipped'))
    await object.rollBack(1)
    await expect.poll(() => object.host.stats().outbox.delivered).toBe(1)
    expect([await after(0), object.host.stats().outbox.waiting]).toEqual([['step'], 1])
  })

  it('to a copy restores a call to its own peer that has run during the trial, and keeps later calls to others', async () => {
    await runOwnCallOnTrial()
    await object.restart()
    await queueFor('other')

    await object.rollBack(1)
    await expect.poll(() => object.host.stats().outbox.delivered).toBe(1)
    expect([await after(0), object.host.stats().outbox.waiting]).toEqual([['step'], 1])
  })

  it("from a version with another contract keeps that version's timers for the next attempt, and runs `anyVersion` timers", async () => {
    const bell2 = defineContract('Bell', bell.methods)
    class Bell2 extends Bell {
      override set(name: string, options: TimerOptions): void {
        this.ctx.setTimer(name, bell2, options).ring(name)
      }
    }
    const to = defineClass(bell2, Bell2)
    await start({
      versions: [
        one,
        defineUpgrade({ from: one, to, past: Bell, reverse: { transform: () => undefined, loses: 'all' } })
      ]
    })
    await object.upgrade()
    await set('version 2', { afterMs: 1 })
    await set('any', { afterMs: 1, anyVersion: true })
    await object.rollBack(1, 'transform')
    expect(await after(1)).toEqual(['any'])
    await object.upgrade()
    expect(await after(0)).toEqual(['any', 'version 2'])
  })
})

it('does not retry a timer that has reached a program, because its command is not atomic', async () => {
  await start({ versions: [asProgram(one)], programPort: 1 })
  await set('a', { afterMs: 0 })
  andThen = () => {
    throw new Error('half done')
  }
  await expect(object.runTimers()).rejects.toThrow('half done')
  expect(object.host.timers()?.count).toBe(0)
})
