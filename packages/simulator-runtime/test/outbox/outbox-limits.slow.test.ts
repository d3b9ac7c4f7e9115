import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { CallError } from '@instar/formats'
import { afterEach, beforeEach, expect, it } from 'vitest'
import { z } from 'zod'
import { command, defineClass, defineContract, type ObjectContext } from '../../src/index.js'
import { encodeValue } from '../../src/codec/codec.js'
import { createTestObject, type TestObject } from '../../src/testing/index.js'
import { bank, bankV1, FakeTransport, until } from '../fixtures/bank.js'
import { spyOnSyncedWrites } from '../fixtures/synced-writes.js'

let directory: string
let post: FakeTransport
let sender: TestObject
let receiver: TestObject

beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'instar-outbox-'))
  post = new FakeTransport()
  receiver = await createTestObject({ versions: [bankV1], directory: join(directory, 'receiver') })
  sender = await createTestObject({
    versions: [bankV1],
    directory: join(directory, 'sender'),
    overrides: { outgoing: post.outgoing }
  })
  post.deliverTo('other', receiver)
})

afterEach(async () => {
  await sender.close()
  await receiver.close()
  await rm(directory, { recursive: true })
})

const settled = (): Promise<void> => until(() => sender.host.stats().outbox.waiting === 0)

it('a call is sent only when a power loss can neither undo its command nor resend an earlier call', async () => {
  const isSynced = spyOnSyncedWrites()
  const wasSynced: boolean[] = []
  post.before = () => void wasSynced.push(isSynced('o!'))
  for (const amounts of [[1, 2], [3]]) {
    await sender.at(1, bank).pay('other', amounts)
    await settled()
  }
  expect(wasSynced).toEqual([true, true, true])
})

it('a command fails if it queues a call that is too large to send', async () => {
  const mail = defineContract('Mail', { send: command(z.tuple([z.string()]), z.void()) })
  class Mail {
    constructor(readonly ctx: ObjectContext) {}
    send(text: string): void {
      this.ctx.after('other', mail).send(text.repeat(5_000_000))
    }
  }
  await sender.close()
  sender = await createTestObject({ versions: [defineClass(mail, Mail)], directory: join(directory, 'mail') })
  await expect(sender.at(1, mail).send('x')).rejects.toThrow('a call can carry at most')
})

it('a call does not inherit the hop count that the caller of its command has claimed', async () => {
  const call = { revision: 1, version: 1, method: 'pay', args: encodeValue(['other', [1]]), seq: 0, doneBelow: 0 }
  await sender.host.call({ ...call, caller: 'liar', hops: 32, remainingMs: 5000, signal: new AbortController().signal })
  await settled()
  expect(post.sent).toMatchObject([{ hops: 1 }])
})

it('calls to many unreachable receivers are retried no more often than calls to a hundred', async () => {
  let attempts = 0
  const outgoing = () => {
    attempts++
    return Promise.reject(new CallError('Unreachable', { message: 'no such peer' }))
  }
  await sender.close()
  const overrides = { outgoing, limits: { outboxRetryMsMin: 100, outboxRetryMsMax: 100 } }
  sender = await createTestObject({ versions: [bankV1], directory: join(directory, 'sender'), overrides })
  await Promise.all(Array.from({ length: 1000 }, (_, i) => sender.at(1, bank).pay(`invented-${i}`, [1])))
  await until(() => attempts >= 5000)
  const [before, begunMs] = [attempts, performance.now()]
  await pause(1000)
  // A slow machine only makes this easier to pass.
  expect(attempts - before).toBeLessThanOrEqual(2 * (performance.now() - begunMs))
})
