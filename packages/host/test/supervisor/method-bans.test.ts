import { toCallerName, toTimerCallerName } from '@instar/formats'
import { expect, it } from 'vitest'
import { MethodBans } from '../../src/supervisor/host-exit-handler.js'

const call = {
  version: 1,
  className: 'Counter',
  revision: 1,
  method: 'add',
  caller: 'ada',
  seq: 0,
  doneBelow: 0,
  remainingMs: 1000
}

function createBans() {
  const peer = { nowMs: 0, isCommitted: true }
  return { peer, bans: new MethodBans({ now: () => peer.nowMs, isCommitted: () => peer.isCommitted }) }
}

it('bans one caller from one method, however many callers have crashed it', () => {
  const { bans } = createBans()
  for (const caller of ['ada', 'ben', 'cleo', 'dan']) bans.add({ ...call, caller }, 'it exited')
  expect(bans.checkCall(call)?.code).toBe('MethodBanned')
  for (const other of [{ caller: 'eve' }, { method: 'size' }, { revision: 2 }, { isProbe: true } as const])
    expect(bans.checkCall({ ...call, ...other })).toBeUndefined()
  bans.clear()
  expect(bans.checkCall(call)).toBeUndefined()
})

it('doubles each ban, up to four minutes', () => {
  const { peer, bans } = createBans()
  for (const seconds of [30, 60, 120, 240, 240]) {
    bans.add(call, 'it exited')
    expect(bans.checkCall(call)?.detail.retryAfterMs).toBe(seconds * 1000)
    peer.nowMs += seconds * 1000
    expect(bans.checkCall(call)).toBeUndefined()
  }
})

it.each([
  [toCallerName({ kind: 'http', listener: 'local' }), false],
  [toTimerCallerName(toCallerName({ kind: 'http', listener: 'local' })), false],
  [toCallerName({ kind: 'http', token: 'shop' }), true]
])('bans %s: %s', (caller, isBanned) => {
  const { bans } = createBans()
  bans.add({ ...call, caller }, 'it exited')
  expect(bans.checkCall({ ...call, caller }) !== undefined).toBe(isBanned)
})

it.each([true, false])('protects no uncommitted code (committed at the crash: %s)', wasCommitted => {
  const { peer, bans } = createBans()
  peer.isCommitted = wasCommitted
  bans.add(call, 'it exited')
  peer.isCommitted = !wasCommitted
  expect(bans.checkCall(call)).toBeUndefined()
})
