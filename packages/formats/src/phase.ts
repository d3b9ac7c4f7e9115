/** All phases in which one version can be at one peer. */
export const versionPhases = [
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
export type Phase = (typeof versionPhases)[number]

/** The states of a version that users see. The first four are in the order of a successful upgrade. */
export const versionStates = ['waiting', 'upgrading', 'trial', 'committed', 'failed', 'stopped'] as const

/** The simplified state of a version, which users see instead of the detailed phase. */
export type VersionState = (typeof versionStates)[number]

const phaseLabels: Readonly<Record<Phase, readonly [state: VersionState, words: string]>> = {
  known: ['waiting', 'not downloaded yet'],
  fetching: ['waiting', 'being downloaded'],
  rehearsing: ['waiting', 'being tested'],
  introducing: ['waiting', 'being loaded'],
  probation: ['waiting', 'loaded and being watched'],
  introduced: ['waiting', 'ready'],
  waiting: ['waiting', 'ready'],
  preparing: ['upgrading', 'being installed'],
  draining: ['upgrading', 'being installed'],
  transforming: ['upgrading', 'being installed'],
  activating: ['upgrading', 'being installed'],
  trial: ['trial', 'on trial'],
  committed: ['committed', 'committed'],
  retired: ['committed', 'no longer served'],
  introduceFailed: ['failed', 'not loaded'],
  rollingBack: ['failed', 'being rolled back'],
  rolledBack: ['failed', 'rolled back'],
  failed: ['failed', 'not installed'],
  diverged: ['failed', 'rejected by the network'],
  halted: ['stopped', 'halted'],
  forked: ['stopped', 'forked'],
  superseded: ['stopped', 'superseded']
}

/** Returns the state that users see for a phase. */
export function toVersionState(phase: Phase): VersionState {
  return phaseLabels[phase][0]
}

/** Returns a user-facing description of a phase, which completes the sentence "The version is …". */
export function describePhase(phase: Phase): string {
  return phaseLabels[phase][1]
}

/** How a version had failed at a peer before a repair superseded it. */
export interface PastFailure {
  readonly phase: Phase
  readonly isExcused?: true
  /** The id of the last signed resume that the peer had applied to this version before the failure. */
  readonly afterResume?: string
}

const phaseRanks: Readonly<Record<string, number>> = Object.fromEntries(versionPhases.map((phase, i) => [phase, i]))

/** Whether the peer is switching versions and therefore cannot serve calls. Other peers must not treat it as failed (R18). */
export function isSwitchingPhase(phase: Phase): boolean {
  return (
    phase === 'preparing' ||
    phase === 'draining' ||
    phase === 'transforming' ||
    phase === 'activating' ||
    phase === 'rollingBack'
  )
}

/** Whether a peer in this phase is switching versions or on trial. Such a peer counts towards the limit on simultaneous upgrades (§3). */
export function isSwitchingOrOnTrial(phase: Phase): boolean {
  return isSwitchingPhase(phase) || phase === 'trial'
}

/** Whether a future simulation object serves the version in this phase. */
export function isIntroducedPhase(phase: Phase): boolean {
  return phase === 'introduced' || phase === 'waiting' || phase === 'probation' || isSwitchingPhase(phase)
}

/** Whether a peer in this phase is loading or serving the version, and has not yet begun to upgrade to it. */
export function isIntroducingOrAwaitingUpgrade(phase: Phase): boolean {
  return phase === 'introducing' || (isIntroducedPhase(phase) && !isSwitchingPhase(phase))
}

/** Whether the version is halted, forked or superseded (§4, R20). After a halt or fork has ended, the upgrade continues. */
export function isStoppedPhase(phase: Phase): boolean {
  return phase === 'halted' || phase === 'forked' || phase === 'superseded'
}

/** Whether the version failed at this peer (§1, health gate). */
export function isFailurePhase(phase: Phase): boolean {
  return phase === 'introduceFailed' || phase === 'failed' || phase === 'rolledBack'
}

/** Sorts phases in the order of a successful upgrade. All other phases come last. */
export function comparePhases(a: Phase, b: Phase): number {
  return (phaseRanks[a] ?? 0) - (phaseRanks[b] ?? 0)
}
