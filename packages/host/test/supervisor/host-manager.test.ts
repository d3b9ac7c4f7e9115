// What the peer decides about a call before a host gets it. These tests start no host.

import { tmpdir } from 'node:os'
import { ScratchFolderManager } from '@instar/disk'
import { CallError } from '@instar/formats'
import { decodeValue, encodeValue, openSessionMethodName } from '@instar/simulator-runtime/codec'
import { pino } from 'pino'
import { expect, it, onTestFinished, vi } from 'vitest'
import { CallGate } from '../../src/supervisor/call-gate.js'
import { HostManager } from '../../src/supervisor/host-manager.js'
import type { HostManagerInit } from '../../src/supervisor/host-options.js'

/** Returns a function that makes a call, and resolves with the arguments that the host would get. */
function createCaller(change: Partial<HostManagerInit>) {
  const passed = vi.spyOn(CallGate.prototype, 'call').mockImplementation(async (_header, body) => body)
  onTestFinished(() => passed.mockRestore())
  const manager = new HostManager({
    stateDirectory: tmpdir(),
    scratch: new ScratchFolderManager(tmpdir()),
    modulePath: () => expect.unreachable(),
    network: 'ab'.repeat(32),
    outgoing: () => expect.unreachable(),
    log: pino({ level: 'silent' }),
    now: () => 0,
    onExit: () => undefined,
    ...change
  })
  const header = { version: 1, revision: 1, className: 'Counter', seq: 0, doneBelow: 0, remainingMs: 1000 }
  return async (caller: string, method: string, ...args: boolean[]) =>
    decodeValue(await manager.call({ ...header, caller, method }, encodeValue(args), new AbortController().signal))
}

it('passes no command on while the peer refuses commands', async () => {
  const refusal = new CallError('Copied', { message: 'a copy of this peer runs' })
  await expect(createCaller({ refuseCommands: () => refusal })('ann', 'add')).rejects.toBe(refusal)
})

it('marks a session as trusted only for an admitted caller, whatever the caller claims', async () => {
  const call = createCaller({ isAdmitted: caller => caller === 'member' })
  expect(await call('stranger', openSessionMethodName, true)).toEqual([false, false])
  expect(await call('member', openSessionMethodName, false)).toEqual([true, false])
})
