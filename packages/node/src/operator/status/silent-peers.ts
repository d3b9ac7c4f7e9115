import {
  isAdmitted,
  silentForMs,
  namePeers,
  waitsForTicketPeer,
  shortPeer,
  hasJoined,
  type Need,
  type Now,
  type PeerState,
  type PeerWait,
  type RosterEntry
} from '@instar/core'
import type { Contacts } from '@instar/network'
import { failureWords } from '@instar/rpc'
import { toProblems, type ProblemRecord } from '../schema/problem.js'
import { countEntries, splitIntoCohorts, type Cohort } from './cohorts.js'

// The status reports a silent peer if this peer is waiting for it. Other silent peers are reported only if there are many, because some
// machines are always down in a large network.

/** Silent or blocked peers that delay no upgrade are reported only if they make up at least this fraction of the admitted peers. */
export const noticeableShare = 0.01

/** Whether a peer has been silent for longer than a quick restart takes. Only then is its silence a problem. */
export function isLost({ config }: Readonly<PeerState>, entry: RosterEntry, now: Now): boolean {
  return silentForMs(entry, now.monoMs) >= Math.max(1, config.timing.lostAfterMs)
}

/** Describes problems that silent peers cause, one sentence for each. */
export function silenceProblems(
  state: Readonly<PeerState>,
  now: Now,
  contacts: Contacts,
  { waits, needs }: { readonly waits: readonly PeerWait[]; readonly needs: readonly Need[] },
  { isOwnOnly = false } = {},
  cohorts: readonly Cohort[] = splitIntoCohorts(state, now)
): ProblemRecord[] {
  const { failures } = contacts
  if (!hasJoined(state))
    return failures === undefined || !(contacts.aloneSinceMs !== undefined || waitsForTicketPeer(state))
      ? []
      : toProblems({ alone: `This peer cannot connect to ${failureWords(failures)}. It keeps trying. ${checkAdvice}` })
  const members = cohorts.filter(each => each.isAdmitted)
  const admittedCount = countEntries(members)
  const silent: Silent = new Map()
  for (const entry of members.every(each => each.isLive) ? [] : state.roster.values())
    if (isLost(state, entry, now) && isAdmitted(state, entry, now))
      silent.set(entry.announcement.peer, now.wallMs - silentForMs(entry, now.monoMs))
  // If few peers are reachable, the fault is probably local. Do not suggest declaring the others gone.
  if (contacts.aloneSinceMs !== undefined)
    return toProblems({ alone: aloneProblem(state, admittedCount, now, contacts) })
  if (isOwnOnly || silent.size === 0) return []
  const unreached = [...silent.keys()]
  if (unreached.length > (admittedCount + 1) / 2)
    return toProblems({
      cutOff: `This peer cannot reach most members: ${silentWords(unreached, silent)} ${checkAdvice}`
    })
  const awaited = [...waitProblem(state, waits, silent), ...needProblem(needs, silent)]
  return [...awaited, ...countProblem(admittedCount, silent, awaited)].map(({ peers, ...rest }) => ({
    ...rest,
    subject: namePeers(peers)
  }))
}

const checkAdvice = "Check this machine's connection, and whether those peers run."

/** Maps the id of each silent admitted peer to the start of its silence, by the wall clock. */
type Silent = Map<string, number>

interface Awaited extends ProblemRecord {
  readonly peers: readonly string[]
}

function aloneProblem(
  { config }: Readonly<PeerState>,
  admittedCount: number,
  now: Now,
  { aloneSinceMs, failures }: Contacts
): string[] {
  const knowsOthers = admittedCount > 0 || config.namedPeers.size > 0
  if (aloneSinceMs === undefined || !knowsOthers) return []
  if (now.wallMs - aloneSinceMs < config.timing.lostAfterMs) return []
  const tried = failures === undefined ? '' : `: ${failureWords(failures)}`
  return [`This peer reaches no other peer since ${since(aloneSinceMs)}${tried}. It keeps trying. ${checkAdvice}`]
}

function waitProblem(
  { versions, announced }: Readonly<PeerState>,
  waits: readonly PeerWait[],
  silent: Silent
): Awaited[] {
  const held = waits.filter(({ peer }) => silent.has(peer))
  const [first] = held
  if (first === undefined) return []
  const { version } = first
  const peers = held.map(({ peer }) => peer)
  const isRehearsed = versions.get(version)?.phase !== 'rehearsing'
  const isBlocked = announced?.versions.some(each => each.version === version && each.isBlocked)
  const here = isRehearsed && !isBlocked ? `, \`instar peer approve ${version} --now\` at this peer alone` : ''
  const untilMs = Math.max(...held.map(each => each.untilMs))
  const text = `Version ${version} waits here for ${silentWords(peers, silent)} The wait ends at ${until(untilMs)} at the latest. ${admissionCommand('gone', peers)} ends it now at every peer${here}.`
  return [{ code: 'waitsForSilent', version, peers, text }]
}

function needProblem(needs: readonly Need[], silent: Silent): Awaited[] {
  const held = needs.filter(({ reason, peers }) => reason !== undefined && peers.some(({ peer }) => silent.has(peer)))
  const [first, last] = [held[0], held.at(-1)]
  if (first === undefined || last === undefined) return []
  // Check only the newest of these old versions. Its list of peers includes every peer that needs an older version.
  const behind = last.peers.filter(({ peer }) => silent.has(peer))
  const peers = behind.map(({ peer }) => peer)
  const untilMs = Math.min(last.notAfterMs ?? Infinity, Math.max(...behind.map(each => each.countsUntilMs)))
  const versions =
    held.length === 1 ? `Version ${first.version} is` : `Versions ${first.version} to ${last.version} are`
  const end =
    untilMs === Infinity ? 'That lasts until every member has upgraded' : `That ends at ${until(untilMs)} at the latest`
  const text = `${versions} still served here for ${silentWords(peers, silent)} ${end}. ${admissionCommand('gone', peers)} ends it now.`
  return [{ code: 'servesSilent', peers, text }]
}

function countProblem(admittedCount: number, silent: Silent, awaited: readonly Awaited[]): Awaited[] {
  if (silent.size < Math.max(1, noticeableShare * admittedCount)) return []
  const named = new Set(awaited.flatMap(each => each.peers))
  const peers = [...silent.keys()].filter(peer => !named.has(peer))
  if (peers.length === 0) return []
  const theyDo = peers.length === 1 ? 'it does' : 'they do'
  const text = `This peer cannot reach ${silentWords(peers, silent)} If ${theyDo} not come back, ${admissionCommand('gone', peers)} stops the other peers from waiting.`
  return [{ code: 'silent', peers, text }]
}

function silentWords(peers: readonly string[], silent: Silent): string {
  const sinceMs = Math.min(...peers.map(peer => silent.get(peer) ?? Infinity))
  return peers.length === 1
    ? `${namePeers(peers)}. It has been silent since ${since(sinceMs)}.`
    : `${peers.length} peers (${namePeers(peers)}). They are silent, the first since ${since(sinceMs)}.`
}

/** The maximum number of peers listed in a suggested command, to keep the message readable. */
const commandPeersMax = 20

/** Formats an `instar member gone` or `instar member revoke` command line for the given peers, to suggest to the operator. */
export function admissionCommand(command: 'gone' | 'revoke', peers: readonly string[]): string {
  const names = peers.slice(0, commandPeersMax).map(peer => shortPeer(peer))
  return `\`instar member ${command} ${names.join(' ')} --keys <dir>\``
}

/**
 * Formats a command line that revokes the peers where a version failed. It lists `peers` if there are few, and otherwise uses `--failed`.
 */
export function revokeCommand(version: number, peers?: readonly string[]): string {
  return peers !== undefined && peers.length <= commandPeersMax
    ? admissionCommand('revoke', peers)
    : `\`instar member revoke --failed ${version} --keys <dir>\``
}

/** Formats a time, rounded down to the minute. Seconds would make the problem text change often, and each change triggers a new report. */
function since(wallMs: number): string {
  return minute(Math.floor(wallMs / minuteMs))
}

/** Formats a time, rounded up to the minute. */
export function until(wallMs: number): string {
  return minute(Math.ceil(wallMs / minuteMs))
}

const minuteMs = 60_000

function minute(minutes: number): string {
  return new Date(minutes * minuteMs).toISOString().replace(':00.000Z', 'Z')
}
