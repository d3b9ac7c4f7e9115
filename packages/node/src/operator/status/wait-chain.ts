import { isAdmitted, type Now, type PeerState } from '@instar/core'
import { omitUndefined } from '@instar/formats'
import type { GateExplanation } from '../schema/why.js'
import { isAnnouncedWaitOutdated } from './format-status.js'

/** The maximum length of a reported chain of waiting peers. */
const chainLengthMax = 5
/** The largest timestamp that a `Date` can hold. Peers can announce larger values. */
const dateMsMax = 8.64e15

/**
 * Uses announcements to build the chain of peers that are holding up an upgrade. This peer waits for a second peer, which may wait for a
 * third, and so on (R18).
 *
 * @param first the peer that this peer is waiting for, if any
 */
export function buildWaitChain(
  state: Readonly<PeerState>,
  version: number,
  first: string | undefined,
  now: Now
): Pick<GateExplanation, 'chain'> {
  const chain: NonNullable<GateExplanation['chain']> = []
  const seen = new Set([state.config.peer])
  let peer = first
  while (peer !== undefined && !seen.has(peer) && chain.length < chainLengthMax) {
    seen.add(peer)
    const entry = state.roster.get(peer)
    const there = entry?.announcement.versions.find(each => each.version === version)
    if (entry === undefined || there?.reason === undefined || !isAdmitted(state, entry, now)) break
    if (isAnnouncedWaitOutdated(state, there)) break
    const { phase, reason, wait } = there
    chain.push({ peer, phase, reason, ...omitUndefined({ kind: wait?.kind }), ...toWaitEndTimeField(wait) })
    peer = wait?.for?.[0]
  }
  return chain.length === 0 ? {} : { chain }
}

/** Formats the end time of a wait for the status. Returns an empty object if the time is missing or out of range. */
export function toWaitEndTimeField({ untilMs }: { readonly untilMs?: number | undefined } = {}): {
  readonly until?: string
} {
  return untilMs === undefined || untilMs > dateMsMax ? {} : { until: new Date(untilMs).toISOString() }
}
