import { type Sequence, takeFirst } from '../roster/sorted-list.js'
import type { WaitKind } from './schedule-inputs.js'
import { shortenPeerId } from '../format.js'
import { publicTextOf, type ReasonOrText } from '../reason.js'

/** A gate is a check that can block an upgrade. An upgrade can begin only while all four gates are open (§1). */
export const gateNames = ['trust', 'health', 'limit', 'schedule'] as const
/** The name of a gate. */
export type GateName = (typeof gateNames)[number]

/** Whether a gate is open. A closed gate includes the blocking rule, a readable reason, and the peers being waited for (R18). */
export type GateState =
  | { readonly open: true }
  | {
      readonly open: false
      readonly gate: GateName
      readonly rule: string
      /** The public text of the reason, which quotes no output of the service. */
      readonly reason: string
      /** The reason in structured form, which includes its code and any quoted output of the service. */
      readonly why: ReasonOrText
      /**
       * The peers that this peer waits for. The list can be huge, so it is not copied. Read it before the next call of `step` changes it.
       */
      readonly waitsFor: Sequence<string>
      readonly cause: WaitCause
    }

/** The state of a gate that blocks an upgrade. */
export type ClosedGate = Extract<GateState, { open: false }>

/** The machine-readable reason for a wait. */
export interface WaitCause {
  readonly kind: WaitKind
  /** The wall clock time at which the wait ends. Present only if the wait depends on time alone. */
  readonly untilMs?: number
}

/** The state of a gate that does not block the upgrade. */
export const openGateState: GateState = Object.freeze({ open: true })

/** Creates the state of a gate that blocks the upgrade. `rule` cites the rule that closes the gate, such as `R21`. */
export function createClosedGate(
  gate: GateName,
  rule: string,
  why: ReasonOrText,
  waitsFor: Sequence<string> = [],
  cause: WaitCause = { kind: waitsFor.length > 0 ? 'peers' : 'condition' }
): GateState {
  return { open: false, gate, rule, reason: publicTextOf(why), why, waitsFor, cause }
}

/** Formats a list of peer ids for display: the last eight characters of the first three ids, then the number of remaining peers. */
export function formatShortPeerIds(peers: Sequence<string>): string {
  const shown = takeFirst(peers, 3).map(peer => shortenPeerId(peer))
  const more = peers.length - shown.length
  return more > 0 ? `${shown.join(', ')} and ${more} more` : shown.join(', ')
}
