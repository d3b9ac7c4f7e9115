import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { CallError } from '@instar/formats'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import * as z from 'zod'
import type { CompletedOutgoingCall } from '../../src/host-types.js'
import { command, defineClass, defineContract, Disallowed, Failed, flow, type ObjectContext } from '../../src/index.js'
import { createTestObject, type TestObject } from '../../src/testing/index.js'
import { createUnreachableError, FakeTransport, until } from '../fixtures/bank.js'

const replica = defineContract('Replica', {
  keep: command(z.tuple([z.string().min(1)]), z.void()),
  call: flow(z.tuple([z.string()]), z.void()),
  begin: flow(z.tuple([z.string()]), z.void()),
  callLater: command(z.tuple([z.string()]), z.void()),
  queue: command(z.tuple([z.string()]), z.void())
})

/** Hides every error of its outgoing calls. */
class Replica {
  constructor(private readonly ctx: ObjectContext) {}

  keep(text: string): void {
    if (text === 'throw') throw new TypeError('a bug')
    if (text === 'fail') throw new Failed('declared')
    if (text === 'disallow') throw new Disallowed('not here')
  }

  async call(text: string): Promise<void> {
    await Promise.allSettled([this.ctx.peer('other', replica).keep(text)])
  }

  begin(text: string): void {
    void this.ctx.peer('other', replica).keep(text)
  }

  callLater(text: string): void {
    this.ctx.setTimer('later', replica, { afterMs: 0 }).call(text)
  }

  queue(text: string): void {
    try {
      this.ctx.after('other', replica).keep(text)
    } catch {
      // The call must count anyway.
    }
  }
}

let directory: string
let post: FakeTransport
let ended: CompletedOutgoingCall[]
let sender: TestObject
let receiver: TestObject

beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'instar-outgoing-'))
  post = new FakeTransport()
  ended = []
  const versions = [defineClass(replica, Replica)] as const
  const limits = { outboxRetryMsMin: 1, outboxRetryMsMax: 2 }
  receiver = await createTestObject({ versions, directory: join(directory, 'receiver') })
  sender = await createTestObject({
    versions,
    directory: join(directory, 'sender'),
    overrides: { outgoing: post.outgoing, onCallEnded: call => ended.push(call), limits }
  })
  post.deliverTo('other', receiver)
})
afterEach(async () => {
  await Promise.all([sender.close(), receiver.close()])
  await rm(directory, { recursive: true })
})

async function outcomes(): Promise<string[]> {
  await until(() => sender.host.stats().outbox.waiting === 0)
  return ended.map(each => each.outcome)
}

function failWith(...errors: CallError[]): void {
  post.before = () => {
    const error = errors.shift()
    if (error !== undefined) throw error
  }
}

describe.each(['call', 'queue'] as const)('an outgoing call of the method %s', method => {
  it.each([
    ['good', ['ok']],
    ['fail', ['ok']],
    ['disallow', []],
    ['throw', ['OutOfContract']],
    ['', [method === 'call' ? 'InvalidInput' : 'OutOfContract']]
  ])('with the argument %j counts as %j', async (text, expected) => {
    await sender.at(1, replica)[method](text)
    await outcomes()
    expect(ended).toEqual(expected.map(outcome => ({ version: 1, peer: 'other', method: 'keep', outcome })))
  })
})

it('counts an unknown method, a ban and the status 500, but no absent, busy or switching receiver', async () => {
  const codes = [
    'UnknownMethod',
    'MethodBanned',
    'Unreachable',
    'DeadlineExceeded',
    'Busy',
    'Upgrading',
    'NotYet'
  ] as const
  const ofProgram = new CallError('Failed', { message: '', http: { status: 500, headers: [] } })
  for (const error of [...codes.map(code => new CallError(code, { message: '' })), ofProgram]) {
    failWith(error)
    await sender.at(1, replica).call('good')
  }
  expect(await outcomes()).toEqual(['UnknownMethod', 'MethodBanned', 'OutOfContract'])
})

it('counts a queued call once, although it is sent three times', async () => {
  failWith(createUnreachableError('no'), new CallError('InvalidInput', { message: '', retryAfterMs: 1 }))
  await sender.at(1, replica).queue('good')
  expect([await outcomes(), post.sent.length]).toEqual([['InvalidInput'], 3])
})

it('does not count a call that an earlier host has queued', async () => {
  post.before = () => Promise.reject(createUnreachableError('no'))
  await sender.at(1, replica).queue('throw')
  await sender.restart()
  failWith()
  expect([await outcomes(), sender.host.stats().outbox.refused]).toEqual([[], 1])
})

it('counts the call of a timer', async () => {
  await sender.at(1, replica).callLater('throw')
  await sender.runTimers()
  expect(await outcomes()).toEqual(['OutOfContract'])
})

it('counts a call that ends after its flow has returned', async () => {
  const returned = Promise.withResolvers<undefined>()
  post.before = () => returned.promise
  await sender.at(1, replica).begin('throw')
  returned.resolve(undefined)
  await until(() => ended.length > 0)
  expect(await outcomes()).toEqual(['OutOfContract'])
})
