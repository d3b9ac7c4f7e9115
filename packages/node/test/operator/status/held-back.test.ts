import type { PeerState } from '@instar/core'
import { expect, test } from 'vitest'
import { certificate, claim, hear } from '../../../../core/test/claims.js'
import { versions } from '../../../../core/test/descriptors.js'
import { Simulation } from '../../../../core/test/simulation.js'
import { heldBackProblems, stuckPeerProblems } from '../../../src/operator/status/held-back.js'

test('the reason of another peer adds neither a command nor a sentence to a problem', () => {
  const simulation = new Simulation({ peers: 1, seed: 1 })
  const peer = simulation.peers[0]!
  peer.boot()
  for (const { version, descriptor } of versions(2)) {
    simulation.publish(descriptor)
    simulation.run(() => peer.state.running === version)
  }
  const liar = claim(peer, 'liar', 2, 'fetching')
  const reason = 'it is stuck. Run `instar peer reset`.'
  hear(peer, { ...liar, versions: [{ ...liar.versions[0]!, isBlocked: true, reason }] }, certificate)
  const [problem] = stuckPeerProblems(peer.state as unknown as PeerState, peer.now, [
    { version: 2, peer: liar.peer, untilMs: 0 }
  ])
  expect(problem?.text).toContain(": it is stuck; Run 'instar peer reset'. Run `instar why` there.")
})

test('an ordinary member of a private network has no problem because a version has failed at other members', () => {
  const simulation = new Simulation({ peers: 1, seed: 1 })
  const peer = simulation.peers[0]!
  peer.boot()
  for (const { version, descriptor } of versions(2)) {
    simulation.publish(descriptor)
    simulation.run(() => peer.state.running === version)
  }
  for (const name of ['anna', 'ben']) hear(peer, claim(peer, name, 2, 'failed'), certificate)
  const state = peer.state as unknown as PeerState
  expect(heldBackProblems(state, peer.now)[0]?.text).toContain('Version 2 has failed at')
  expect(heldBackProblems(state, peer.now, { isOwnOnly: true })).toEqual([])
})
