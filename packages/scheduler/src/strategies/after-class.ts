import { go, wait, waitForPeers } from '../decision.js'
import type { ScheduleFunction } from '../facts.js'
import { formatPeerList } from '../words.js'

const doneShare = 0.9

/** Other classes wait until nearly all peers of the given class have committed the version. For example, servers upgrade before clients. */
export function afterClass({ class: name }: { readonly class: string }): ScheduleFunction {
  return ({ self, peers }) => {
    if (self.class === name) return go(`afterClass: this peer is of class ${name}`)
    const others = peers.ofClass(name)
    if (others.admitted() === 0)
      return wait(`afterClass: no admitted peer of class ${name} is known`, { kind: 'peers' })
    if (others.share('committed') >= doneShare) return go(`afterClass: ${name} is done`)
    // If too many peers have failed for the class to finish, name them instead of the peers that are merely late.
    if (1 - others.share('failed') < doneShare) {
      const waitsFor = others.some('failed')
      const words = formatPeerList({ peers: waitsFor, count: others.count('failed') })
      return wait(`afterClass: the roll-out is paused, because the version failed at ${words}`, {
        kind: 'failures',
        waitsFor
      })
    }
    const left = (['upgrading', 'ready', 'behind'] as const).flatMap(standing => others.some(standing))
    const count = others.admitted() - others.count('committed')
    return waitForPeers(`afterClass: waits for class ${name}: ${formatPeerList({ peers: left, count })}`, left)
  }
}
