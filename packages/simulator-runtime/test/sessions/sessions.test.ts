import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { createTestObject, type TestCall, type TestObject } from '../../src/testing/index.js'
import { bank, bankV1, bankV2, until } from '../fixtures/bank.js'
import { hangingCall, ledger, ledgerV1, ledgerV2, untilCommandHangs } from '../fixtures/ledger.js'
import { createManualDeadlines } from '../fixtures/manual-deadlines.js'

const deadlines = createManualDeadlines()
let directory: string
let object: TestObject
let session: string

beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'instar-sessions-'))
  object = await createTestObject({
    versions: [ledgerV1, ledgerV2],
    directory,
    overrides: { deadlines, limits: { sessionsMax: 3, outcomesMax: 10, sessionWindow: 8 } }
  })
  session = await object.openSession()
})

afterEach(async () => {
  hangingCall.release()
  await object.close()
  await rm(directory, { recursive: true })
})

const move = (seq: number, doneBelow = 1, options: TestCall = {}): Promise<unknown> =>
  object.call(1, 'move', [1], { session, seq, doneBelow, ...options })
const unknownSession = { code: 'SessionLost', detail: { executed: 'unknown' } }
const notExecuted = { code: 'SessionLost', detail: { executed: 'no' } }
const both = (): Promise<unknown> => object.at(1, ledger).both()

describe('a session', () => {
  it('answers a repeat with the stored answer and does not run it', async () => {
    expect(await move(1)).toBe(49)
    expect(await move(2)).toBe(48)
    expect(await move(1)).toBe(49)
    expect(await both()).toEqual([48, 52])
  })

  it('lets a repeat wait for the running request', async () => {
    expect(await Promise.all([move(1), move(1), move(1)])).toEqual([49, 49, 49])
    expect(await both()).toEqual([49, 51])
  })

  it('is remembered after a restart, and after a kill between commit and answer', async () => {
    expect(await move(1)).toBe(49)
    await object.restart()
    expect(await move(1)).toBe(49)
    // The outcome of request 2 is stored, but the process is killed before it answers.
    void move(2)
    while (object.host.stats().commits < 1) await new Promise(resolve => setImmediate(resolve))
    await object.crash()
    expect(await move(2)).toBe(48)
    expect(await both()).toEqual([48, 52])
  })

  it('keeps the answers of one batch across a kill, until the caller has confirmed the last of them', async () => {
    // These commands fail without waiting, so they share a batch. The retries below must get the stored errors. A retry that ran the
    // command again would get `Failed`.
    const run = (seq: number, how: string, doneBelow = 1): Promise<unknown> =>
      object.call(1, 'failAfterWriting', [how], { session, seq, doneBelow }).catch((error: unknown) => error)
    const { commits } = object.host.stats()
    await Promise.all([run(3, 'bug'), run(1, 'disallowed'), run(2, 'invalid')])
    expect(object.host.stats().commits).toBe(commits + 1)
    await object.crash()
    expect(await run(1, 'failed')).toMatchObject({ code: 'Disallowed' })
    expect(await run(2, 'failed')).toMatchObject({ code: 'InvalidInput' })
    await move(4, 3)
    await object.crash()
    await move(5, 3)
    expect(await run(3, 'failed', 3)).toMatchObject({ code: 'OutOfContract' })
    expect(await run(2, 'failed')).toMatchObject({ code: 'AnswerTooOld' })
  })

  it('runs a request again if a kill cut it off before its commit', async () => {
    expect(await move(1)).toBe(49)
    const cut = move(2)
    cut.catch(() => undefined)
    await object.crash()
    expect(await move(2)).toBe(48)
    expect(await both()).toEqual([48, 52])
  })

  it('stores the outcome of a failed command, so that a late copy cannot run after the caller has got the error', async () => {
    const fail = (): Promise<unknown> => object.call(1, 'failAfterWriting', ['failed'], { session, seq: 1 })
    await expect(fail()).rejects.toMatchObject({ code: 'Failed', detail: { reason: 'no more money' } })
    await object.restart()
    await expect(fail()).rejects.toMatchObject({ code: 'Failed', detail: { reason: 'no more money' } })
    await expect(object.call(1, 'move', ['bad'], { session, seq: 2 })).rejects.toMatchObject({ code: 'InvalidInput' })
    await object.restart()
    expect(await move(3, 3)).toBe(49)
  })

  it('runs a repeat if the first attempt never arrived', async () => {
    expect(await move(1, 1, { isRepeat: true })).toBe(49)
    await object.crash()
    expect(await move(2, 1, { isRepeat: true })).toBe(48)
    expect(await both()).toEqual([48, 52])
  })

  it.each([1, 2])('that this peer does not know runs no request, not even number %i', async seq => {
    const elsewhere = { session: 'ab'.repeat(16) }
    await expect(move(seq, 1, elsewhere)).rejects.toMatchObject(notExecuted)
    await expect(move(seq, 1, { ...elsewhere, isRepeat: true })).rejects.toMatchObject(unknownSession)
    expect(await both()).toEqual([50, 50])
  })

  it('can only be used by its own caller, also after a restart', async () => {
    await move(1)
    await expect(move(1, 1, { caller: 'another' })).rejects.toMatchObject({ code: 'SessionLost' })
    await object.restart()
    await expect(move(2, 1, { caller: 'another' })).rejects.toMatchObject({ code: 'SessionLost' })
    expect(await move(1)).toBe(49)
  })

  it('deletes answers that the caller has received, and tells a late retry so', async () => {
    await move(1)
    await move(2, 2)
    await expect(move(1)).rejects.toMatchObject({ code: 'AnswerTooOld', detail: { executed: 'unknown' } })
    await object.restart()
    await expect(move(1)).rejects.toMatchObject({ code: 'AnswerTooOld' })
    expect(await move(2, 2)).toBe(48)
  })

  it('does not store large answers', async () => {
    const large = (): Promise<unknown> => object.call(1, 'large', [5000], { session, seq: 1 })
    expect(await large()).toHaveLength(5000)
    await expect(large()).rejects.toMatchObject({ code: 'AnswerTooOld' })
    expect(await both()).toEqual([49, 51])
  })

  it('accepts a limited number of open requests', async () => {
    await move(1)
    await expect(move(9)).rejects.toMatchObject({ code: 'Busy' })
    expect(await move(9, 2)).toBe(48)
  })

  it('refuses a number that another method has used', async () => {
    await move(1)
    const other = object.call(1, 'large', [1], { session, seq: 1 })
    await expect(other).rejects.toMatchObject({ code: 'InvalidInput' })
  })

  it('does not use up a number for a query', async () => {
    expect(await object.call(1, 'both', [], { session, seq: 7 })).toEqual([50, 50])
    expect(await move(1)).toBe(49)
  })

  it('continues after an introduction', async () => {
    await move(1)
    await object.introduce(2)
    expect(await move(1)).toBe(49)
    expect(await move(2, 2)).toBe(48)
  })

  it.each([[{ seq: 0, doneBelow: 1 }], [{ seq: 1, doneBelow: 2 }], [{ seq: 1.5, doneBelow: 1 }]])(
    'refuses a request with impossible numbers %j',
    async request => {
      await expect(move(1, 1, request)).rejects.toMatchObject({ code: 'InvalidInput' })
      expect(await both()).toEqual([50, 50])
    }
  )

  it('answers a command that timed out with the same error again', async () => {
    const hang = (remainingMs: number): Promise<unknown> => object.call(1, 'hang', [], { session, seq: 1, remainingMs })
    void untilCommandHangs().then(() => deadlines.skip(20))
    await expect(hang(20)).rejects.toMatchObject({ code: 'DeadlineExceeded', detail: { executed: 'no' } })
    await expect(hang(5000)).rejects.toMatchObject({ code: 'DeadlineExceeded', detail: { executed: 'no' } })
    expect(await both()).toEqual([50, 50])
  })
})

describe('when there are too many sessions', () => {
  const openedBy = async (caller: string): Promise<TestCall> => ({ caller, session: await object.openSession(caller) })

  it('the caller with the most sessions loses its least recently used one, and a repeat in it never runs', async () => {
    await move(1)
    const first = await openedBy('greedy')
    const second = await openedBy('greedy')
    expect(await move(1, 1, first)).toBe(48)
    expect(await move(1, 1, second)).toBe(47)
    for (let i = 0; i < 20; i++) await openedBy('greedy')
    expect(object.host.stats().sessions).toBe(3)
    for (const each of [first, second]) {
      await expect(move(1, 1, { ...each, isRepeat: true })).rejects.toMatchObject(unknownSession)
      await expect(move(2, 2, each)).rejects.toMatchObject(notExecuted)
    }
    expect(await move(1, 1, { isRepeat: true })).toBe(49)
    await object.restart()
    expect(object.host.stats().sessions).toBe(3)
    await expect(move(1, 1, { ...first, isRepeat: true })).rejects.toMatchObject(unknownSession)
    expect(await move(1, 1, { isRepeat: true })).toBe(49)
    expect(await both()).toEqual([47, 53])
  })

  it('if callers have equally many, the one that has been silent for longest loses a session', async () => {
    const [a, b] = [await openedBy('a'), await openedBy('b')]
    await move(1)
    await move(1, 1, b)
    await move(1, 1, a)
    await object.restart()
    await openedBy('c')
    await openedBy('d')
    expect(await move(1, 1, a)).toBe(47)
    await expect(move(1, 1, { isRepeat: true })).rejects.toMatchObject(unknownSession)
    await expect(move(1, 1, { ...b, isRepeat: true })).rejects.toMatchObject(unknownSession)
  })

  it('other sessions of admitted peers cannot evict the session of an outbox', async () => {
    const session = (await object.call(1, '$open', [true, true], { caller: 'peer' })) as string
    expect(await move(1, 1, { caller: 'peer', session })).toBe(49)
    await object.restart()
    for (let i = 0; i < 20; i++) await object.openSession(i < 10 ? 'peer' : `peer ${i}`, true)
    expect(await move(1, 1, { caller: 'peer', session, isRepeat: true })).toBe(49)
  })

  it("strangers cannot evict an admitted caller's session, even after a restart", async () => {
    const admitted = { caller: 'peer', session: await object.openSession('peer', true) }
    expect(await move(1, 1, admitted)).toBe(49)
    for (const round of [1, 2]) {
      for (let i = 0; i < 10; i++) await openedBy(`stranger ${round} ${i}`)
      expect(await move(1, 1, { ...admitted, isRepeat: true })).toBe(49)
      await object.restart()
    }
    for (let i = 0; i < 10; i++) await object.openSession(`peer ${i}`, true)
    expect(object.host.stats().sessions).toBe(6)
  })

  it('a session with a running request stays and does not count', async () => {
    const hanging = object.call(1, 'hang', [], { session, seq: 1, remainingMs: 500 })
    const ended = hanging.catch((error: unknown) => error)
    const others = [await openedBy('a'), await openedBy('b'), await openedBy('c')]
    expect(object.host.stats().sessions).toBe(4)
    deadlines.skip(500)
    expect(await ended).toMatchObject({ code: 'DeadlineExceeded' })
    await until(() => object.host.stats().sessions === 3)
    for (const each of others.slice(1)) await move(1, 1, each)
  })

  it('the caller whose sessions store the most results also loses a session', async () => {
    await move(1)
    const greedy = [await openedBy('greedy'), await openedBy('greedy')]
    for (let seq = 1; seq <= 5; seq++) for (const each of greedy) await move(seq, 1, each)
    await expect(move(5, 1, { ...greedy[0], isRepeat: true })).rejects.toMatchObject(unknownSession)
    expect(await move(5, 1, { ...greedy[1], isRepeat: true })).toBe(39)
    expect(await move(1, 1, { isRepeat: true })).toBe(49)
  })
})

describe('a session of an object that changes its version', () => {
  let account: TestObject
  beforeEach(async () => {
    account = await createTestObject({
      versions: [bankV1, bankV2],
      directory: join(directory, 'account'),
      keepBefore: true
    })
  })
  afterEach(() => account.close())

  async function depositor(): Promise<(seq: number, version?: number) => Promise<unknown>> {
    const session = await account.openSession()
    return (seq, version = 1) => account.call(version, 'deposit', [seq], { session, seq, isRepeat: true })
  }

  it('continues through upgrade, commit and retirement', async () => {
    const deposit = await depositor()
    expect(await deposit(1)).toBe(1)
    await account.upgrade(2)
    expect(await deposit(1)).toBe(1)
    expect(await deposit(2)).toBe(3)
    await account.commit()
    expect(await deposit(2)).toBe(3)
    await account.retire(1)
    await expect(deposit(2)).rejects.toMatchObject({ code: 'UnknownVersion' })
    expect(await deposit(2, 2)).toBe(3)
    expect(await account.at(2, bank).deposits()).toEqual([1, 2])
  })

  it("reports that a command's effects were lost when the object rolled back to an earlier state, and does not run it again", async () => {
    const deposit = await depositor()
    await deposit(1)
    await account.upgrade(2)
    await deposit(2)
    await account.rollBack(1)
    await expect(deposit(2)).rejects.toMatchObject({
      code: 'AnswerTooOld',
      message: expect.stringContaining('rolled back') as string,
      detail: { executed: 'unknown' }
    })
    expect(await deposit(1)).toBe(1)
    expect(await deposit(3)).toBe(4)
    expect(await account.at(1, bank).deposits()).toEqual([1, 3])
    // After a rollback and a second upgrade to the same version, a retry must still not get its answer from the first trial.
    await account.upgrade(2)
    await expect(deposit(2)).rejects.toMatchObject({ code: 'AnswerTooOld' })
  })
})
