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
  for (const [key, peers] of stoppingClasses(state, now, whoFailed(version, resumedMonoMs))) {
    if (peers.length < abortCountMin) continue
    const tried = countPeers(state, now, whoTried(version, resumedMonoMs)).get(key)?.length ?? 0
    if (peers.length < (trialPolicy(state, version).abortPercent / 100) * tried) continue
    const failures = `version ${version} failed at ${peers.length} of ${tried} peers that tried it (${namePeers(peers)})`
    const words = `${failures}: it waits for a version that repairs it, or until \`instar revoke\` excludes peers that are wrong`
    return closed('health', '§1', words, peers, { kind: 'failures' })
  }
  return open
}

function whoFailed(version: number, resumedMonoMs: number): Question<string> {
  return {
    name: 'failed',
    version,
    parameter: resumedMonoMs,
    keyOf: ({ entry, objectsIn }) => (hasFailed(entry, version, resumedMonoMs) ? objectsIn : undefined),
    listing: byId
  }
}

/**
 * Selects the peers that tried the version. Any admitted peer's failure counts, but only a trusted peer's success does. Otherwise fake
 * successes could dilute the failure rate.
 */
function whoTried(version: number, resumedMonoMs: number): Question<string> {
  return {
    name: 'tried',
    version,
    parameter: resumedMonoMs,
    keyOf: ({ entry, isVouched, objectsIn }) =>
      (isVouched && hasTried(entry, version)) || hasFailed(entry, version, resumedMonoMs) ? objectsIn : undefined,
    listing: byId
  }
}

function hasTried({ announcement }: RosterEntry, version: number): boolean {
  const phase = phaseAt(announcement, version)
  return phase !== undefined && !untried.has(phase)
}

function hasFailed({ announcement, troubleMonoMs }: RosterEntry, version: number, resumedMonoMs: number): boolean {
  const phase = phaseAt(announcement, version)
  return phase !== undefined && isTrouble(phase) && (troubleMonoMs.get(version) ?? Infinity) > resumedMonoMs
}
