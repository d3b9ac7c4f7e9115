import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import type { HostRuntimeLimits } from '../../src/host-types.js'
import { createTestObject, type TestObject } from '../../src/testing/index.js'
import {
  bank,
  bank2,
  bankV1,
  bankV2,
  bankV2Intercepted,
  createUnreachableError,
  FakeTransport,
  until
} from '../fixtures/bank.js'
import { spyOnSyncedWrites } from '../fixtures/synced-writes.js'

let directory: string
let post: FakeTransport
let object: TestObject
let other: TestObject

async function open(name: string, limits: Partial<HostRuntimeLimits> = {}): Promise<TestObject> {
  return createTestObject({
    versions: [bankV1, bankV2],
    directory: join(directory, name),
    overrides: { outgoing: post.outgoing, limits: { outboxRetryMsMin: 1, outboxRetryMsMax: 2, ...limits } }
  })
}

beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'instar-flows-'))
  post = new FakeTransport()
  other = await open('other')
  object = await open('object')
  request = { session: await object.openSession(), seq: 1 }
  post.deliverTo('other', other)
})

afterEach(async () => {
  await object.close()
  await other.close()
  await rm(directory, { recursive: true })
})

let request: { readonly session: string; readonly seq: number }
const transfer = (x: number): Promise<unknown> => object.call(1, 'transfer', ['other', x], request)
/** Makes a flow wait for the other peer until `release` is called. */
function holdPost(): { readonly arrived: () => boolean; release: () => void } {
  const { promise, resolve } = Promise.withResolvers<undefined>()
  let arrived = false
  post.before = () => {
    arrived = true
    return promise
  }
  return { arrived: () => arrived, release: () => resolve(undefined) }
}

describe('a flow', () => {
  it('calls another peer only when a power loss cannot erase that the flow has begun', async () => {
    const isSynced = spyOnSyncedWrites()
    const line = holdPost()
    const flow = object.call(1, 'payInSteps', ['other', 7], request)
    await until(line.arrived)
    expect(isSynced(`s!${request.session}`)).toBe(true)
    line.release()
    await flow
  })

  it('calls its own commands and those of other peers', async () => {
    expect(await object.at(1, bank).transfer('other', 7)).toEqual({ here: -7, there: 7 })
    expect(await object.at(1, bank).deposits()).toEqual([-7])
    expect(await other.at(1, bank).deposits()).toEqual([7])
    expect(post.sent).toMatchObject([{ kind: 'command', version: 1, method: 'deposit' }])
  })

  it('does not block other calls while it waits', async () => {
    const line = holdPost()
    const flow = transfer(7)
    await until(line.arrived)
    expect(await object.at(1, bank).deposit(1)).toBe(-6)
    line.release()
    expect(await flow).toEqual({ here: -7, there: 7 })
  })

  it('has no direct access to the state', async () => {
    await expect(object.at(1, bank).readInFlow()).rejects.toMatchObject({
      code: 'OutOfContract',
      message: expect.stringContaining('ctx.self(contract)') as string
    })
  })

  it('is the only kind of method that can use ctx.self, which fails in a command', async () => {
    await expect(object.at(1, bank).selfInCommand()).rejects.toMatchObject({
      code: 'OutOfContract',
      message: expect.stringContaining('it is for flows') as string
    })
  })

  it('has no shadow itself, but each of its commands has one', async () => {
    await object.introduce(2)
    await object.at(1, bank).transfer('other', 7)
    // The simulation object has mirrored one command of the flow.
    expect(await object.at(2, bank2).balance()).toBe(1)
  })

  it("of a simulation object calls its delegate like an outside caller, so the simulation object's shadows run too", async () => {
    await object.introduce(2)
    await object.at(2, bank2).payTwice('other', 1)
    expect(await object.at(1, bank).balance()).toBe(-2)
    expect(await object.at(2, bank2).balance()).toBe(2)
    expect(await object.at(2, bank2).transfer('other', 1)).toEqual({ here: -3, there: expect.any(Number) as number })
    expect(await object.at(2, bank2).balance()).toBe(3)
  })

  it('of a delegate runs in the delegate behind an interceptor, but its steps go to the interceptor', async () => {
    await object.close()
    object = await createTestObject({
      versions: [bankV1, bankV2Intercepted],
      directory: join(directory, 'intercepted'),
      overrides: { outgoing: post.outgoing }
    })
    await object.introduce(2)
    expect(await object.at(1, bank).transfer('other', 7)).toEqual({ here: -7, there: 7 })
    expect(await object.at(2, bank2).balance()).toBe(1)
    // `payTwice` is a flow of the interceptor itself, so its calls go directly to version 1.
    expect(await object.at(2, bank2).payTwice('other', 1)).toBe(-9)
    expect(object.host.stats().withdrawn).toBe(0)
  })

  it('of the new class answers the callers of both versions', async () => {
    await other.introduce(2)
    await object.upgrade()
    expect(await object.at(2, bank2).payTwice('other', 1)).toBe(-2)
    expect(await object.at(1, bank).transfer('other', 1)).toMatchObject({ here: -3 })
  })
})

describe('a flow in a session', () => {
  it('answers a repeat with its stored result, also in another process', async () => {
    const [first, repeat] = await Promise.all([transfer(7), transfer(7)])
    expect(repeat).toEqual(first)
    await object.crash()
    expect(await transfer(7)).toEqual(first)
    expect(await object.at(1, bank).deposits()).toEqual([-7])
  })

  it('does not run again if its host was killed after its first step', async () => {
    const line = holdPost()
    transfer(7).catch(() => undefined)
    await until(line.arrived)
    await object.crash()
    await expect(transfer(7)).rejects.toMatchObject({ code: 'AnswerTooOld', detail: { executed: 'unknown' } })
    expect(await object.at(1, bank).deposits()).toEqual([-7])
  })

  it('runs again if it had not started a step with an effect', async () => {
    const line = holdPost()
    const peek = (): Promise<unknown> => object.call(1, 'peek', ['other'], request)
    peek().catch(() => undefined)
    await until(line.arrived)
    await object.crash()
    line.release()
    expect(await peek()).toBe(0)
  })

  it('reports that it may have run if it fails in the middle', async () => {
    post.before = () => {
      throw createUnreachableError('no')
    }
    await expect(transfer(7)).rejects.toMatchObject({ code: 'Failed', detail: { executed: 'unknown' } })
    expect(await object.at(1, bank).deposits()).toEqual([-7])
  })
})

describe('a drain', () => {
  it('notifies flows and waits for them', async () => {
    const line = holdPost()
    const flow = object.at(1, bank).watch('other')
    await until(line.arrived)
    expect(await object.host.drain(10_000)).toEqual({ cut: 0 })
    expect(await flow).toBe('stopped')
  })

  it('lets a flow finish its steps', async () => {
    const line = holdPost()
    const flow = transfer(7)
    await until(line.arrived)
    const drained = object.host.drain(10_000)
    line.release()
    expect(await flow).toEqual({ here: -7, there: 7 })
    expect(await drained).toEqual({ cut: 0 })
  })

  it('cuts off a flow that waits for another peer at the deadline, and reports that it may have run', async () => {
    const line = holdPost()
    const begun = transfer(7)
    const notBegun = object.at(1, bank).peek('other')
    const outcomes = Promise.allSettled([begun, notBegun])
    await until(line.arrived)
    await until(async () => (await object.at(1, bank).deposits()).length === 1)
    expect(await object.host.drain(20)).toEqual({ cut: 2 })
    expect(await outcomes).toMatchObject([
      { reason: { code: 'Upgrading', detail: { executed: 'unknown' } } },
      { reason: { code: 'Upgrading', detail: { executed: 'no' } } }
    ])
  })
})

it('answers Busy above the limit of flows', async () => {
  await object.close()
  object = await open('small', { flowsMax: 1 })
  request = { session: await object.openSession(), seq: 1 }
  const line = holdPost()
  const first = object.at(1, bank).peek('other')
  await until(line.arrived)
  await expect(transfer(1)).rejects.toMatchObject({ code: 'Busy', detail: { executed: 'no' } })
  line.release()
  await first
  expect(await transfer(1)).toMatchObject({ here: -1 })
})
