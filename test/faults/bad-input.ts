// Shared set-up and helpers for the tests of faulty methods.

import type { Client } from '@instar/client'
import { CallError, type CallErrorCode } from '@instar/formats'
import { createLocalNetwork, type LocalNetwork, type LocalPeer } from '@instar/cli/testing'
import { afterAll, beforeAll, expect } from 'vitest'
import { fixtureModule } from '../fixtures/modules.js'

/** These tests call methods that throw, hang, return wrong results, exhaust memory or call each other in a loop (R12, P2). */
export let network: LocalNetwork
export let client: Client
export let peer: LocalPeer
export let other: LocalPeer

const timing = { stallMs: 3000, heapMiB: 64, memoryMiB: 600, retryMinMs: 100 }
export const deadlineMs = 40_000

/** Starts two peers with the faulty class, for all tests of a file. */
export function useFaultyClass(): void {
  beforeAll(async () => {
    network = await createLocalNetwork({ classes: [fixtureModule('faulty/bad-class')] })
    ;[peer, other] = (await network.startPeers(['peer', 'other'], { timing })) as [LocalPeer, LocalPeer]
    for (const each of [peer, other]) await each.until('serves', ({ served }) => served !== undefined)
    client = await network.client()
  })
  afterAll(() => network.stop())
}

export interface CallTarget {
  readonly version: number
  readonly className: string
  readonly role: 'object' | 'past' | 'future'
}

export const v1: CallTarget = { version: 1, className: 'Bad', role: 'object' }

export const call = ({ version, className }: CallTarget, method: string, kind: 'query' | 'command', ms = deadlineMs) =>
  client.call(peer.id, { className, version, method, kind, args: [], deadlineMs: ms })

export const count = (target: CallTarget) => call(target, 'count', 'query') as Promise<number>

/**
 * Asserts that the call fails with this error, and before its deadline. Returns a function that checks the consequences: the call has
 * changed nothing, the peer still runs, and `instar why` names the method.
 */
export async function expectCallFails(
  target: CallTarget,
  method: string,
  kind: 'query' | 'command',
  code: CallErrorCode,
  ms?: number
) {
  const before = await count(target)
  const pid = peer.pid
  const error = await call(target, method, kind, ms).catch((thrown: unknown) => thrown)
  expect(error, method).toBeInstanceOf(CallError)
  expect(error, method).toMatchObject({ code })
  expect((error as CallError).message).toContain(method)
  return async (kind: string = code) => {
    expect(await count(target), method).toBe(before)
    expect(peer.pid).toBe(pid)
    const { className, version, role } = target
    const fault = { class: className, version, role, method, kind: expect.stringMatching(`^(${kind})$`) as string }
    // The caller can reach its deadline a moment before the peer notices the fault, so try several times.
    await expect
      .poll(async () => (await peer.control.why()).faults, { message: method })
      .toContainEqual(expect.objectContaining(fault))
  }
}

const faultsWithoutRestart = [
  ['never', 'query', 'DeadlineExceeded', 500],
  ['neverInCommand', 'command', 'DeadlineExceeded', 500],
  ['throws', 'query', 'OutOfContract', deadlineMs],
  ['throwsInCommand', 'command', 'OutOfContract', deadlineMs],
  ['answersWrongly', 'query', 'OutOfContract', deadlineMs],
  ['answersACircle', 'command', 'OutOfContract', deadlineMs],
  ['answersTooMuch', 'command', 'OutOfContract', deadlineMs]
] as const

export async function expectFaultsCauseNoRestart(target: CallTarget): Promise<void> {
  const { restarts } = (await peer.status()).host
  for (const [method, kind, code, ms] of faultsWithoutRestart)
    await (
      await expectCallFails(target, method, kind, code, ms)
    )()
  expect((await peer.status()).host.restarts).toBe(restarts)
}
