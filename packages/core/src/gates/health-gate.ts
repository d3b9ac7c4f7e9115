import { isTrouble, type Phase } from '../lifecycle/phase.js'
import type { Now } from '../lifecycle/input.js'
import type { PeerState } from '../lifecycle/state.js'
import { phaseAt, type RosterEntry } from '../roster/entry.js'
import { countPeers, stoppingClasses } from '../roster/count.js'
import { byId, type Question } from '../roster/tally.js'
import { trialPolicy } from '../lifecycle/trial/trial-policy.js'
import { closed, namePeers, open, type GateState } from './gate.js'

/** How many other peers must fail before the health gate closes. A single failure must never stop the whole network. */
const abortCountMin = 2

const untried: ReadonlySet<Phase> = new Set<Phase>([
  'known',
  'fetching',
  'rehearsing',
  'superseded',
  'halted',
  'forked',
  'diverged'
])

/**
 * The health gate closes if the version has failed at this peer (§1). It also closes if the failed peers of one class are:
 *
 * - at least two,
 * - at least `abortPercent` of the peers that tried the version, and
 * - a large enough share of their class (see `stoppingClasses`).
 *
 * A failure that its peer announces as local does not keep this peer from trying the version (decision 103). But trials that failed in this
 * way do count against the commit, until this peer's own callers have used the version. Otherwise an idle peer would commit a bad version.
 *
 * Failures before a `resume` are ignored. Each version has its own gate, so a failed version does not block the version that fixes it.
 */
export function healthGate(state: PeerState, version: number, now: Now): GateState {
  const own = state.versions.get(version)
  if (own !== undefined && isTrouble(own.phase)) {
    const cause = own.cause ?? 'no cause is known'
    return closed(
      'health',
      '§1',
      `version ${version} failed here (${own.phase}): ${cause}; \`instar upgrade resume ${version}\` tries it again`,
      [state.config.peer],
      { kind: 'failures' }
    )
  }
  const resumedMonoMs = state.resumedHere.get(version)?.monoMs ?? -Infinity
  const { minCalls, abortPercent } = trialPolicy(state, version)
  const isUntested = own?.trial !== undefined && !own.trial.approved && own.trial.answered < minCalls
  const counted = { version, resumedMonoMs, isUntested }
  for (const [key, peers] of stoppingClasses(state, now, whoFailed(counted))) {
    if (peers.length < abortCountMin) continue
    const tried = countPeers(state, now, whoTried(counted)).get(key)?.length ?? 0
    if (peers.length < (abortPercent / 100) * tried) continue
    const failures = `version ${version} failed at ${peers.length} of ${tried} peers that tried it (${namePeers(peers)})`
    const orCalls = isUntested
      ? `; if unknown callers caused the failures, ${minCalls} successful calls here or \`instar upgrade approve ${version}\` are enough`
      : ''
    const words = `${failures}: it waits for a version that repairs it, or until \`instar revoke\` excludes peers that are wrong${orCalls}`
    return closed('health', '§1', words, peers, { kind: 'failures' })
  }
  return open
}

/** Selects the failures that count. */
interface Counted {
  readonly version: number
  readonly resumedMonoMs: number
  /** Whether this peer has the version on trial, and has too few calls to judge it. */
  readonly isUntested: boolean
}

function whoFailed(counted: Counted): Question<string> {
  const { version, resumedMonoMs, isUntested } = counted
  return {
    name: 'failed',
    version,
    parameter: `${resumedMonoMs} ${isUntested}`,
    keyOf: ({ entry, objectsIn }) => (hasFailed(entry, counted) ? objectsIn : undefined),
    listing: byId
  }
}

/**
 * Selects the peers that tried the version. Any admitted peer's failure counts, but only a trusted peer's success does. Otherwise fake
 * successes could dilute the failure rate.
 */
function whoTried(counted: Counted): Question<string> {
  const { version, resumedMonoMs, isUntested } = counted
  return {
    name: 'tried',
    version,
    parameter: `${resumedMonoMs} ${isUntested}`,
    keyOf: ({ entry, isVouched, objectsIn }) =>
      (isVouched && hasTried(entry, version)) || hasFailed(entry, counted) ? objectsIn : undefined,
    listing: byId
  }
}

function hasTried({ announcement }: RosterEntry, version: number): boolean {
  const phase = phaseAt(announcement, version)
  return phase !== undefined && !untried.has(phase)
}

function hasFailed(
  { announcement, troubleMonoMs }: RosterEntry,
  { version, resumedMonoMs, isUntested }: Counted
): boolean {
  const { phase, isLocal } = announcement.versions.find(each => each.version === version) ?? {}
  if (isLocal === true && !(isUntested && phase === 'wentBack')) return false
  return phase !== undefined && isTrouble(phase) && (troubleMonoMs.get(version) ?? Infinity) > resumedMonoMs
}
