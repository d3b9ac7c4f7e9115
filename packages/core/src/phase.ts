/** All phases of one version at one peer. */
export const phases = [
  'known',
  'fetching',
  'rehearsing',
  'introducing',
  'probation',
  'introduced',
  'waiting',
  'preparing',
  'draining',
  'transforming',
  'activating',
  'trial',
  'committed',
  'retired',
  'introduceFailed',
  'withdrawn',
  'rollingBack',
  'rolledBack',
  'failed',
  'halted',
  'forked',
  'superseded',
  'diverged'
] as const

/**
 * The phase of one version at one peer. `diverged` means that the peer committed the version, but the root key holders later rejected its
 * descriptor (§6).
 */
export type Phase = (typeof phases)[number]

/** How a version had failed at a peer before a repair superseded it. */
export interface PastFailure {
  readonly phase: Phase
  readonly isExcused?: true
  /** The id of the newest signed resume order that the peer had applied before the failure. */
  readonly afterResume?: string
}

const rank: Readonly<Record<string, number>> = Object.fromEntries(phases.map((phase, i) => [phase, i]))

/** Whether the peer is switching versions and therefore cannot answer calls. Other peers must not treat it as failed (R18). */
export function isSwitching(phase: Phase): boolean {
  return (
    phase === 'preparing' ||
    phase === 'draining' ||
    phase === 'transforming' ||
    phase === 'activating' ||
    phase === 'rollingBack'
  )
}

/** Whether a peer in this phase is switching versions or on trial. Such a peer counts towards the limit on simultaneous upgrades (§3). */
export function occupiesLimit(phase: Phase): boolean {
  return isSwitching(phase) || phase === 'trial'
}

/** Whether a future simulation object serves the version in this phase. */
export function isIntroduced(phase: Phase): boolean {
  return phase === 'introduced' || phase === 'waiting' || phase === 'probation' || isSwitching(phase)
}

/** Whether the host is loading or serving the version in this phase, and the upgrade to it has not begun. */
export function isInHost(phase: Phase): boolean {
  return phase === 'introducing' || (isIntroduced(phase) && !isSwitching(phase))
}

/** Whether the version is halted, forked or superseded (§4, R20). After a halt or fork has ended, the upgrade continues. */
export function isStopped(phase: Phase): boolean {
  return phase === 'halted' || phase === 'forked' || phase === 'superseded'
}

/** Whether the version failed at this peer (§1, health gate). */
export function isFailurePhase(phase: Phase): boolean {
  return phase === 'introduceFailed' || phase === 'failed' || phase === 'rolledBack'
}

/** Sorts phases in the order of a successful upgrade. All other phases come last. */
export function comparePhases(a: Phase, b: Phase): number {
  return (rank[a] ?? 0) - (rank[b] ?? 0)
}
