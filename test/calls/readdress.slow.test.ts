import {
  CallError,
  appendVersion,
  contractIdOf,
  sha256Hex,
  type CallErrorCode,
  type CallErrorDetail,
  type VersionLog
} from '@instar/core'
import { describe, expect, test } from 'vitest'
import { classUpgrade, repair, versions } from '../../packages/core/test/descriptors.js'
import { Outgoing, type OutgoingInit, addressOf, readdress } from '../../packages/node/src/calls/rpc/outgoing.js'

/** Version 2 changes the contract, and version 3 repairs version 2 with the same contract. */
const bad = versions(2, version => ({ classes: [classUpgrade(version)] }))
const log = appendVersion(
  bad,
  repair(bad, 1, from => ({ compatible: from === 2 }))
)

function outcome(version: number, code: CallErrorCode, detail: Partial<CallErrorDetail>): number | string {
  try {
    const refusal = new CallError(code, { message: 'refused', newest: 3, ...detail })
    return readdress(log, { className: `Counter${version}`, version }, refusal).version
  } catch (thrown) {
    return (thrown as CallError).code
  }
}

test('a queued call goes to a served version with its contract', () => {
  expect(outcome(2, 'Superseded', { served: [1, 3] })).toBe(3)
})

test('a queued call with a former name of its class goes to a version with that name', () => {
  const send = (detail: Partial<CallErrorDetail>) =>
    readdress(
      log,
      { className: 'Counter1', version: 3 },
      new CallError('UnknownClass', { message: 'refused', ...detail })
    )
  expect(send({ served: [1, 3] })).toEqual({ className: 'Counter1', version: 1 })
  // A receiver that is starting serves no version yet.
  expect(() => send({})).toThrow(expect.objectContaining({ code: 'NotYet' }))
  expect(() => send({ served: [3, 3] })).toThrow(expect.objectContaining({ code: 'UnknownClass' }))
})

test('a queued call waits while the receiver may serve its contract later', () => {
  expect(outcome(2, 'Superseded', {})).toBe('NotYet')
  expect(outcome(2, 'UnknownVersion', { served: [1, 1] })).toBe('NotYet')
  expect(outcome(2, 'Superseded', { served: [1, 1] })).toBe('NotYet')
  expect(outcome(1, 'Retired', { served: [4, 4], newest: 4 })).toBe('NotYet')
})

test('a queued call keeps its error if its contract is gone, or if it may have run', () => {
  expect(outcome(1, 'Retired', { served: [3, 3] })).toBe('Retired')
  expect(outcome(2, 'NotYet', { served: [1, 3], executed: 'unknown' })).toBe('NotYet')
})

describe('in a fork', () => {
  const other = sha256Hex('the other bundle')
  const withSecond = (over: Parameters<typeof classUpgrade>[1]) =>
    versions(2, version => ({
      classes: [classUpgrade(version, version === 2 ? { newClass: 'Counter1', ...over } : {})]
    }))
  const [changed, changedOtherwise] = [withSecond({}), withSecond({ bundle: other })]
  const patch = { ...classUpgrade(1), oldClass: 'Counter1', bundle: other, compatible: true }
  const patched = versions(2, version => ({ classes: [version === 2 ? patch : classUpgrade(1)] }))
  const queuedIn = (log: VersionLog) => {
    const called = { className: 'Counter1', version: 2 }
    return { ...called, contractId: contractIdOf(log, called)! }
  }

  test('a queued call waits for the decision of the root, unless an older release has stored it without a contract id', () => {
    const refusal = new CallError('Diverged', { message: 'refused', served: [1, 2] })
    expect(() => readdress(changed, queuedIn(changed), refusal)).toThrow(expect.objectContaining({ code: 'NotYet' }))
    expect(outcome(2, 'Diverged', { served: [1, 2] })).toBe('Diverged')
  })

  test('a queued call also waits if it was readdressed to a forked version', async () => {
    const request = ({ version }: { version: number }) =>
      Promise.reject(new CallError(version === 1 ? 'Retired' : 'Diverged', { message: 'refused', served: [2, 2] }))
    const outgoing = new Outgoing({
      self: 'sender',
      pool: { get: () => Promise.resolve({ channel: { request } }) } as unknown as OutgoingInit['pool'],
      router: () => Promise.reject(new Error('the sender does not call itself')),
      routes: () => ({ entries: [], served: undefined, newest: 2 }),
      versionLog: () => patched
    })
    const call = { ...queuedIn(patched), version: 1, method: '$open', args: new Uint8Array(), remainingMs: 1000 }
    const sent = outgoing.call({ ...call, peer: 'receiver', hops: 1, trail: '', signal: new AbortController().signal })
    await expect(sent).rejects.toMatchObject({ code: 'NotYet' })
  })

  test('a call of a rejected version goes to a remaining version with its contract', () => {
    expect(addressOf(changed, queuedIn(changed)).version).toBe(2)
    expect(addressOf(changed, queuedIn(patched)).version).toBe(1)
    expect(addressOf(changed.slice(0, 1), queuedIn(patched)).version).toBe(1)
  })

  test('a repair that keeps the contract of the version that it supersedes has the same contract id', () => {
    const idAt = (version: number) => contractIdOf(log, { className: `Counter${version}`, version })
    expect(idAt(3)).toBe(idAt(2))
    expect(idAt(2)).not.toBe(idAt(1))
  })

  test('a call of a rejected version never reaches another contract with the same version number', () => {
    for (const kept of [changedOtherwise, patched, changed.slice(0, 1)])
      expect(() => addressOf(kept, queuedIn(changed))).toThrow(expect.objectContaining({ code: 'Diverged' }))
  })
})
