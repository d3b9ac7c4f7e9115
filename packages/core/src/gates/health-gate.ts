import { isFailurePhase, type Phase, phaseWords } from '../phase.js'
import { hasFailedWidely } from '../health/judge.js'
import type { Now } from '../now.js'
import { newestKnown, type PeerState } from '../state/state.js'
import type { CountedPeer } from '../roster/counted-peer.js'
import { phaseAt } from '../roster/entry.js'
import { whoFailed } from './failures.js'
import { countInRollOut, stoppingClasses } from './count.js'
import { byId, type RosterQuery } from '../roster/tally.js'
import { trialPolicy } from '../state/policy.js'
import { supersederOf, updateAt, upgradeAt, type VersionLog } from '../version-log/version-log.js'
import { closed, namePeers, open, type GateState } from '../state/gate.js'
import { inSentence } from '../reason.js'
import { channelOf } from '../version-log/channels.js'
import { isWaived } from '../state/approval.js'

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
 * Before the upgrade, the gate also counts peers that have left the version for an unknown later one, because it may have been halted.
 *
 * Failures before a `resume` are ignored. Each version has its own gate, so a failed version does not block the version that fixes it.
 */
export function healthGate(state: PeerState, version: number, now: Now, own = state.versions.get(version)): GateState {
  // A failed update must not keep a peer from passing its version.
  if (updateAt(state.log, version) !== undefined && !own?.isUpdate) return open
  if (own !== undefined && isFailurePhase(own.phase)) {
    const cause = own.cause ?? 'no cause is known'
    return closed(
      'health',
      '§1',
      inSentence(
        cause,
        clause =>
          `version ${version} failed here (${phaseWords(own.phase)}): ${clause}; \`instar resume --local ${version}\` tries it again`
      ),
      [state.config.peer],
      { kind: 'failures' }
    )
  }
  if (isWaived(own, 'pause')) return open
  const failed = tooMany(state, now, whoFailed(state, version))
  if (failed !== undefined) {
    const { peers, tried } = failed
    const reason = `version ${version} failed at ${peers.length} of ${tried} peers that tried it (${namePeers(peers)}): waiting for a repair or \`instar resume ${version}\``
    return closed('health', '§1', reason, peers, { kind: 'failures' })
  }
  if (own?.isUpdate || version <= state.running || isWaived(own, 'wait') || state.resumedHere.has(version)) return open
  const left = tooMany(state, now, whoLeft(state, version))
  if (left === undefined) return open
  const reason = `${left.peers.length} peers have given up version ${version}, or have moved to a version that this peer does not know (${namePeers(left.peers)}): waiting for newer trust documents`
  return closed('health', '§1', reason, left.peers, { kind: 'condition' })
}

/** Looks for a class in which enough peers object to close the health gate, and returns those peers. */
function tooMany(state: PeerState, now: Now, objections: RosterQuery<string>) {
  const policy = trialPolicy(state, objections.version)
  for (const [key, peers] of stoppingClasses(state, now, objections)) {
    const tried = countInRollOut(state, now, whoTried(state.log, objections)).get(key)?.length ?? 0
    if (hasFailedWidely(peers.length, tried, policy)) return { peers, tried }
  }
  return undefined
}

/** Selects the peers that tried the version, or object to it. */
function whoTried(log: VersionLog, objections: RosterQuery<string>): RosterQuery<string> {
  const { name, version, keyOf } = objections
  return {
    ...objections,
    name: `tried or ${name}`,
    keyOf: peer => (hasTried(peer, log, version) ? peer.objectsIn : keyOf(peer))
  }
}

function hasTried({ announcement, committed }: CountedPeer, log: VersionLog, version: number): boolean {
  // A peer that has committed the repair of a version may have skipped that version.
  if (committed >= (supersederOf(log, version, channelOf(announcement)) ?? Infinity)) return false
  const phase = phaseAt(announcement, version, committed)
  return phase !== undefined && !untried.has(phase)
}

/** Selects the peers that have failed, or have left the version for a later one that this peer does not know. */
function whoLeft(state: PeerState, version: number): RosterQuery<string> {
  const { log } = state
  const newest = newestKnown(state)
  const failed = whoFailed(state, version)
  const hasMovedOn = ({ announcement, objectsAs }: CountedPeer): boolean => {
    if (objectsAs === undefined || upgradeAt(log, objectsAs, version) === undefined) return false
    // The root has rejected the version of a diverged peer, so no document will ever bring it.
    if (announcement.versions.some(each => each.phase === 'diverged')) return false
    return phaseAt(announcement, version) === 'superseded' || announcement.running.version > newest
  }
  return {
    name: 'left',
    version,
    parameter: newest,
    keyOf: peer => (hasMovedOn(peer) ? peer.objectsIn : failed.keyOf(peer)),
    listing: byId
  }
}
