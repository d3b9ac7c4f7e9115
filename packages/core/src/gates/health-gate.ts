import { reportsFailure, type Announcement } from '../announcement/announcement.js'
import { isFailurePhase, type Phase } from '../lifecycle/phase.js'
import type { Now } from '../lifecycle/input.js'
import { newestKnown, type PeerState, type VersionProgress } from '../lifecycle/state.js'
import { effectiveBack } from '../lifecycle/upgrade/round-trip.js'
import type { CountedPeer } from '../roster/counted-peer.js'
import { announcedProgress, phaseAt } from '../roster/entry.js'
import { countPeers, stoppingClasses } from '../roster/count.js'
import { byId, type RosterQuery } from '../roster/tally.js'
import { trialPolicy } from '../lifecycle/trial/trial-policy.js'
import { supersederOf, upgradeAt, type VersionLog } from '../version-log/version-log.js'
import { failedClass } from './failed-class.js'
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
 * The health gate blocks a version that has failed at this peer (§1). It also blocks the version if enough other peers of one class report
 * a failure, and the version changes that class. All of these conditions must hold:
 *
 * - At least two peers have failed.
 * - At least `abortPercent` of the peers that tried the version have failed.
 * - The failed peers are a large enough share of their class (see `stoppingClasses`).
 *
 * A peer marks its failure as *local* if unknown callers may have caused it (decision 103). Other peers' local failures close the gate in
 * only three cases:
 *
 * - Before the upgrade of a changed class, if another class has failed to load the version and none of its trusted peers serves it.
 * - Before the upgrade, if a rollback would lose writes at this peer. The operator then decides whether to take that risk.
 * - Before the commit, until this peer's own callers have used the version. Otherwise an idle peer would commit a bad version. The
 *   peer waits only if it has new code that it can roll back.
 *
 * Before the upgrade, the gate also counts peers that have left the version for an unknown later one, because it may have been halted.
 *
 * A failed trial counts the same, whether the peer has rolled back or holds the version on trial.
 *
 * Failures before a `resume` are ignored. Each version has its own gate, so a failed version does not block the version that fixes it.
 */
export function healthGate(state: PeerState, version: number, now: Now): GateState {
  const own = state.versions.get(version)
  if (own !== undefined && isFailurePhase(own.phase)) {
    const cause = own.cause ?? 'no cause is known'
    return closed(
      'health',
      '§1',
      `version ${version} failed here (${own.phase}): ${cause}; \`instar upgrade resume ${version}\` tries it again`,
      [state.config.peer],
      { kind: 'failures' }
    )
  }
  const blamed = tooManyFailures(state, version, now, 'nothing')
  if (blamed !== undefined) {
    const reason = `${blamed.reason}: waiting for a version with a fix, or until \`instar revoke\` excludes false reporters`
    return closed('health', '§1', reason, blamed.peers, { kind: 'failures' })
  }
  const isPending = version > state.running && own?.goNow !== true
  const ahead = isPending && !state.resumedHere.has(version) ? tooManyFailures(state, version, now, 'ahead') : undefined
  if (ahead !== undefined) {
    const reason = `${ahead.peers.length} peers have given up version ${version}, or have moved to a version that this peer does not know (${namePeers(ahead.peers)}): waiting for newer trust documents`
    return closed('health', '§1', reason, ahead.peers, { kind: 'condition' })
  }
  // Block only the upgrade, and not the loading. Otherwise two classes with failures would wait for each other.
  const isReady = isPending && (own?.phase === 'introduced' || own?.phase === 'waiting') && isChanged(state, version)
  const unable = isReady ? failedClass(state, version, now) : undefined
  if (unable !== undefined) {
    const reason = `${unable.length} peers of another class (${namePeers(unable)}) cannot load version ${version}, and no trusted peer of that class has loaded it: resume the failed version there, or run \`instar upgrade resume ${version}\` here to go on without them`
    return closed('health', '§1', reason, unable, { kind: 'condition' })
  }
  const remedy = own === undefined ? undefined : remedyForLocalFailures(state, own)
  const suspected = remedy === undefined ? undefined : tooManyFailures(state, version, now, 'local')
  if (suspected === undefined) return open
  const reason = `${suspected.reason}, possibly because of unknown callers: ${remedy}`
  return closed('health', '§1', reason, suspected.peers, { kind: 'condition' })
}

function isChanged({ log, lineage }: PeerState, version: number): boolean {
  return lineage !== undefined && upgradeAt(log, lineage, version) !== undefined
}

/** Looks for a class with enough failed peers to close the health gate, and returns those peers. */
function tooManyFailures(state: PeerState, version: number, now: Now, also: Counted['also']) {
  const resumed = state.resumedHere.get(version)
  const order = resumed?.isByOperator === false ? resumed.order : undefined
  const newest = newestKnown(state)
  const counted = { version, also, newest, order, resumedMonoMs: resumed?.monoMs ?? -Infinity, log: state.log }
  const { abortPercent } = trialPolicy(state, version)
  for (const [key, peers] of stoppingClasses(state, now, whoFailed(counted))) {
    if (peers.length < abortCountMin) continue
    const tried = countPeers(state, now, whoTried(counted)).get(key)?.length ?? 0
    if (peers.length < (abortPercent / 100) * tried) continue
    const reason = `version ${version} failed at ${peers.length} of ${tried} peers that tried it (${namePeers(peers)})`
    return { peers, reason }
  }
  return undefined
}

/**
 * Tells the operator how to continue if this peer is blocked by failures that callers may have caused at other peers. Returns undefined if
 * such failures do not block this peer.
 */
function remedyForLocalFailures(state: PeerState, own: VersionProgress): string | undefined {
  const { version, trial } = own
  if (version > state.running && rollbackLosesWrites(state, own))
    return `a failed trial here would lose its writes, so decide whether to try it with \`instar upgrade resume ${version}\``
  const { minCalls } = trialPolicy(state, version)
  if (trial === undefined || trial.approved || trial.answered >= minCalls) return undefined
  const upgrade = state.lineage === undefined ? undefined : upgradeAt(state.log, state.lineage, version)
  if (upgrade === undefined || upgrade.back === 'none') return undefined
  return `the commit needs ${minCalls} successful calls here, or \`instar upgrade approve ${version}\``
}

function rollbackLosesWrites(state: PeerState, { version, rehearsal }: VersionProgress): boolean {
  const upgrade = state.lineage === undefined ? undefined : upgradeAt(state.log, state.lineage, version)
  if (upgrade === undefined) return false
  // Before the rehearsal, assume that the declared rollback mode works. A closed gate would keep the rehearsal from testing it.
  return (rehearsal.passed === undefined ? upgrade.back : effectiveBack(state, version, upgrade)) === 'copy'
}

/** The parameters that determine which failures of other peers the health gate takes into account. */
interface Counted {
  readonly version: number
  readonly log: VersionLog
  readonly resumedMonoMs: number
  /** The id of the signed order, if the last resume here was one. */
  readonly order: string | undefined
  /** What else counts as a failure: failed trials that unknown callers may have caused, or peers that are ahead of this peer. */
  readonly also: 'nothing' | 'local' | 'ahead'
  /** The newest version that this peer knows. */
  readonly newest: number
}

function whoFailed(counted: Counted): RosterQuery<string> {
  const { version, resumedMonoMs, order, also, newest } = counted
  return {
    name: `failed, also ${also}`,
    version,
    parameter: `${resumedMonoMs} ${order} ${newest}`,
    keyOf: peer => (hasFailed(peer, counted) ? peer.objectsIn : undefined),
    listing: byId
  }
}

/**
 * Selects the peers that tried the version. Failures are accepted from any admitted peer, but successes only from trusted peers, because
 * fake successes would lower the failure rate.
 */
function whoTried(counted: Counted): RosterQuery<string> {
  const { version, resumedMonoMs, order, also, newest } = counted
  return {
    name: `tried, also ${also}`,
    version,
    parameter: `${resumedMonoMs} ${order} ${newest}`,
    keyOf: peer =>
      (peer.isVouched && hasTried(peer, counted)) || hasFailed(peer, counted) ? peer.objectsIn : undefined,
    listing: byId
  }
}

function hasTried({ announcement, committed }: CountedPeer, { version, log }: Counted): boolean {
  // A peer that has committed the repair of a version may have skipped that version.
  if (committed >= (supersederOf(log, version) ?? Infinity)) return false
  const phase = phaseAt(announcement, version, committed)
  return phase !== undefined && !untried.has(phase)
}

function hasFailed(
  { entry, objectsAs }: CountedPeer,
  { version, log, resumedMonoMs, order, also, newest }: Counted
): boolean {
  const progress = announcedProgress(entry.announcement, version)
  const { phase, isLocal, afterResume } = progress ?? {}
  const isAhead = also === 'ahead' && hasMovedOn(entry.announcement, phase, newest)
  const countsIfLocal = also === 'local' && (phase === 'rolledBack' || phase === 'trial')
  const isFailed = progress !== undefined && reportsFailure(progress) && (isLocal !== true || countsIfLocal)
  if (!isAhead && !isFailed) return false
  // A version has no code that could fail at a class that it does not change.
  if (objectsAs === undefined || upgradeAt(log, objectsAs, version) === undefined) return false
  if (isAhead) return true
  // A peer that was offline learns of a resume late, possibly after the failures that have followed that resume.
  if (order !== undefined && afterResume === order) return true
  return (entry.troubleMonoMs.get(version) ?? Infinity) > resumedMonoMs
}

/** Whether a peer has left a version for a later one that this peer does not know. */
function hasMovedOn({ running, versions }: Announcement, phase: Phase | undefined, newest: number): boolean {
  // The root has rejected the version of a diverged peer, so no document will ever bring it.
  if (versions.some(each => each.phase === 'diverged')) return false
  return phase === 'superseded' || running.version > newest
}
