import { CallError } from '@instar/formats'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { decodeValue, encodeValue } from '../../src/codec/codec.js'
import type { HostRuntimeLimits } from '../../src/host-types.js'
import { defineClass, defineContract } from '../../src/index.js'
import { createTestObject, type TestObject } from '../../src/testing/index.js'
import { asProgram } from '../fixtures/as-program.js'
import { bank, bank2, bankV1, bankV2, createUnreachableError, FakeTransport, until } from '../fixtures/bank.js'

let directory: string
let post: FakeTransport
let sender: TestObject
let receiver: TestObject
let wallMs: number
let warnings: string[]

async function open(name: string, limits: Partial<HostRuntimeLimits> = {}): Promise<TestObject> {
  return createTestObject({
    versions: [bankV1, bankV2],
    directory: join(directory, name),
    keepBefore: true,
    overrides: {
      outgoing: post.outgoing,
      now: () => wallMs,
      limits: { outboxRetryMsMin: 1, outboxRetryMsMax: 2, ...limits },
      log: { info: () => undefined, warn: (_detail, message) => void warnings.push(message) }
    }
  })
}

beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'instar-outbox-'))
  post = new FakeTransport()
  wallMs = 1_000_000
  warnings = []
  receiver = await open('receiver')
  sender = await open('sender')
  post.deliverTo('other', receiver)
})

afterEach(async () => {
  // Each way to give a call up must leave a dead letter.
  const { refused, givenUp } = stats()
  expect.soft(sender.host.deadLetters()?.list({ countMax: Infinity }).length).toBeGreaterThanOrEqual(refused + givenUp)
  await sender.close()
  await receiver.close()
  await rm(directory, { recursive: true })
})

const deposits = (): Promise<number[]> => receiver.at(1, bank).deposits()
const stats = () => sender.host.stats().outbox
const settled = (): Promise<void> => until(() => stats().waiting === 0)
const pay = (...amounts: number[]): Promise<number> => sender.at(1, bank).pay('other', amounts)

describe('a call that a command sends after its commit', () => {
  it('is sent after the commit, in commit order, with request numbers from one session', async () => {
    expect(await pay(1, 2)).toBe(-3)
    expect(await pay(3)).toBe(-6)
    await settled()
    expect(await deposits()).toEqual([1, 2, 3])
    expect(stats()).toEqual({ waiting: 0, delivered: 3, refused: 0, givenUp: 0 })
    expect(post.sent.map(each => each.request?.seq)).toEqual([1, 2, 3])
    expect(new Set(post.sent.map(each => each.request?.session)).size).toBe(1)
    expect(post.sent[0]).toMatchObject({
      peer: 'other',
      className: 'Bank',
      version: 1,
      method: 'deposit',
      kind: 'command'
    })
  })

  it('is not sent if the command fails', async () => {
    await expect(sender.at(1, bank).payAndFail('other', 1)).rejects.toMatchObject({ code: 'Failed' })
    await pay(2)
    await settled()
    expect(await deposits()).toEqual([2])
  })

  it('is not sent before the batch of its command is written', async () => {
    let seen = -1
    post.before = () => {
      if (seen < 0) seen = sender.host.stats().commits
    }
    await pay(1)
    await settled()
    // Two batches are committed before the call is sent: one for the command, and one for the call's sequence number.
    expect(seen).toBe(2)
  })

  it('is dropped if a nested command that sends it fails, but the calls of the outer command stay', async () => {
    await receiver.introduce(2)
    await sender.introduce(2)
    await sender.at(2, bank2).payBySelf('other', 7)
    await settled()
    expect(post.sent).toMatchObject([{ version: 2, method: 'deposit' }])
    expect(await sender.at(1, bank).balance()).toBe(0)
  })

  it('has the version of the code that sends it', async () => {
    await sender.introduce(2)
    await sender.at(2, bank2).pay('other', [1])
    await settled()
    // The simulation object has passed this command to version 1, which sends the call.
    expect(post.sent).toMatchObject([{ version: 1 }])
  })

  it('is refused in a shadow; this fails the simulation object, not the command (R14, P2)', async () => {
    await sender.introduce(2)
    expect(await sender.at(1, bank).deposit(666)).toBe(666)
    await expect(sender.at(2, bank2).deposit(1)).rejects.toMatchObject({ code: 'NotYet' })
    expect(warnings.join()).toContain('a shadow cannot send calls')
    expect(post.sent).toEqual([])
  })

  it('is refused in a query', async () => {
    await expect(sender.at(1, bank).sendInQuery()).rejects.toMatchObject({
      code: 'OutOfContract',
      message: expect.stringContaining('make the method a command') as string
    })
  })

  it('is checked against the contract before anything is sent', async () => {
    await expect(sender.call(1, 'pay', ['', [1]])).rejects.toMatchObject({ code: 'OutOfContract' })
    expect(stats().waiting).toBe(0)
  })
})

describe('a call in the outbox', () => {
  it('is retried until it is answered, and runs once', async () => {
    let lost = 0
    post.before = () => {
      if (++lost <= 2) throw createUnreachableError('no')
    }
    post.after = () => {
      if (++lost <= 5) throw createUnreachableError('unknown')
    }
    await pay(5)
    await settled()
    expect(post.sent.length).toBeGreaterThan(3)
    expect(await deposits()).toEqual([5])
  })

  it('runs once if the answers that contain its session are lost', async () => {
    let lost = 0
    post.afterOpening = () => {
      if (++lost <= 2) throw createUnreachableError('unknown')
    }
    await pay(1, 2)
    await settled()
    expect(await deposits()).toEqual([1, 2])
    expect(stats()).toEqual({ waiting: 0, delivered: 2, refused: 0, givenUp: 0 })
  })

  it.each([
    ['Disallowed', { retryAfterMs: 1 }, [1]],
    ['Disallowed', { isStored: true }, [1]],
    ['Disallowed', {}, []],
    ['OutOfContract', { retryAfterMs: 1 }, [1]],
    ['OutOfContract', { isStored: true }, [1]],
    ['InvalidInput', { retryAfterMs: 1 }, [1]],
    ['Failed', { retryAfterMs: 1 }, []],
    ['OutOfContract', {}, []]
  ] as const)(
    'is sent again after %s with %o only if the code of the receiver may change',
    async (code, detail, ran) => {
      post.before = () => {
        post.before = () => undefined
        throw new CallError(code, { message: 'refused', ...detail })
      }
      await pay(1)
      await settled()
      expect(await deposits()).toEqual(ran)
    }
  )

  it('is abandoned if its version was retired after it may have run', async () => {
    post.after = () => {
      post.before = () => {
        throw new CallError('Retired', { message: 'long gone' })
      }
      throw createUnreachableError('unknown')
    }
    await pay(1)
    await settled()
    expect(stats()).toEqual({ waiting: 0, delivered: 0, refused: 0, givenUp: 1 })
    expect(await deposits()).toEqual([1])
  })

  it('runs once if the sender is killed between commit and sending', async () => {
    post.before = () => {
      throw createUnreachableError('no')
    }
    await pay(1)
    await pay(2)
    await sender.crash()
    post.before = () => undefined
    await settled()
    expect(await deposits()).toEqual([1, 2])
  })

  it('runs once if the sender is killed between sending and answer', async () => {
    let arrived = 0
    post.after = async () => {
      arrived++
      await new Promise(() => undefined)
    }
    await pay(1, 2)
    await until(() => arrived > 0)
    // Leave the first attempt hanging, but let later attempts through. The restarted sender resends the call immediately.
    post.after = () => undefined
    await sender.crash()
    await settled()
    expect(await deposits()).toEqual([1, 2])
    expect(post.sent[0]?.request).toMatchObject({ seq: 1, isRepeat: false })
    expect(post.sent[1]?.request).toEqual({ ...post.sent[0]?.request, isRepeat: true })
  })

  it('runs once if the sender is killed between the answer and the record of the answer', async () => {
    await pay(1)
    await settled()
    // Start a new process on the files that the killed process left behind. The call is still in the outbox.
    const first = post.sent[0]?.request
    await sender.crash()
    await pay(2)
    await settled()
    expect(await deposits()).toEqual([1, 2])
    expect(post.sent.at(-1)?.request?.session).not.toBe(first?.session)
  })

  it('continues after an upgrade, at the version that sent it', async () => {
    post.before = () => {
      throw createUnreachableError('no')
    }
    await pay(4)
    await sender.upgrade()
    post.before = () => undefined
    await settled()
    expect(await deposits()).toEqual([4])
    expect(post.sent.at(-1)).toMatchObject({ version: 1 })
  })

  it('stays in the outbox when the object rolls back to an earlier state', async () => {
    await sender.upgrade()
    post.before = () => {
      throw createUnreachableError('no')
    }
    await sender.at(2, bank2).pay('other', [9])
    await sender.rollBack(1)
    expect(await sender.at(1, bank).balance()).toBe(0)
    post.before = () => undefined
    await receiver.introduce(2)
    await settled()
    expect(await receiver.at(1, bank).deposits()).toEqual([9])
  })

  it('does not delay a drain, and is not sent after it', async () => {
    post.before = () => new Promise(() => undefined)
    await pay(1)
    await until(() => post.sent.length === 1)
    expect(await sender.host.drain(10_000)).toEqual({ cut: 0 })
    await sender.restart()
    post.before = () => undefined
    await sender.restart()
    await settled()
    expect(await deposits()).toEqual([1])
  })

  it('is counted and logged if it is refused, and the next one is sent', async () => {
    post.before = call => {
      if (call.version === 1 && post.sent.length === 1) throw new CallError('Retired', { message: 'long gone' })
    }
    await pay(1, 2)
    await settled()
    expect(stats()).toEqual({ waiting: 0, delivered: 1, refused: 1, givenUp: 0 })
    expect(warnings.join()).toContain('long gone')
    expect(await deposits()).toEqual([2])
  })

  it('moves to a new session if the receiver has lost the old one and the call cannot have run', async () => {
    await pay(1)
    await settled()
    // Replace the receiver by a new one, which does not know the session.
    await receiver.close()
    receiver = await open('another')
    post.deliverTo('other', receiver)
    await pay(2)
    await settled()
    expect(await deposits()).toEqual([2])
    expect(stats()).toMatchObject({ delivered: 2, givenUp: 0 })
  })

  it.each(['Unreachable', 'MethodBanned'] as const)(
    'runs once if its sender upgrades while it gets %s, and other callers have evicted its session',
    async code => {
      await receiver.close()
      receiver = await open('crowded', { sessionsMax: 2 })
      post.deliverTo('other', receiver)
      await pay(1)
      await settled()
      for (const caller of ['a', 'b']) await receiver.openSession(caller)
      let refusals = 0
      post.onTheWay = () => {
        refusals++
        throw new CallError(code, { message: 'not now' })
      }
      await pay(2)
      await until(() => refusals > 1)
      await sender.upgrade()
      post.onTheWay = () => undefined
      await settled()
      expect(await deposits()).toEqual([1, 2])
    }
  )

  it('runs once if its command commits while the host stops, and other callers have evicted its session', async () => {
    await receiver.close()
    receiver = await open('crowded', { sessionsMax: 2 })
    post.deliverTo('other', receiver)
    await pay(1)
    await settled()
    for (const caller of ['a', 'b']) await receiver.openSession(caller)
    await Promise.all([pay(2), sender.restart()])
    await settled()
    expect(await deposits()).toEqual([1, 2])
  })

  it('counts as delivered if its repeat learns that the answer was too large to keep', async () => {
    await receiver.close()
    receiver = await open('forgetful', { keptAnswerBytesMax: 0 })
    post.deliverTo('other', receiver)
    post.after = () => {
      throw createUnreachableError('unknown')
    }
    await pay(1)
    await settled()
    expect(await deposits()).toEqual([1])
    expect(stats()).toMatchObject({ delivered: 1, givenUp: 0 })
  })

  it('is logged as abandoned if a rollback at the receiver has undone it before its answer arrived', async () => {
    await receiver.upgrade()
    post.after = async () => {
      post.after = () => undefined
      await receiver.rollBack(1)
      throw createUnreachableError('unknown')
    }
    await pay(1)
    await settled()
    expect(await deposits()).toEqual([])
    expect(stats()).toMatchObject({ delivered: 0, givenUp: 1 })
    expect(warnings).toHaveLength(1)
  })

  it('is logged as abandoned if the receiver was killed after it had marked the call as begun', async () => {
    const entered = Promise.withResolvers<undefined>()
    class Stuck {
      deposit(): Promise<number> {
        entered.resolve(undefined)
        return new Promise(() => undefined)
      }
    }
    const contract = defineContract('Bank', { deposit: bank.methods.deposit })
    await receiver.close()
    receiver = await createTestObject({
      versions: [asProgram(defineClass(contract, Stuck))],
      programPort: 1,
      directory: join(directory, 'files')
    })
    post.deliverTo('other', receiver)
    await pay(1)
    await entered.promise
    await receiver.crash()
    await sender.restart()
    await settled()
    expect(stats()).toMatchObject({ delivered: 0, givenUp: 1 })
  })

  it('is abandoned if the receiver has lost the session and the call may have run', async () => {
    await pay(1)
    await settled()
    post.after = call => {
      if (call.request?.seq === 2) throw createUnreachableError('unknown')
    }
    post.before = async call => {
      if (call.request?.seq !== 2 || post.sent.length < 4) return
      throw new CallError('SessionLost', { message: 'who are you', executed: 'unknown' })
    }
    await pay(2, 3)
    await settled()
    expect(stats()).toEqual({ waiting: 0, delivered: 2, refused: 0, givenUp: 1 })
    expect(await deposits()).toEqual([1, 2, 3])
    expect(warnings.join()).toContain('it is unknown whether a call to another peer has run')
  })

  it('runs once if the receiver has itself repeated the call to a new host that lacks the session', async () => {
    post.after = () => {
      if (post.sent.length === 1) throw new CallError('SessionLost', { message: 'who are you', executed: 'unknown' })
    }
    await pay(1, 2)
    await settled()
    expect(await deposits()).toEqual([1, 2])
  })

  it('waits while the receiver bans its method because an earlier call crashed the host, and the earlier call is abandoned', async () => {
    let refusals = 0
    post.before = ({ args }) => {
      if (refusals > 0 && refusals-- > 0) throw new CallError('MethodBanned', { message: 'not again', retryAfterMs: 1 })
      if ((decodeValue(args) as number[])[0] !== 666) return
      refusals = 3
      throw new CallError('OutOfContract', { message: 'it ended the host', executed: 'unknown' })
    }
    await pay(1, 666, 2, 3)
    await settled()
    expect(await deposits()).toEqual([1, 2, 3])
    expect(stats()).toEqual({ waiting: 0, delivered: 3, refused: 0, givenUp: 1 })
  })

  it('gets a new number if the receiver ran out of time before running it', async () => {
    let tries = 0
    post.before = () => {
      if (++tries === 1) throw new CallError('DeadlineExceeded', { message: 'not in time' })
    }
    await pay(1, 2)
    await settled()
    expect(await deposits()).toEqual([1, 2])
    expect(post.sent[1]?.request?.session).not.toBe(post.sent[0]?.request?.session)
  })

  it('runs once if it timed out behind other commands at the receiver, and that answer was lost', async () => {
    post.before = async ({ request, method, args, signal }) => {
      // If the outbox keeps retrying, advance the clock until the call expires, so that the test fails instead of hanging.
      if (post.sent.length > 10) wallMs += 48 * 3_600_000
      if (post.sent.length > 1) return
      const call = { revision: 1, version: 1, args, signal, seq: 0, doneBelow: 0 }
      await Promise.allSettled([
        receiver.host.call({
          ...call,
          method: 'payAndFail',
          args: encodeValue(['hang', 1]),
          caller: 'stranger',
          remainingMs: 100
        }),
        receiver.host.call({ ...call, ...request, method, caller: 'sender', remainingMs: 10 })
      ])
      throw createUnreachableError('unknown')
    }
    await pay(1, 2)
    await settled()
    expect(await deposits()).toEqual([1, 2])
  })

  it("runs once if its version was withdrawn at the receiver while it waited behind a stranger's command", async () => {
    await sender.introduce(2)
    await receiver.introduce(2)
    post.before = async ({ request, method, args, signal }) => {
      if (post.sent.length > 10) wallMs += 48 * 3_600_000
      if (post.sent.length > 1) return
      const call = { revision: 2, version: 2, method, args, signal, seq: 0, doneBelow: 0, remainingMs: 5000 }
      const [, refused] = await Promise.allSettled([
        receiver.call(1, 'deposit', [666], { caller: 'stranger' }),
        receiver.host.call({ ...call, ...request, caller: 'sender' })
      ])
      await receiver.withdraw(2)
      await receiver.introduce(2)
      if (refused.status === 'rejected') throw refused.reason
    }
    await sender.at(2, bank2).payBySelf('other', 7)
    await settled()
    expect(await deposits()).toEqual([666, 7])
  })

  it('waits if the receiver has held it during a switch to a host that no longer serves its version', async () => {
    await sender.upgrade()
    await receiver.introduce(2)
    post.before = async () => {
      post.before = async () => {
        post.before = () => undefined
        await receiver.introduce(2)
      }
      await receiver.withdraw(2)
    }
    await sender.at(2, bank2).pay('other', [1])
    await settled()
    expect(await deposits()).toEqual([1])
  })

  it('is abandoned if it is too old, although it gets a new number after each timeout', async () => {
    post.before = () => {
      if (post.sent.length < 20) throw new CallError('DeadlineExceeded', { message: 'not in time' })
    }
    await pay(1)
    wallMs += 48 * 3_600_000
    await settled()
    expect(stats()).toMatchObject({ delivered: 0, givenUp: 1 })
  })

  it('outlasts bans of its sender, even for days', async () => {
    post.before = () => {
      if (post.sent.length >= 20) return
      wallMs += 6 * 3_600_000
      throw new CallError('MethodBanned', { message: 'another call has crashed the host' })
    }
    await pay(1, 2)
    await settled()
    expect(await deposits()).toEqual([1, 2])
  })

  it.each([
    ['serves that version', { upgrades: false, rollsBack: false, paysAgain: true }, [1, 2]],
    ['runs that version', { upgrades: true, rollsBack: false, paysAgain: true }, [1, 2]],
    ['has rolled it back', { upgrades: true, rollsBack: true, paysAgain: false }, [1]],
    ['has rolled it back and has another call', { upgrades: true, rollsBack: true, paysAgain: true }, [2]],
    ['has rolled it back and has no room', { upgrades: true, rollsBack: true, paysAgain: false, room: 1 }, []]
  ])('gets NotYet for days from its receiver, while the sender %s', async (_, story, expected) => {
    if ('room' in story) {
      await sender.close()
      sender = await open('sender', { outboxCallsPerPeerMax: story.room })
    }
    await (story.upgrades ? sender.upgrade() : sender.introduce(2))
    post.before = () => {
      throw createUnreachableError('no')
    }
    await sender.at(2, bank2).pay('other', [1])
    if (story.rollsBack) await sender.rollBack(1).then(() => sender.withdraw(2))
    if (story.paysAgain) await pay(2)
    await receiver.introduce(2)
    const sentMax = post.sent.length + 20
    post.before = ({ version }) => {
      if (version === 1 || post.sent.length >= sentMax) return
      wallMs += 6 * 3_600_000
      throw new CallError('NotYet', { message: 'not served' })
    }
    await settled()
    expect(await deposits()).toEqual(expected)
  })

  it('expires if it is disallowed, its sender has rolled its version back, and another call waits', async () => {
    await sender.upgrade()
    post.before = ({ version }) => {
      if (version === 2) throw new CallError('Disallowed', { message: 'not before the upgrade', retryAfterMs: 1 })
    }
    await receiver.introduce(2)
    await sender.at(2, bank2).pay('other', [1])
    await sender.rollBack(1).then(() => sender.withdraw(2))
    await pay(2)
    post.onTheWay = () => void (wallMs += 6 * 3_600_000)
    await settled()
    expect(await deposits()).toEqual([2])
    expect(wallMs).toBeLessThan(5 * 86_400_000)
  })

  it('expires despite a ban if it may have caused that ban itself', async () => {
    post.before = () => {
      if (post.sent.length >= 20) return
      wallMs += 6 * 3_600_000
      throw new CallError('MethodBanned', { message: 'it was repeated after a crash', executed: 'unknown' })
    }
    await pay(1)
    await settled()
    expect(stats()).toMatchObject({ delivered: 0, givenUp: 1 })
  })

  it.each([
    [2, 23, 'delivered'],
    [2, 25, 'givenUp'],
    [8, 0.9, 'delivered'],
    [8, 1.1, 'givenUp']
  ] as const)(
    'whose sender was off for %i days, and whose receiver returns %d hours later, is %s',
    async (days, hours, end) => {
      post.before = () => {
        throw createUnreachableError('no')
      }
      await pay(1)
      await sender.close()
      wallMs += days * 86_400_000
      let refusals = 0
      post.before = () => {
        if (refusals === 0) wallMs += hours * 3_600_000
        if (refusals++ < 7) throw createUnreachableError('no')
      }
      sender = await open('sender')
      await settled()
      expect(stats()).toMatchObject({ [end]: 1 })
    }
  )

  it('is abandoned if it is too old, but only after some attempts', async () => {
    post.before = () => {
      throw createUnreachableError('no')
    }
    await pay(1)
    wallMs += 48 * 3_600_000
    await settled()
    expect(post.sent.length).toBeGreaterThanOrEqual(5)
    expect(stats()).toEqual({ waiting: 0, delivered: 0, refused: 0, givenUp: 1 })
    expect(warnings.join()).toContain('waited too long')
    await sender.restart()
    expect(stats().waiting).toBe(0)
  })
})

describe('a call that fails in code that its receiver has not committed', () => {
  const attempts = (): unknown[] => post.sent.map(({ args }) => (decodeValue(args) as unknown[])[0])

  /** Puts the receiver on trial with code that throws on odd amounts. */
  beforeEach(() => {
    post.isCommitted = false
    post.before = ({ args }) => {
      const [amount] = decodeValue(args) as [number]
      if (!post.isCommitted || amount === 13) {
        const retryAfter = post.isCommitted ? {} : { retryAfterMs: 1 }
        if (amount % 2 === 1) throw new CallError('OutOfContract', { message: 'a bug', ...retryAfter })
      }
    }
  })

  it('is sent once during the trial, lets later calls pass, and comes first after a rollback', async () => {
    await pay(1, 2, 3, 4)
    await until(() => stats().delivered === 2)
    expect(stats().waiting).toBe(2)
    post.isCommitted = true
    await pay(6)
    await settled()
    expect(attempts()).toEqual([1, 2, 3, 4, 1, 3, 6])
    expect(await deposits()).toEqual([2, 4, 1, 3, 6])
  })

  it('is given up if it fails in committed code too', async () => {
    await pay(13, 2)
    await until(() => stats().delivered === 1)
    post.isCommitted = true
    await settled()
    expect(stats()).toEqual({ waiting: 0, delivered: 1, refused: 1, givenUp: 0 })
  })

  it.each([
    ['most calls succeed, is given up', [1, 2, 4], { waiting: 5, refused: 3 }],
    ['all calls fail, is kept', [1], { waiting: 8, refused: 0 }]
  ])('and finds the outbox half full while %s', async (_, amounts, expected) => {
    await sender.close()
    sender = await open('sender', { outboxCallsPerPeerMax: 10 })
    for (let round = 1; round <= 8; round++) {
      await pay(...amounts)
      await until(() => warnings.length === round && stats().delivered === round * (amounts.length - 1))
    }
    expect(stats()).toMatchObject(expected)
  })

  it('does not expire during a long trial', async () => {
    await pay(1)
    let questions = 0
    post.onTheWay = () => {
      wallMs += 6 * 3_600_000
      post.isCommitted = ++questions > 40
    }
    await settled()
    expect(await deposits()).toEqual([1])
  })

  it('expires after a month if the trial never ends', async () => {
    await pay(1, 3)
    post.onTheWay = () => void (wallMs += 6 * 3_600_000)
    await settled()
    expect(stats()).toMatchObject({ givenUp: 2 })
  })

  it('expires if its receiver never answers again', async () => {
    await pay(1)
    await until(() => warnings.length > 0)
    post.onTheWay = () => {
      wallMs += 6 * 3_600_000
      throw createUnreachableError('no')
    }
    await settled()
    expect(stats()).toMatchObject({ givenUp: 1 })
  })

  it('survives a crash of its sender, and the unanswered call behind it runs once', async () => {
    const hasRun = Promise.withResolvers<undefined>()
    post.after = () => {
      hasRun.resolve(undefined)
      return new Promise(() => undefined)
    }
    await pay(1, 2)
    await hasRun.promise
    post.after = () => undefined
    post.isCommitted = true
    await sender.crash()
    await settled()
    expect(await deposits()).toEqual([2, 1])
  })

  it('is not given up if it crashes the host again and again', async () => {
    post.before = () => {
      if (post.sent.length <= 5)
        throw new CallError('OutOfContract', { message: 'a crash', executed: 'unknown', retryAfterMs: 1 })
    }
    await pay(1)
    await settled()
    expect(await deposits()).toEqual([1])
    expect(new Set(post.sent.map(({ request }) => request?.seq))).toEqual(new Set([1]))
  })

  it('is given up if its stored error says that it may have had an effect', async () => {
    post.before = () => {
      throw new CallError('OutOfContract', { message: 'a bug', executed: 'unknown', isStored: true, retryAfterMs: 1 })
    }
    await pay(1)
    await settled()
    expect(stats()).toMatchObject({ givenUp: 1 })
  })

  it('keeps its number if an earlier attempt may have run', async () => {
    post.before = () => {
      if (post.sent.length === 2) throw new CallError('InvalidInput', { message: 'too strict', retryAfterMs: 1 })
    }
    post.after = () => {
      if (post.sent.length === 1) throw createUnreachableError('unknown')
    }
    post.isCommitted = true
    await pay(1)
    await settled()
    expect(await deposits()).toEqual([1])
  })
})

describe('a full outbox', () => {
  it('answers Busy, rolls the command back, and lets a repeat run when there is room', async () => {
    await sender.close()
    sender = await open('small', { outboxCallsPerPeerMax: 2 })
    post.before = () => {
      throw createUnreachableError('no')
    }
    await pay(1, 2)
    expect(stats().fullest).toBe('other')
    const request = { session: await sender.openSession(), seq: 1 }
    const third = (): Promise<unknown> => sender.call(1, 'pay', ['other', [3]], request)
    await expect(third()).rejects.toMatchObject({ code: 'Busy' })
    expect(await sender.at(1, bank).balance()).toBe(-3)
    // The limit applies to each receiver, so calls to other peers are still possible.
    await sender.at(1, bank).pay('another', [1])
    post.before = call => {
      if (call.peer === 'another') throw createUnreachableError('no')
    }
    await until(() => stats().waiting === 1)
    expect(stats().fullest).toBeUndefined()
    expect(await third()).toBe(-7)
  })
})
