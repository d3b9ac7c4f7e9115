import { go, wait } from '../decision.js'
import type { ScheduleFunction } from '../facts.js'

/** Safety margin: up to this share of peers can falsely claim to have upgraded, and no other peer upgrades earlier as a result. */
const falseShare = 0.05
/** The roll-out is considered complete when this share of peers has upgraded. The rest may be offline or newly joined. */
const overShare = 0.95

/**
 * Spreads the upgrades evenly over `overMs`, in roll-out order. Each peer measures its delay from the moment it became ready. A peer that
 * became ready late, such as a new peer, upgrades as soon as the roll-out has reached its position.
 */
export function gradual({ overMs }: { readonly overMs: number }): ScheduleFunction {
  return ({ self, peers, now }) => {
    const fromMs = self.readyMs + Math.floor(self.place * overMs)
    if (now >= fromMs) return go('gradual: this peer may upgrade now')
    if (peers.share('committed') > Math.min(self.place + falseShare, overShare))
      return go('gradual: enough other peers have committed')
    return wait(`gradual: this peer may upgrade at ${new Date(fromMs).toISOString()}`, {
      kind: 'time',
      untilMs: fromMs
    })
  }
}
