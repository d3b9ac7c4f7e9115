import {
  hasJoined,
  isAdmitted,
  needsSyncWithTicketPeer,
  type Now,
  type PeerState,
  type RetirementStatus,
  type RosterEntry,
  silenceDurationMs,
  type WaitForPeer
} from '@instar/core'
import { formatShortPeerIds, shortenPeerId } from '@instar/formats'
import type { PeerConnectivity } from '@instar/network'
import { formatDialFailures } from '@instar/rpc'
import { toProblemRecords, type ProblemRecord } from '../schema/problem.js'
import { countCohortPeers, splitIntoCohorts, type PeerCohort } from './cohorts.js'

// The status reports a silent peer if this peer is waiting for it. Other silent peers are reported only if there are many, because some
// machines are always down in a large network.

/** Silent or blocked peers that delay no upgrade are reported only if they make up at least this fraction of the admitted peers. */
export const peerFractionWarningThreshold = 0.01

/** Whether a peer has been silent for longer than a quick restart takes. Only then is its silence a problem. */
export function isPeerLost({ config }: Readonly<PeerState>, entry: RosterEntry, now: Now): boolean {
  return silenceDurationMs(entry, now.monoMs) >= Math.max(1, config.timing.lostAfterMs)
}

/** Describes problems that silent peers cause, one sentence for each. */
export function listSilentPeerProblems(
  state: Readonly<PeerState>,
  now: Now,
  contacts: PeerConnectivity,
  { waits, needs }: { readonly waits: readonly WaitForPeer[]; readonly needs: readonly RetirementStatus[] },
  { isOwnOnly = false } = {},
  cohorts: readonly PeerCohort[] = splitIntoCohorts(state, now)
): ProblemRecord[] {
  const { failures } = contacts
  if (!hasJoined(state))
    return failures === undefined || !(contacts.aloneSinceMs !== undefined || needsSyncWithTicketPeer(state))
      ? []
      : toProblemRecords({
          alone: `This peer cannot connect to ${formatDialFailures(failures)}. It keeps trying. ${checkAdvice}`
        })
  const members = cohorts.filter(each => each.isAdmitted)
  const admittedCount = countCohortPeers(members)
  const silent: SilentSinceByPeer = new Map()
  for (const entry of members.every(each => each.isLive) ? [] : state.roster.values())
    if (isPeerLost(state, entry, now) && isAdmitted(state, entry, now))
      silent.set(entry.announcement.peer, now.wallMs - silenceDurationMs(entry, now.monoMs))
  // If few peers are reachable, the fault is probably local. Do not suggest declaring the others gone.
  if (contacts.aloneSinceMs !== undefined)
    return toProblemRecords({ alone: describeIsolation(state, admittedCount, now, contacts) })
  if (isOwnOnly || silent.size === 0) return []
  const unreached = [...silent.keys()]
  if (unreached.length > (admittedCount + 1) / 2)
    return toProblemRecords({
      cutOff: `This peer cannot reach most members: ${describeSilentPeers(unreached, silent)} ${checkAdvice}`
    })
  const awaited = [...findBlockedUpgradeProblem(state, waits, silent), ...findBlockedRetirementProblem(needs, silent)]
  return [...awaited, ...findManySilentProblem(admittedCount, silent, awaited)].map(({ peers, ...rest }) => ({
    ...rest,
    subject: formatShortPeerIds(peers)
  }))
}

const checkAdvice = "Check this machine's connection, and whether those peers run."

/** Maps the id of each silent admitted peer to the start of its silence, by the wall clock. */
type SilentSinceByPeer = Map<string, number>

interface SilentPeerProblem extends ProblemRecord {
  readonly peers: readonly string[]
}

function describeIsolation(
  { config }: Readonly<PeerState>,
  admittedCount: number,
  now: Now,
  { aloneSinceMs, failures }: PeerConnectivity
): string[] {
  const knowsOthers = admittedCount > 0 || config.namedPeers.size > 0
  if (aloneSinceMs === undefined || !knowsOthers) return []
  if (now.wallMs - aloneSinceMs < config.timing.lostAfterMs) return []
  const tried = failures === undefined ? '' : `: ${formatDialFailures(failures)}`
  return [
    `This peer reaches no other peer since ${formatMinuteRoundedDown(aloneSinceMs)}${tried}. It keeps trying. ${checkAdvice}`
  ]
}

function findBlockedUpgradeProblem(
  { versions, announced }: Readonly<PeerState>,
  waits: readonly WaitForPeer[],
  silent: SilentSinceByPeer
): SilentPeerProblem[] {
  const held = waits.filter(({ peer }) => silent.has(peer))
  const [first] = held
  if (first === undefined) return []
  const { version } = first
  const peers = held.map(({ peer }) => peer)
  const isRehearsed = versions.get(version)?.phase !== 'rehearsing'
  const isBlocked = announced?.versions.some(each => each.version === version && each.isBlocked)
  const here = isRehearsed && !isBlocked ? `, \`instar peer approve ${version} --now\` at this peer alone` : ''
  const untilMs = Math.max(...held.map(each => each.untilMs))
  const text = `Version ${version} waits here for ${describeSilentPeers(peers, silent)} The wait ends at ${formatMinuteRoundedUp(untilMs)} at the latest. ${formatExcludePeersCommand('gone', peers)} ends it now at every peer${here}.`
  return [{ code: 'waitsForSilent', version, peers, text }]
}

function findBlockedRetirementProblem(
  needs: readonly RetirementStatus[],
  silent: SilentSinceByPeer
): SilentPeerProblem[] {
  const held = needs.filter(({ reason, peers }) => reason !== undefined && peers.some(({ peer }) => silent.has(peer)))
  const [first, last] = [held[0], held.at(-1)]
  if (first === undefined || last === undefined) return []
  // Check only the newest of the old versions that cannot be retired. A peer that needs an older version is also listed for the newest one.
  const behind = last.peers.filter(({ peer }) => silent.has(peer))
  const peers = behind.map(({ peer }) => peer)
  const untilMs = Math.min(last.notAfterMs ?? Infinity, Math.max(...behind.map(each => each.countsUntilMs)))
  const versions =
    held.length === 1 ? `Version ${first.version} is` : `Versions ${first.version} to ${last.version} are`
  const end =
    untilMs === Infinity
      ? 'That lasts until every member has upgraded'
      : `That ends at ${formatMinuteRoundedUp(untilMs)} at the latest`
  const text = `${versions} still served here for ${describeSilentPeers(peers, silent)} ${end}. ${formatExcludePeersCommand('gone', peers)} ends it now.`
  return [{ code: 'servesSilent', peers, text }]
}

function findManySilentProblem(
  admittedCount: number,
  silent: SilentSinceByPeer,
  awaited: readonly SilentPeerProblem[]
): SilentPeerProblem[] {
  if (silent.size < Math.max(1, peerFractionWarningThreshold * admittedCount)) return []
  const named = new Set(awaited.flatMap(each => each.peers))
  const peers = [...silent.keys()].filter(peer => !named.has(peer))
  if (peers.length === 0) return []
  const theyDo = peers.length === 1 ? 'it does' : 'they do'
  const text = `This peer cannot reach ${describeSilentPeers(peers, silent)} If ${theyDo} not come back, ${formatExcludePeersCommand('gone', peers)} stops the other peers from waiting.`
  return [{ code: 'silent', peers, text }]
}

function describeSilentPeers(peers: readonly string[], silent: SilentSinceByPeer): string {
  const sinceMs = Math.min(...peers.map(peer => silent.get(peer) ?? Infinity))
  return peers.length === 1
    ? `${formatShortPeerIds(peers)}. It has been silent since ${formatMinuteRoundedDown(sinceMs)}.`
    : `${peers.length} peers (${formatShortPeerIds(peers)}). They are silent, the first since ${formatMinuteRoundedDown(sinceMs)}.`
}

/** The maximum number of peers listed in a suggested command, to keep the message readable. */
const commandPeersMax = 20

/** Formats an `instar member gone` or `instar member revoke` command line for the given peers, to suggest to the operator. */
export function formatExcludePeersCommand(command: 'gone' | 'revoke', peers: readonly string[]): string {
  const names = peers.slice(0, commandPeersMax).map(peer => shortenPeerId(peer))
  return `\`instar member ${command} ${names.join(' ')} --keys <dir>\``
}

/**
 * Formats a command line that revokes the peers where a version failed. It lists `peers` if there are few, and otherwise uses `--failed`.
 */
export function formatRevokeFailedPeersCommand(version: number, peers?: readonly string[]): string {
  return peers !== undefined && peers.length <= commandPeersMax
    ? formatExcludePeersCommand('revoke', peers)
    : `\`instar member revoke --failed ${version} --keys <dir>\``
}

/** Formats a time, rounded down to the minute. Seconds would make the problem text change often, and each change triggers a new report. */
function formatMinuteRoundedDown(wallMs: number): string {
  return formatMinute(Math.floor(wallMs / minuteMs))
}

/** Formats a time, rounded up to the minute. */
export function formatMinuteRoundedUp(wallMs: number): string {
  return formatMinute(Math.ceil(wallMs / minuteMs))
}

const minuteMs = 60_000

function formatMinute(minutes: number): string {
  return new Date(minutes * minuteMs).toISOString().replace(':00.000Z', 'Z')
}
