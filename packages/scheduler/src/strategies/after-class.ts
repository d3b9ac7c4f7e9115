import { go, wait } from '../decision.js'
import type { ScheduleFunction } from '../facts.js'
import { pauseForFailures, waitUntilCommitted } from '../stages.js'

const doneShare = 0.9

/** Other classes wait until nearly all peers of the given class have committed the version. For example, servers upgrade before clients. */
export function afterClass({ class: name }: { readonly class: string }): ScheduleFunction {
  return ({ self, peers }) => {
    if (self.class === name) return go(`afterClass: this peer is of class ${name}`)
    const others = peers.ofClass(name)
    if (others.admitted() === 0)
      return wait(`afterClass: no admitted peer of class ${name} is known`, { kind: 'peers' })
    const decision = waitUntilCommitted(`afterClass: waits for class ${name}:`, others, doneShare)
    if (decision === undefined) return go(`afterClass: ${name} is done`)
    // If too many peers have failed for the class to finish, name them instead of the peers that are merely late.
    return 1 - others.share('failed') < doneShare ? pauseForFailures('afterClass', others) : decision
  }
}
