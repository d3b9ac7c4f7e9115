import { type ClassUpgrade, createFailureReason, omitUndefined } from '@instar/formats'
import { classUpgrade, createVersionLog } from '../../formats/test/descriptors.js'
import { Simulation, type SimulatedPeer } from './simulation.js'

/**
 * Creates a network with a single peer, and publishes `count` versions.
 *
 * @param held whether the operator has put the peer's upgrades on hold
 */
export function simulateOnePeer(
  count: number,
  over: (version: number) => Partial<ClassUpgrade> = () => ({}),
  held = false,
  compact = false
): [Simulation, SimulatedPeer] {
  const simulation = new Simulation({ peers: 1, seed: 1, compact })
  const peer = simulation.peers[0]!
  peer.boot()
  if (held) peer.input({ fact: 'operator', word: 'hold' })
  for (const { descriptor } of createVersionLog(count, version => ({
    classes: [classUpgrade(version, over(version))]
  })))
    simulation.publish(descriptor)
  return [simulation, peer]
}

export function phaseOf(peer: SimulatedPeer, version: number): string | undefined {
  return peer.state.versions.get(version)?.phase
}

/**
 * Waits until the peer's host process is up, and then reports to the peer that the host has crashed.
 * @param suspect the contract revision whose code crashed
 */
export function crashHost(peer: SimulatedPeer, suspect?: number): void {
  peer.simulation.run(() => peer.state.host.status === 'up' && peer.state.host.switching === undefined)
  const { plan } = peer.state.host.plan!
  peer.input({
    fact: 'hostExited',
    plan,
    cause: createFailureReason('hostEnded', 'it was ended by SIGSEGV'),
    crash: true,
    ...omitUndefined({ suspect })
  })
}
