import type { Phase, RemotePeerAttributes } from '@instar/formats'

/**
 * A peer's progress with a version:
 * - `behind`: does not serve the version yet
 * - `ready`: is waiting to upgrade
 * - `upgrading`: is upgrading or on trial
 * - `committed`: has finished the upgrade
 * - `failed`: reports that the version failed, or has committed it and keeps crashing
 */
export type UpgradeStanding = 'behind' | 'ready' | 'upgrading' | 'committed' | 'failed'

const statusByPhase: Readonly<Record<Phase, UpgradeStanding>> = {
  known: 'behind',
  fetching: 'behind',
  rehearsing: 'behind',
  introducing: 'behind',
  probation: 'behind',
  introduced: 'ready',
  waiting: 'ready',
  preparing: 'upgrading',
  draining: 'upgrading',
  transforming: 'upgrading',
  activating: 'upgrading',
  trial: 'upgrading',
  committed: 'committed',
  retired: 'committed',
  introduceFailed: 'failed',
  rollingBack: 'upgrading',
  rolledBack: 'failed',
  failed: 'failed',
  halted: 'behind',
  forked: 'behind',
  superseded: 'behind',
  diverged: 'behind'
}

/** Returns a peer's progress with the version being scheduled. */
export function standingOf({ phase, hasFailed }: Pick<RemotePeerAttributes, 'phase' | 'hasFailed'>): UpgradeStanding {
  if (phase === 'committed' && hasFailed === true) return 'failed'
  return phase === undefined ? 'behind' : statusByPhase[phase]
}
