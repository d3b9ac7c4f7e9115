import { expect, test } from 'vitest'
import { VerifyingCaller, type OldNotes } from '../../src/conversion/verifying-caller.js'

function startCaller(overrides: Partial<OldNotes> = {}) {
  const stored = new Map<number, Parameters<OldNotes['put']>[1]>()
  const notes: OldNotes = {
    put: (n, note) => Promise.resolve(void stored.set(n, note)),
    get: n => Promise.resolve(stored.get(n) ?? null),
    ...overrides
  }
  return { stored, caller: new VerifyingCaller(notes, round => round) }
}

test('waits for the running call before it returns the longest latency', async () => {
  const { caller } = startCaller()
  expect(await caller.takeLongestMs()).toBeGreaterThan(0)
  await caller.verifyWrites()
})

test('throws if a call has failed', async () => {
  const { caller } = startCaller({ put: () => Promise.reject(new Error('the peer is busy')) })
  await expect(caller.takeLongestMs()).rejects.toThrow('a call has failed: the peer is busy')
})

test('throws if a read does not return the written note', async () => {
  const { caller } = startCaller({ get: () => Promise.resolve(null) })
  await expect(caller.takeLongestMs()).rejects.toThrow('the note 1 should have 1 stars, but it is null')
})

test('throws if an acknowledged write is lost later', async () => {
  const { caller, stored } = startCaller()
  await caller.stop()
  stored.clear()
  await expect(caller.verifyWrites()).rejects.toThrow('but it is null')
})
