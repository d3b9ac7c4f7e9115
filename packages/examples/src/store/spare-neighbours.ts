import { defineSchedule, go, standingOf, wait } from '@instar/scheduler'
import { Ring } from './ring.ts'

/**
 * A schedule that keeps neighbours on the ring from upgrading at the same time, so that a majority of each key's stores stays available.
 * The stores must share a group.
 */
export default defineSchedule(({ self, peers, inputs: { members } }) => {
  if (peers.count('failed') > 0) return wait('the version has failed at another store', { kind: 'failures' })
  const ring = new Ring([self, ...members].map(({ peer }) => peer))
  const neighbours = members.filter(({ peer }) => ring.areNeighbours(self.peer, peer))
  if (neighbours.some(each => !each.reachable || standingOf(each) === 'upgrading'))
    return wait('a neighbour on the ring is upgrading or down', { kind: 'peers' })
  // Two neighbours can become ready at the same moment. To break the tie, the peer with the lower id upgrades first.
  if (neighbours.some(each => each.peer < self.peer && standingOf(each) !== 'committed'))
    return wait('a neighbour on the ring goes first', { kind: 'peers' })
  return go()
})
