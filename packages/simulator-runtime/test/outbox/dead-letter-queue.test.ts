import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { CallError, useAndClose } from '@instar/formats'
import { afterEach, beforeEach, expect, it } from 'vitest'
import type { HostRuntimeLimits } from '../../src/host-types.js'
import { markRestoredCallsAsPossiblyDelivered } from '../../src/outbox/restored-calls.js'
import { toOutboxKey } from '../../src/outbox/outbox-call.js'
import { openStateDatabase } from '../../src/state/database.js'
import { createTestObject, type TestObject } from '../../src/testing/index.js'
import { bank, bankV1, createUnreachableError, FakeTransport, until } from '../fixtures/bank.js'

let directory: string
let post: FakeTransport
let sender: TestObject
let receiver: TestObject
/** The key prefixes that each of the sender's batches has changed. */
let batches: string[][]

/** The clock stands still, so the ids of calls cannot rely on it. */
async function openSender(limits: Partial<HostRuntimeLimits> = {}): Promise<void> {
  const openState = async (path: string) => {
    const db = await openStateDatabase(path)
    const batch = db.batch.bind(db)
    db.batch = async (writes, options) => {
      await batch(writes, options)
      batches.push(writes.map(({ type, key }) => `${type} ${key.toString('latin1', 0, 2)}`).sort())
    }
    return db
  }
  sender = await createTestObject({
    versions: [bankV1, bankV1],
    directory: join(directory, 'sender'),
    keepBefore: true,
    overrides: {
      outgoing: call => post.outgoing({ ...call, version: 1 }),
      now: () => 1,
      openState,
      limits: { outboxRetryMsMin: 1, ...limits }
    }
  })
  post.deliverTo('self', sender)
}

beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'instar-letters-'))
  post = new FakeTransport()
  batches = []
  receiver = await createTestObject({ versions: [bankV1], directory: join(directory, 'receiver') })
  post.deliverTo('other', receiver)
  await openSender()
})

afterEach(async () => {
  await sender.close()
  await receiver.close()
  await rm(directory, { recursive: true })
})

const all = { all: true } as const
const bug = new CallError('OutOfContract', { message: 'a bug' })
const declined = new CallError('Failed', { message: 'Bank: no account', reason: 'no account' })
const lost = new CallError('AnswerTooOld', { message: 'it was interrupted' })
const queue = () => sender.host.deadLetters()!
const letters = () => queue().list({ countMax: 100 })
const settled = () => until(() => sender.host.stats().outbox.waiting === 0)
const deposits = () => receiver.at(1, bank).deposits()
const stateDirectory = () => join(directory, 'sender', 'state-1')

async function payInVain(error: CallError, amounts: number[], peer = 'other'): Promise<void> {
  post.before = () => Promise.reject(error)
  await sender.at(1, bank).pay(peer, amounts)
  await settled()
  post.before = () => undefined
}

async function retry(request: Parameters<ReturnType<typeof queue>['retry']>[0] = { target: all }) {
  const result = await queue().retry(request)
  await settled()
  return result
}

it.each([
  [bug, 'error', false, 1],
  [new CallError('Retired', { message: 'long gone' }), 'error', false, 1],
  [new CallError('Failed', { message: 'an exception', http: { status: 500, headers: [] } }), 'error', true, 1],
  [lost, 'unknownOutcome', true, 1],
  [declined, 'declined', false, 0]
])('a call that gets %s has the cause %s', async (error, cause, mayHaveRun, undelivered) => {
  await payInVain(error, [1])
  expect(letters()).toMatchObject([{ peer: 'other', method: 'deposit', cause, mayHaveRun, lastError: error.code }])
  expect(letters()[0]).not.toHaveProperty('args')
  expect(queue().stats).toEqual({ undelivered, deliberate: 1 - undelivered, discarded: 0 })
})

it('a call enters and leaves the queue in one write each', async () => {
  await payInVain(bug, [1])
  await sender.restart()
  await retry()
  expect(batches).toContainEqual(['del o!', 'put l!', 'put l!'])
  expect(batches).toContainEqual(['del l!', 'del l!', 'put o!'])
})

it('dead letters survive an upgrade, a rollback and a crash, and two retries deliver them once and in order', async () => {
  await payInVain(bug, [1, 2])
  await sender.upgrade()
  await payInVain(bug, [3])
  await sender.rollBack(1)
  await sender.crash()
  await Promise.all([retry(), retry()])
  await sender.restart()
  expect([await deposits(), letters()]).toEqual([[1, 2, 3], []])
})

it('a call that may have run is retried only on request, and keeps that mark if it fails again', async () => {
  await payInVain(lost, [1])
  expect(await retry()).toMatchObject({ retried: [], skipped: [{ why: 'mayHaveRun' }] })
  post.onTheWay = () => {
    throw createUnreachableError('no')
  }
  await queue().retry({ target: all, evenIfRun: true })
  await sender.restart()
  post.onTheWay = () => {
    throw bug
  }
  await settled()
  expect(letters()).toMatchObject([{ cause: 'error', mayHaveRun: true }])
})

it('a declined call is listed last, and is retried only by its id', async () => {
  await payInVain(declined, [1])
  await payInVain(bug, [2])
  const { id } = letters()[1]!
  expect((await retry()).skipped).toEqual([{ id, why: 'deliberate' }])
  await retry({ target: { ids: [id] } })
  expect(await deposits()).toEqual([2, 1])
})

it('a retry leaves half of the outbox to commands', async () => {
  await payInVain(bug, [1, 2, 3])
  await sender.close()
  await openSender({ outboxCallsPerPeerMax: 4 })
  expect((await retry()).skipped).toMatchObject([{ why: 'noRoom' }])
  await retry()
  expect(await deposits()).toEqual([1, 2, 3])
})

it('a full queue evicts declined calls, then counts new calls as discarded until all are dropped', async () => {
  await sender.close()
  await openSender({ deadLettersMax: 2, declinedLettersMax: 1 })
  await payInVain(declined, [8, 9])
  expect(queue().stats).toEqual({ undelivered: 0, deliberate: 1, discarded: 0 })
  await payInVain(bug, [1, 2, 3])
  await payInVain(declined, [7])
  await sender.restart()
  expect(queue().stats).toEqual({ undelivered: 2, deliberate: 0, discarded: 1 })
  await queue().drop({ ids: [letters()[0]!.id] })
  await retry()
  expect([await deposits(), queue().stats.discarded]).toEqual([[2], 1])
  await queue().drop(all)
  await sender.restart()
  expect(queue().stats).toEqual({ undelivered: 0, deliberate: 0, discarded: 0 })
})

it('the size of the queue is limited', async () => {
  await sender.close()
  await openSender({ deadLetterBytesMax: 60 })
  await payInVain(bug, [1, 2, 3])
  expect(queue().stats).toMatchObject({ undelivered: 1, discarded: 2 })
})

it.each([false, true])(
  'a rollback to a copy undoes only those dead calls to its own peer that the trial has queued (retried: %s)',
  async isRetried => {
    await payInVain(bug, [1], 'self')
    await sender.upgrade()
    await payInVain(bug, [2], 'self')
    if (isRetried) await retry()
    await sender.rollBack(1)
    await retry()
    expect([await sender.at(1, bank).deposits(), letters()]).toEqual([[1], []])
  }
)

it('an unreadable call becomes one dead letter, which a retry keeps', async () => {
  await sender.close()
  await useAndClose(await openStateDatabase(stateDirectory()), db =>
    db.batch([{ type: 'put', key: Buffer.from(toOutboxKey(1)), value: Buffer.from('damaged') }])
  )
  await openSender()
  await sender.restart()
  expect((await retry()).skipped).toMatchObject([{ why: 'unreadable' }])
  expect(letters()).toMatchObject([{ cause: 'unreadable' }])
})

it('the dead letters and dropped calls of a restored backup may have run', async () => {
  await payInVain(bug, [1])
  await sender.at(1, bank).pay('gone', [2])
  await sender.close()
  expect(await markRestoredCallsAsPossiblyDelivered(stateDirectory(), 'self', 'drop')).toBe(1)
  await openSender()
  expect(sender.host.stats().outbox.waiting).toBe(0)
  expect(letters()).toMatchObject(['error', 'removed'].map(cause => ({ cause, mayHaveRun: true })))
})
