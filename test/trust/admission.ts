// The set-up and the steps that the tests of admission share.

import { join } from 'node:path'
import { LocalPeer, runInstar, type LocalNetworkInit } from '@instar/cli/testing'
import { expect, onTestFinished } from 'vitest'
import { intSetModule } from '../fixtures/modules.js'
import { createNetwork, network } from '../fixtures/network.js'

export const create = async (init: Partial<LocalNetworkInit> = {}) => {
  await createNetwork({ classes: [intSetModule(1)], ...init })
}

/** Runs a command for the operator of the first peer, with the admission key. */
export async function instar(
  first: LocalPeer,
  ...words: readonly string[]
): Promise<readonly Record<string, unknown>[]> {
  const args = [...words, '--keys', network.keysDirectory, '--data', first.dataDirectory, '--json']
  const { code, out, err } = await runInstar(args)
  expect([code, err.includes('instar: ')], `${words.join(' ')}: ${err}${out}`).toEqual([0, false])
  return out
    .split('\n')
    .filter(line => line !== '')
    .map(line => JSON.parse(line) as Record<string, unknown>)
}

/** Starts a peer that joins with this ticket. The ticket need not contain an invitation. */
export async function joinWith(name: string, ticket: string): Promise<LocalPeer> {
  const peer = new LocalPeer(name, join(network.directory, name), async () => ticket)
  onTestFinished(async () => {
    await peer.stop()
  })
  await peer.start()
  return peer
}

/** Waits until the peer `at` reports `peer` as admitted, or as not admitted if `counts` is false. */
export const untilAdmissionIs = (at: LocalPeer, peer: LocalPeer, counts: boolean) =>
  at.until(`${peer.name} ${counts ? 'counts' : 'does not count'}`, ({ peers }) =>
    peers.some(each => each.peer === peer.id && each.admitted === counts)
  )
/** The short id of a peer, as `instar status` and `instar why` show it. */
export const shortName = ({ id }: LocalPeer) => `…${id.slice(-8)}`
