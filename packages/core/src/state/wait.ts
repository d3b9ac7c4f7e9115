// The record that says why a version does not advance (R18). Each rule computes it from the state, so it is never stored.

import { embedReasonInSentence, type ReasonOrText, type Sequence, type WaitKind } from '@instar/formats'

/** An upgrade can begin only while all four gates are open (§1). */
export const gateNames = ['trust', 'health', 'limit', 'schedule'] as const
/** The name of a gate. */
export type GateName = (typeof gateNames)[number]

/** The waits that need a person. `advice.ts` has their remedies. Peers announce these codes in the field `needs`, so never rename one. */
export type ProblemWaitCode =
  | ('trust' | 'failures' | 'documents' | 'contact' | 'lapsed' | 'group')
  | ('machine' | 'steps' | 'config' | 'download' | 'lostCode' | 'rehearsal' | 'attempt' | 'database' | 'outage')
  | ('schedule' | 'pause' | 'settled' | 'window' | 'verdict')

/** The waits for a decision of the authors or the operator. The status reports a halt, a failure or an inconclusive result separately. */
type DecisionWaitCode = 'stopped' | 'hold' | 'approval' | 'closedWindow' | 'lastMember' | 'failed' | 'inconclusive'

/** The waits that end by themselves. */
type PassingWaitCode =
  | ('earlier' | 'multiVersion' | 'announcements' | 'readiness' | 'strategy' | 'slot' | 'retirement')
  | ('fetching' | 'testing' | 'retry' | 'building' | 'probation' | 'busy' | 'host' | 'trial')
  | BriefWaitCode

/** The waits that usually last a moment. The peer repeats some of them every few seconds while another rule holds the version back. */
const briefWaitCodes = ['evaluating', 'measuring', 'asking', 'switching'] as const
type BriefWaitCode = (typeof briefWaitCodes)[number]

/** Why a version does not advance at this peer. */
export interface Wait {
  readonly code: ProblemWaitCode | DecisionWaitCode | PassingWaitCode
  /** The explanation, as a clause that a message can embed. */
  readonly reason: ReasonOrText
  /** The details for the problem that reports this wait; see `Problem`. Absent if another message of the status shows them. */
  readonly cause?: ReasonOrText | undefined
  /** Set if `code` names a problem, but the peer's own retries may still solve it. */
  readonly endsByItself?: boolean
  /** The peers that this peer waits for. The list can be huge, so it is not copied. Read it before the next call of `step` changes it. */
  readonly peers?: Sequence<string>
  /** The wall clock time at which the wait ends. Present only if the wait depends on time alone. */
  readonly untilMs?: number | undefined
  /** The closed gate, if one causes the wait. */
  readonly gate?: GateName
  /** The category that the peer announces. Set only for a gate that blocks the version's switch, and for the wave that loads its code. */
  readonly kind?: WaitKind | undefined
}

/** Whether a wait usually ends within a moment. */
export function isBriefWait({ code }: Wait): boolean {
  return briefWaitCodes.some(each => each === code)
}

/** Creates the wait of a closed gate. */
export function createGateWait(gate: GateName, wait: Wait): Wait {
  return { gate, kind: wait.peers?.length ? 'peers' : 'condition', ...wait }
}

/**
 * Converts the wait of a gate that blocks another step than the version's own switch, such as its commit. Other peers would mistake an
 * announced `kind` for a wait before the switch, so the result has none.
 * @param prefix the beginning of the new reason
 */
export function toWaitOfOtherStep(wait: Wait | undefined, prefix = ''): Wait | undefined {
  return wait && { ...wait, kind: undefined, reason: embedReasonInSentence(wait.reason, clause => prefix + clause) }
}

/** Returns the reason of a version that only waits for its turn after another one. A report can replace it with the state of that version. */
export function describeWaitForVersion(version: number): string {
  return `it waits for version ${version}`
}
