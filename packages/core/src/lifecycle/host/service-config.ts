import type { Phase } from '../phase.js'
import { setPhase, type Turn } from '../turn.js'
import { resetCrashCounts } from './supervise.js'

/** Requests a new host with the operator's new configuration, and cancels any retry delays that the old configuration may have caused. */
export function configChanged(turn: Turn): void {
  const { host, versions } = turn.state
  host.configChanges = (host.configChanges ?? 0) + 1
  resetCrashCounts(turn)
  for (const progress of versions.values()) {
    progress.neededConfig = undefined
    progress.retryMonoMs = 0
    if (progress.phase !== 'rehearsing') continue
    // A rehearsal that uses the old configuration proves nothing about the new configuration.
    if (progress.effect !== undefined) turn.effects.push({ effect: 'cancelRehearsal', id: progress.effect })
    progress.effect = undefined
    progress.isRehearsed = false
  }
}

const inHost: ReadonlySet<Phase> = new Set<Phase>(['introducing', 'probation', 'introduced', 'waiting'])

/**
 * Handles a host process that failed to start because its configuration is invalid. A new version may be at fault, and it must not keep the
 * running version from starting (P2). So the peer removes from the host all new versions that it does not serve yet, and rehearses them
 * again.
 */
export function rehearsePendingAgain(turn: Turn): void {
  const { host, versions, running } = turn.state
  const served = host.status === 'up' ? (host.goal?.high ?? running) : running
  for (const { version, phase } of versions.values())
    if (version > served && inHost.has(phase)) setPhase(turn, version, 'known')
}
