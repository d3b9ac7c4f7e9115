// Shared set-up and helpers for the tests of payments between bank branches.

import type { LocalNetwork, LocalPeer } from '@instar/cli/testing'
import { beforeEach, expect } from 'vitest'
import { branch } from '../fixtures/branch.js'
import { fixtureModule } from '../fixtures/modules.js'
import { createNetwork, network } from '../fixtures/network.js'

let client: Awaited<ReturnType<LocalNetwork['client']>>

/** Gives each test a new network whose class is a bank branch. The test starts the peers itself. */
export function useBranches(): void {
  beforeEach(async () => {
    await createNetwork({ classes: [fixtureModule('branch')] })
  })
}

/** Creates the client that {@link branchAt} uses. Call this after the peers have started. */
export async function connectClient(): Promise<void> {
  client = await network.client()
}

export const branchAt = (peer: LocalPeer, version = 1) =>
  client.object(branch, peer.id, { version, deadlineMs: 60_000 })
export const untilDelivered = (peer: LocalPeer, count: number) =>
  peer.until(`has delivered ${count}`, ({ host }) => host.outbox?.delivered === count)

export async function startBranchPeer(name: string, faults?: string): Promise<LocalPeer> {
  const peer = network.addPeer(name)
  await peer.start(faults === undefined ? {} : { faults })
  return peer
}

/** Asserts that each queued call runs exactly once, even with these faults injected at the sender and at the receiver. */
export async function expectRunsOnce(atSender?: string, atReceiver?: string): Promise<void> {
  const sender = await startBranchPeer('sender', atSender)
  const receiver = await startBranchPeer('receiver', atReceiver)
  await connectClient()
  expect(await branchAt(sender).pay(receiver.id, 5)).toBe(-5)
  expect(await branchAt(sender).pay(receiver.id, 6)).toBe(-11)
  await untilDelivered(sender, 2)
  expect(await branchAt(receiver).balance()).toBe(11)
  expect(await branchAt(sender).balance()).toBe(-11)
  const restarts = await Promise.all([sender, receiver].map(async peer => (await peer.status()).host.restarts))
  expect(restarts[0]! + restarts[1]!).toBe(1)
}
