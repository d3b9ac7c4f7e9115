import type { LocalPeer } from '@instar/cli/testing'

export const upgradePhases = [
  'rehearsing',
  'introducing',
  'probation',
  'waiting',
  'preparing',
  'draining',
  'transforming',
  'activating',
  'trial',
  'committed'
] as const

/**
 * Resolves when version 2 reaches this phase. Also resolves when version 2 is committed or has rolled back, because some upgrades skip
 * phases. Rejects if the peer ends first.
 */
export async function waitForPhase(peer: LocalPeer, moment: string): Promise<void> {
  for await (const event of peer.control.events()) {
    if (event.type !== 'phase' || event.version !== 2) continue
    if (event.phase === moment || event.phase === 'committed' || event.phase === 'rolledBack') return
  }
}
