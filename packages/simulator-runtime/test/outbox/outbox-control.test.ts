import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { CallError } from '@instar/formats'
import { afterEach, beforeEach, expect, it } from 'vitest'
import { decodeValue } from '../../src/codec/index.js'
import type { OutgoingCall } from '../../src/host-types.js'
import { createTestObject, type TestObject } from '../../src/testing/index.js'
import { bank, bankV1, createUnreachableError, FakeTransport, until } from '../fixtures/bank.js'

let directory: string
let post: FakeTransport
let sender: TestObject
let receiver: TestObject

/** The pauses between attempts outlast the test, so a removal has to end them. */
const openSender = () =>
  createTestObject({
    versions: [bankV1],
    directory: join(directory, 'sender'),
    overrides: { outgoing: post.outgoing, limits: { outboxRetryMsMin: 3_600_000, outboxRetryMsMax: 3_600_000 } }
  })

beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'instar-outbox-'))
  post = new FakeTransport()
  receiver = await createTestObject({ versions: [bankV1], directory: join(directory, 'receiver') })
  sender = await openSender()
  post.deliverTo('other', receiver)
})

afterEach(async () => {
  await sender.close()
  await receiver.close()
  await rm(directory, { recursive: true })
})

const outbox = () => sender.host.outbox()!
const listed = (peer?: string) => outbox().list({ countMax: 100, peer })
const clearFirst = () => outbox().clear({ ids: [listed()[0]!.id] })
const settled = () => until(() => sender.host.stats().outbox.waiting === 0)
const deposits = () => receiver.at(1, bank).deposits()
const banned = (executed: 'no' | 'unknown') => new CallError('MethodBanned', { message: 'it is banned', executed })
const amountOf = ({ args }: OutgoingCall) => (decodeValue(args) as [number])[0]

/** Makes each attempt to deposit 13 fail with this error. */
function failThirteen(error: CallError): void {
  post.before = call => {
    if (amountOf(call) === 13) throw error
  }
}

/** Holds back the answers of the receiver until the returned function is called. */
function holdAnswers(): (error?: Error) => void {
  let release: (error?: Error) => void = () => undefined
  const released = new Promise<void>((resolve, reject) => (release = error => (error ? reject(error) : resolve())))
  post.after = () => released
  return release
}

it('removing a call that keeps failing lets the later calls through', async () => {
  failThirteen(banned('unknown'))
  await sender.at(1, bank).pay('other', [1, 13, 2, 3])
  await until(() => sender.host.stats().outbox.bannedBy === 'other')
  const first = { method: 'deposit', peer: 'other', attempts: 1, lastError: 'MethodBanned', mayHaveRun: true }
  expect(listed()).toMatchObject([first, { attempts: 0 }, { attempts: 0 }])
  expect(await clearFirst()).toMatchObject([first])
  await settled()
  expect(await deposits()).toEqual([1, 2, 3])
  expect(sender.host.stats().outbox).toEqual({ waiting: 0, delivered: 3, refused: 0, givenUp: 1 })
  expect(sender.host.deadLetters()?.list({ countMax: 9 })).toMatchObject([{ cause: 'removed', mayHaveRun: true }])
})

it('a call that the receiver has never started is not suspected of causing a ban', async () => {
  failThirteen(banned('no'))
  await sender.at(1, bank).pay('other', [13])
  await until(() => listed()[0]?.lastError === 'MethodBanned')
  expect(listed()).toMatchObject([{ mayHaveRun: false }])
  expect(sender.host.stats().outbox.bannedBy).toBeUndefined()
})

it('a call keeps its id after a restart, and a removed call stays removed', async () => {
  failThirteen(createUnreachableError('no'))
  await sender.at(1, bank).pay('other', [13, 2, 3])
  const ids = listed().map(({ id }) => id)
  await outbox().clear({ ids: [ids[1]!] })
  await sender.close()
  sender = await openSender()
  expect(listed().map(({ id }) => id)).toEqual([ids[0], ids[2]])
  await clearFirst()
  await settled()
  expect(await deposits()).toEqual([3])
})

it('a call that is delivered while its removal waits is not reported as removed', async () => {
  const release = holdAnswers()
  await sender.at(1, bank).pay('other', [1])
  await until(() => post.sent.length === 1)
  expect(listed()).toMatchObject([{ mayHaveRun: true }])
  const removed = clearFirst()
  release()
  expect(await removed).toEqual([])
  expect(sender.host.stats().outbox).toMatchObject({ delivered: 1, givenUp: 0 })
})

it('a removed call whose answer was lost is reported as one that may have run, and the next call runs', async () => {
  const release = holdAnswers()
  await sender.at(1, bank).pay('other', [1, 2])
  await until(async () => (await deposits()).length === 1)
  const removed = clearFirst()
  post.after = () => undefined
  release(createUnreachableError('unknown'))
  expect(await removed).toMatchObject([{ mayHaveRun: true }])
  await settled()
  expect(await deposits()).toEqual([1, 2])
})

it('a parked call can be removed', async () => {
  post.isCommitted = false
  failThirteen(new CallError('OutOfContract', { message: 'a bug of the patch', executed: 'no', retryAfterMs: 1000 }))
  await sender.at(1, bank).pay('other', [13, 2])
  await until(() => sender.host.stats().outbox.delivered === 1)
  expect(await clearFirst()).toHaveLength(1)
  await sender.at(1, bank).pay('other', [3])
  await settled()
  expect(await deposits()).toEqual([2, 3])
})

it('all calls to one receiver can be listed and removed, and the other calls stay', async () => {
  for (const peer of ['gone', 'away', 'gone']) await sender.at(1, bank).pay(peer, [1])
  expect(listed().map(({ peer }) => peer)).toEqual(['gone', 'away', 'gone'])
  expect(listed('gone')).toHaveLength(2)
  expect(outbox().list({ countMax: 1 })).toHaveLength(1)
  expect(await outbox().clear({ ids: ['unknown'] })).toEqual([])
  expect(await outbox().clear({ peer: 'gone' })).toHaveLength(2)
  expect(listed()).toMatchObject([{ peer: 'away' }])
})

it('a removal fails if the host stops before the attempt has ended', async () => {
  const release = holdAnswers()
  await sender.at(1, bank).pay('other', [1])
  await until(() => post.sent.length === 1)
  const failure = expect(clearFirst()).rejects.toMatchObject({ code: 'Stopped' })
  const closed = sender.close()
  await until(() => post.sent[0]!.signal.aborted)
  release()
  await Promise.all([closed, failure])
  sender = await openSender()
})
