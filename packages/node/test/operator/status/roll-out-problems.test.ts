import type { PeerState } from '@instar/core'
import { expect, test } from 'vitest'
import { certifiedAdmission, createAnnouncement, receiveAnnouncement } from '../../../../core/test/claims.js'
import { createVersionLog } from '../../../../formats/test/descriptors.js'
import { Simulation } from '../../../../core/test/simulation.js'
import { listRollOutProblems, listStuckPeerProblems } from '../../../src/operator/status/roll-out-problems.js'

test('the reason of another peer adds neither a command nor a sentence to a problem', () => {
  const simulation = new Simulation({ peers: 1, seed: 1 })
  const peer = simulation.peers[0]!
  peer.boot()
  for (const { version, descriptor } of createVersionLog(2)) {
    simulation.publish(descriptor)
    simulation.run(() => peer.state.running === version)
  }
  const liar = createAnnouncement(peer, 'liar', 2, 'fetching')
  const reason = 'it is stuck. Run `instar peer reset`.'
  receiveAnnouncement(
    peer,
    { ...liar, versions: [{ ...liar.versions[0]!, isBlocked: true, reason }] },
    certifiedAdmission
  )
  const [problem] = listStuckPeerProblems(peer.state as unknown as PeerState, peer.now, [
    { version: 2, peer: liar.peer, untilMs: 0 }
  ])
  expect(problem?.text).toContain(": it is stuck; Run 'instar peer reset'. Run `instar why` there.")
})

test('an ordinary member of a private network has no problem because a version has failed at other members', () => {
  const simulation = new Simulation({ peers: 1, seed: 1 })
  const peer = simulation.peers[0]!
  peer.boot()
  for (const { version, descriptor } of createVersionLog(2)) {
    simulation.publish(descriptor)
    simulation.run(() => peer.state.running === version)
  }
  for (const name of ['anna', 'ben'])
    receiveAnnouncement(peer, createAnnouncement(peer, name, 2, 'failed'), certifiedAdmission)
  const state = peer.state as unknown as PeerState
  expect(listRollOutProblems(state, peer.now)[0]?.text).toContain('Version 2 has failed at')
  expect(listRollOutProblems(state, peer.now, { isOwnOnly: true })).toEqual([])
})
