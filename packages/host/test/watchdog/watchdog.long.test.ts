import { decodeValue, encodeValue, outboxSessionArguments } from '@instar/simulator-runtime/codec'
import { describe, expect, it } from 'vitest'
import {
  call,
  createCodeRef,
  createHostPlan,
  exits,
  faults,
  manager,
  neverAbortedSignal,
  startHost,
  useWatchedHost
} from '../watched-host.js'

useWatchedHost()

const shortStall = { stallMs: 1000, memoryMiB: 400 }

describe('a host whose code blocks the main thread', () => {
  it.each(['spin', 'spinLater', 'spinCommand'])('is killed, and callers of %s get an error', async method => {
    await startHost({}, shortStall)
    await call('add', [1])
    const waiting = call('wait', [], 30_000, 'cd'.repeat(16))
    const looping = call(method)
    expect(await looping).toMatchObject({
      code: 'OutOfContract',
      message: expect.stringMatching(
        new RegExp(
          `^Counter.${method} crashed its host process: its event loop was blocked for 1\\d\\d\\d ms, so it was killed .*stallMs.*, while Counter version 1, ${method} ran$`
        )
      ) as string,
      detail: { executed: 'unknown' }
    })
    expect(exits).toMatchObject([{ crash: { suspect: 1 } }])
    expect(faults).toContainEqual(expect.objectContaining({ kind: 'HostStalled', role: 'object', method }))
    expect(faults).toMatchObject([{ className: 'Counter', version: 1, method, kind: 'HostStalled' }])

    expect(await manager.switchTo(createHostPlan())).toMatchObject({ ok: true })
    expect(await call('add', [1])).toBe('answered')
    // This caller is now banned from the method, so it cannot crash the next host.
    expect(await call(method)).toMatchObject({
      code: 'MethodBanned',
      message: expect.stringMatching(
        /is banned for this caller for \d+ s, because its last call ended the host process: .* Counter version 1/
      ) as string,
      detail: { executed: 'no' }
    })
    expect(exits).toHaveLength(1)
    await manager.stop()
    expect(await waiting).toMatchObject({ code: 'Upgrading' })
  })

  it('is killed also if the caller has stopped waiting', async () => {
    await startHost({}, shortStall)
    expect(await call('spin', [], 50)).toMatchObject({ code: 'DeadlineExceeded', detail: { executed: 'unknown' } })
    await expect.poll(() => exits).toHaveLength(1)
    expect(faults).toMatchObject([
      { method: 'spin', kind: 'DeadlineExceeded', cause: 'it did not answer within 50 ms' },
      { method: 'spin', kind: 'HostStalled' }
    ])
  })

  it('is blamed on the shadow that looped, and not on the called method', async () => {
    await startHost({ future: [{ ...createCodeRef('upgrade'), revision: 2, model: 'shadowed' }] }, shortStall)
    expect(await call('add', [1])).toMatchObject({ code: 'Upgrading', detail: { executed: 'unknown' } })
    expect(exits).toMatchObject([{ crash: { suspect: 2 } }])
    expect(faults).toContainEqual(expect.objectContaining({ kind: 'HostStalled', role: 'future', method: '$add' }))
    expect(faults).toMatchObject([{ version: 2, role: 'future', method: '$add', kind: 'HostStalled' }])
  })

  it("gives an admitted peer's outbox a session quota of its own, and ignores that claim of a stranger", async () => {
    await startHost()
    const header = { version: 1, revision: 1, className: 'Counter', seq: 0, doneBelow: 0, remainingMs: 30_000 }
    // The first 18 digits of a session's name identify its quota.
    const quotaOf = async (caller: string, args: readonly unknown[]) =>
      String(
        decodeValue(await manager.call({ ...header, method: '$open', caller }, encodeValue(args), neverAbortedSignal))
      ).slice(0, 18)
    expect(await quotaOf('member', outboxSessionArguments)).not.toBe(await quotaOf('member', []))
    expect(await quotaOf('stranger', outboxSessionArguments)).toBe(await quotaOf('stranger', []))
  })

  it('is not killed while a call only waits', async () => {
    await startHost({}, { stallMs: 300, memoryMiB: 400 })
    expect(await call('wait', [], 1000)).toMatchObject({ code: 'DeadlineExceeded' })
    expect(exits).toEqual([])
    expect(faults).toMatchObject([{ method: 'wait', kind: 'DeadlineExceeded' }])
  })
})

describe('a host whose code fills the memory', () => {
  it.each([
    ['fillHeap', /ran out of memory \(a heap of 64 MiB\), while Counter version 1, fillHeap ran$/],
    [
      'fillBuffers',
      /used \d+ MiB of memory, more than its limit of 400 MiB, so it was killed, while Counter version 1, fillBuffers ran$/
    ]
  ])('ends, and callers of %s get the reason', async (method, sentence) => {
    await startHost()
    expect(await call(method)).toMatchObject({
      code: 'OutOfContract',
      message: expect.stringMatching(sentence) as string
    })
    expect(faults).toMatchObject([{ className: 'Counter', version: 1, method, kind: 'OutOfMemory' }])
    expect(await manager.switchTo(createHostPlan())).toMatchObject({ ok: true })
    expect(await call('get')).toBe('answered')
  })
})

describe('a host that one of many callers crashes', () => {
  const callers = ['a', 'b', 'c', 'd']
  const callAll = (method: string, ...args: unknown[]) =>
    callers.map(caller => call(method, args, 30_000, undefined, caller))

  it.each([
    ['spinFor', /was blocked/],
    ['exit', /exited with code 7, while Counter version 1, exit ran$/]
  ])('fails only the call that caused the crash: %s', async (method, cause) => {
    await startHost({}, method === 'spinFor' ? shortStall : undefined)
    const answers = callAll(method, 'c')
    expect(await answers[2]).toMatchObject({ code: 'OutOfContract', message: expect.stringMatching(cause) as string })
    expect(exits).toMatchObject([{ crash: { by: { caller: 'c', revision: 1, method } } }])
    expect(await manager.switchTo(createHostPlan())).toMatchObject({ ok: true })
    expect(await call(method, ['c'], 30_000, undefined, 'c')).toMatchObject({ code: 'MethodBanned' })
    expect(await call('get', [], 30_000, undefined, 'c')).toBe('answered')
    expect(await call('exit', ['nobody'], 30_000, undefined, 'a')).toBe('answered')
  })

  it('identifies the caller even if the method fails after its deadline', async () => {
    await startHost()
    // All calls share one deadline timer. If that timer triggers a crash, the crash must still be blamed on the right caller.
    const others = callAll('wait')
    expect(await call('throwWhenTold', [], 300)).toMatchObject({ code: 'DeadlineExceeded' })
    for (const each of others) expect(await each).toMatchObject({ code: 'Upgrading' })
    expect(exits).toMatchObject([{ crash: { by: { caller: 'me' } } }])
  })

  it.each(['abort', 'throwLater', 'rejectUnheard'])('also identifies the caller for %s', async method => {
    await startHost()
    const others = callAll('wait')
    expect(await call(method)).toMatchObject({ code: 'OutOfContract' })
    expect(exits).toMatchObject([{ crash: { by: { caller: 'me' } } }])
    for (const each of others) expect(await each).toMatchObject({ code: 'Upgrading' })
  })

  it('blames a shadow of newer code first, and bans no call of the running version (P2)', async () => {
    await startHost({ future: [{ ...createCodeRef('upgrade'), revision: 2, model: 'shadowed' }] })
    expect(await call('exit', ['nobody'])).toMatchObject({ code: 'Upgrading' })
    expect(exits).toMatchObject([{ crash: { suspect: 2, by: { caller: 'me', revision: 1 } } }])
    expect(await manager.switchTo(createHostPlan())).toMatchObject({ ok: true })
    expect(await call('exit', ['nobody'])).toBe('answered')
  })
})
