import type { MaintenanceWindow } from '@instar/formats'
import { go, wait, waitForPeers } from '../decision.js'
import type { ScheduleFunction } from '../facts.js'
import { formatCount, formatNextWindowOpening, formatShortPeerIds, isWindowOpenAt } from '@instar/formats/for-schedules'

/** Adds no condition of its own. The peer upgrades as soon as its other checks, such as trust and health, allow it. */
export function eager(): ScheduleFunction {
  return () => go('eager: nothing to wait for')
}

/** Allows the upgrade once this peer's wall clock reaches the given time. */
export function at({ time }: { readonly time: string }): ScheduleFunction {
  const fromMs = Date.parse(time)
  return ({ now }) =>
    now >= fromMs ? go(`at: ${time} has passed`) : wait(`at: waits until ${time}`, { kind: 'time', untilMs: fromMs })
}

/** Check every minute instead of computing when the window opens, because the clock may change. */
const windowPollMs = 60_000

/** Upgrades only within a daily time window, on the given days of the week. Uses the local time of the given zone. */
export function window(open: MaintenanceWindow): ScheduleFunction {
  return ({ timeIn }) => {
    const local = timeIn(open.zone)
    return isWindowOpenAt(open, local)
      ? go('window: it is open')
      : wait(`window: opens ${formatNextWindowOpening(open, local)} (${open.zone})`, {
          kind: 'time',
          lookAgainMs: windowPollMs
        })
  }
}

/** Polling can be infrequent, because an approval triggers an evaluation immediately. */
const approvalPollMs = 3_600_000

/** Upgrades when an operator of this peer approves. */
export function manual(): ScheduleFunction {
  return ({ approved, version }) =>
    approved
      ? go('manual: approved by an operator of this peer')
      : wait(`manual: waits for \`instar peer approve ${version}\` on this peer`, {
          kind: 'approval',
          lookAgainMs: approvalPollMs
        })
}

/** Re-evaluate every ten seconds, which is how often the peer measures its load. */
const loadPollMs = 10_000

/** Upgrades only while this peer receives at most the given number of calls per second. */
export function whenIdle({ callsPerSecond }: { readonly callsPerSecond: number }): ScheduleFunction {
  return ({ self }) =>
    self.callsPerSecond <= callsPerSecond
      ? go(`whenIdle: ${self.callsPerSecond} calls/s`)
      : wait(`whenIdle: waits until this peer gets at most ${callsPerSecond} calls/s`, {
          kind: 'load',
          lookAgainMs: loadPollMs
        })
}

/**
 * A safety margin against lying peers. If at most this fraction of the peers falsely claims to have upgraded, the claims cannot make
 * another peer upgrade earlier.
 */
const falseClaimShareMax = 0.05
/** The roll-out is considered complete when this share of peers has upgraded. The rest may be offline or newly joined. */
const rollOutCompleteShare = 0.95

/**
 * Spreads the upgrades evenly over `overMs`. Each peer waits for a delay that depends on its position in the roll-out order, and that
 * starts when the peer becomes ready. A peer that became ready late, such as a new peer, skips the rest of its delay once the roll-out has
 * passed its position.
 */
export function gradual({ overMs }: { readonly overMs: number }): ScheduleFunction {
  return ({ self, peers, now }) => {
    const fromMs = self.readyMs + Math.floor(self.place * overMs)
    if (now >= fromMs) return go('gradual: this peer may upgrade now')
    if (peers.share('committed') > Math.min(self.place + falseClaimShareMax, rollOutCompleteShare))
      return go('gradual: enough other peers have committed')
    return wait(`gradual: this peer may upgrade at ${new Date(fromMs).toISOString()}`, {
      kind: 'time',
      untilMs: fromMs
    })
  }
}

/** The upgrade begins even if up to this fraction of the peers is not ready, because some peers are always joining or being repaired. */
const notReadyShareMax = 0.05

/** All peers upgrade together, once the given time has come and nearly all peers are ready. Use this if two versions cannot run side by side. */
export function bigFlip({ time }: { readonly time: string }): ScheduleFunction {
  const fromMs = Date.parse(time)
  return ({ peers, now }) => {
    if (now < fromMs) return wait(`bigFlip: all peers upgrade at ${time}`, { kind: 'time', untilMs: fromMs })
    if (peers.share('behind') <= notReadyShareMax) return go('bigFlip: all peers are ready')
    const behind = peers.some('behind')
    return waitForPeers(`bigFlip: not ready yet: ${formatPeerList(behind, peers.count('behind'))}`, behind)
  }
}

const classCompleteShare = 0.9

/** Other classes wait until nearly all peers of the given class have committed the version. For example, servers upgrade before clients. */
export function afterClass({ class: name }: { readonly class: string }): ScheduleFunction {
  return ({ self, peers }) => {
    if (self.class === name) return go(`afterClass: this peer is of class ${name}`)
    const others = peers.ofClass(name)
    if (others.admitted() === 0)
      return wait(`afterClass: no admitted peer of class ${name} is known`, { kind: 'peers' })
    if (others.share('committed') >= classCompleteShare) return go(`afterClass: ${name} is done`)
    // If so many peers have failed that the class cannot finish its roll-out, report the failed peers instead of the peers that are merely late.
    if (1 - others.share('failed') < classCompleteShare) {
      const waitsFor = others.some('failed')
      const peerList = formatPeerList(waitsFor, others.count('failed'))
      return wait(`afterClass: the roll-out is paused, because the version failed at ${peerList}`, {
        kind: 'failures',
        waitsFor
      })
    }
    const left = (['upgrading', 'ready', 'behind'] as const).flatMap(standing => others.some(standing))
    const count = others.admitted() - others.count('committed')
    return waitForPeers(`afterClass: waits for class ${name}: ${formatPeerList(left, count)}`, left)
  }
}

/** Formats a list of peers as a few names and the number of remaining peers. */
function formatPeerList(peers: readonly string[], count: number): string {
  if (peers.length === 0) return formatCount(count, 'peer')
  const named = peers.slice(0, 3)
  const more = count - named.length
  return more > 0 ? `${formatShortPeerIds(named)} and ${more} more` : formatShortPeerIds(named)
}
