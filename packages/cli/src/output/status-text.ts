import { fromStoredTestResults, hasService } from '@instar/core'
import {
  channelOf,
  describeSourceCommit,
  formatCount,
  formatDuration,
  formatSize,
  isDirectEndpoint,
  mainEndpointName,
  setAndEvictOldest,
  shortenPeerId,
  stableChannel,
  toOneLine,
  toVersionState,
  type Phase,
  type VersionState
} from '@instar/formats'
import {
  type ControlEvent,
  describeReachability,
  describeVersionProgress,
  describeVersionStateDetail,
  formatTrialCounts,
  type NeighbourStatus,
  type NetworkOverview,
  type PeerCounts,
  type PeerStatus,
  untestedVersionText
} from '@instar/node/control'
import type { CommandOutput } from '../io.js'
import type { OutputLines } from './lines.js'
import { formatDataCountResult, formatReplayResult } from './rehearsal-text.js'

/** Maximum number of rows in a table of peers, unless the user passes `--peers`. */
export const peerRowsMax = 40

/** To suppress duplicate event lines, the formatter caches the last line about each peer or event type. This is the maximum size of that cache. */
const dedupedSubjectsMax = 100

/** The maximum numbers of peers, of entries in each history, and of lines of release notes that the status shows, so that it fits a screen. */
const statusEntriesMax = { peers: 10, history: 3, notes: 12 }

/**
 * Returns the output of `instar status`: the peer, its current versions, the most important other peers, and all problems.
 *
 * @param releases all releases of the network. If given, the text contains the whole history
 */
export function formatPeerStatus(
  status: PeerStatus,
  output: CommandOutput,
  nowMs: number,
  releases?: NetworkOverview['releases']
): OutputLines {
  const peers = status.peers.slice(0, statusEntriesMax.peers)
  const more = status.peerCounts.known - peers.length
  const versions = releases === undefined ? selectCurrentVersions(status) : status.versions
  const hidden = releases === undefined ? status.versions.length - versions.length : 0
  const sections = [
    formatPeerSummary(status, output, releases === undefined ? statusEntriesMax.history : Infinity),
    [
      ...formatVersionTable({ ...status, versions }, releases ?? [], output, nowMs),
      ...(hidden > 0 ? [`and ${hidden} more: instar status --history`] : [])
    ],
    [formatPeerTable(peers, output), ...(more > 0 ? [`and ${more} more: instar status --peers`] : [])]
  ]
  sections.push(...status.versions.map(each => formatApprovalRequest(each, statusEntriesMax.notes)))
  if (status.banned !== undefined) sections.push(formatBannedTable(status.banned, output))
  if (status.problems.length > 0) sections.push(status.problems.map(problem => output.style('red', `! ${problem}`)))
  return sections
    .filter(section => section.length > 0)
    .flatMap(section => ['', section])
    .slice(1)
}

/** Returns the running version, the next one that the peer must install, and the newest ones. */
function selectCurrentVersions({ versions, running }: PeerStatus): PeerStatus['versions'] {
  const next = versions.find(
    ({ version, phase }) => version > running.version && phase !== 'superseded' && phase !== 'committed'
  )
  const update = versions.findLast(({ instar, phase }) => instar !== undefined && phase !== 'committed')
  return versions.filter(
    (each, i) =>
      each.version === running.version ||
      each === next ||
      each === update ||
      i >= versions.length - statusEntriesMax.history
  )
}

/** Returns the first `countMax` entries of a history, followed by a hint to use `--history` if there are more. */
function truncateHistory(entries: readonly string[], countMax: number, indent = ' '.repeat(9)): readonly string[] {
  const more = entries.length - countMax
  return more > 0 ? [...entries.slice(0, countMax), `${indent}and ${more} more (--history)`] : entries
}

function formatPeerSummary(status: PeerStatus, output: CommandOutput, historyMax: number): OutputLines {
  const { trust, host } = status
  const { replay, count } = fromStoredTestResults(status)
  const source = status.versions.find(each => each.version === (status.runs ?? status.running.version))?.source
  const freshness = trust.fresh
    ? `fresh until ${trust.freshUntil ?? 'further notice'}`
    : output.style('yellow', 'stale until the next release or renewal')
  const groups = status.groups.length > 0 ? ` (groups ${status.groups.join(', ')})` : ''
  const labels = Object.entries(status.labels).map(([name, value]) => ` ${name}=${value}`)
  const calls = Object.entries(status.callsPerVersion).map(
    ([version, count]) => `v${version} ${count.calls} (${count.disallowed} disallowed, ${count.errors} errors)`
  )
  // Do not list the callers of an old version that has the same contract as the running version. These callers do not have to change.
  const kept = status.needed.filter(each => each.callers.length > 0 && each.hasRunningContract !== true)
  return [
    `peer     ${status.name === undefined ? '' : `${status.name}  `}${status.peer}  ${status.class}${groups}${labels.join('')}`,
    `network  ${status.network.slice(0, 16)}…  newest v${status.newest}  trust ${freshness}`,
    `runs     ${formatRunningVersion(status)}  instar ${status.instar}${status.selfUpdate ? ' (updates itself)' : ''}${status.asks ? '  asks before each version' : ''}`,
    ...(source === undefined ? [] : [`source   ${describeSourceCommit(source)}, as the authors claim`]),
    ...(status.channel === undefined && status.channelWait === undefined
      ? []
      : [`channel  ${channelOf(status)}${status.channelWait === undefined ? '' : `: ${status.channelWait}`}`]),
    ...(status.untested === undefined ? [] : [`untested v${status.untested}: ${untestedVersionText}`]),
    ...(replay === undefined ? [] : formatReplayResult(`replay   v${status.replay?.version}: `, replay)),
    ...(count === undefined ? [] : formatDataCountResult(`count    v${status.count?.version}: `, count)),
    ...(hasService(status)
      ? [
          `host     ${host.pid === undefined ? (host.isIdle ? 'none (the program runs)' : output.style('red', 'not running')) : `pid ${host.pid}, up ${formatDuration(host.uptimeMs)}`}, plan ${host.plan}, ${host.restarts} restarts, ${host.heldCalls} calls queued${host.stateBytes ? `, state ${formatSize(host.stateBytes)}` : ''}`,
          ...(status.endpoints ?? []).map(formatEndpointLine),
          `calls    ${truncateHistory(calls.toReversed(), historyMax, '').join('; ') || 'none yet'}`
        ]
      : []),
    ...truncateHistory(kept.map(formatOldVersionCallers), historyMax),
    `peers    ${formatPeerCounts(status.peerCounts, output)}`,
    ...(status.limits ?? []).map(
      ({ group, limit, membersCount, down }) =>
        `limit    ${limit} of ${membersCount} in ${group === undefined ? 'the cluster' : `group ${group}`} may be down; down now: ${down.map(shortenPeerId).join(', ') || 'none'}`
    ),
    ...formatReachabilityLines(status),
    ...formatRenewalLine(trust),
    `audit    line ${status.audit.seq}, head ${status.audit.hash.slice(0, 16)}`,
    ...formatProgramLimits(status, output),
    ...truncateHistory(
      (status.setAside ?? []).toSorted((a, b) => b.version - a.version).map(formatSetAsideLine),
      historyMax
    ),
    ...(host.conversions ?? []).map(formatConversionLine),
    ...(status.keeps === undefined ? [] : [`keeps    ${status.keeps}`]),
    ...(status.warnings ?? []).map(each => `warning  ${each}`),
    ...formatOutboxLine(host, output),
    ...((host.timers ?? 0) === 0 ? [] : [`timers   ${host.timers} set`]),
    ...formatAdmissionLines(status, output)
  ]
}

function formatRunningVersion(status: PeerStatus): string {
  if (!hasService(status)) return 'no service'
  return status.joined
    ? `v${status.runs ?? status.running.version}  serves ${formatVersionRange(status.served)}`
    : 'nothing yet'
}

function formatEndpointLine({
  name,
  kind,
  host,
  port,
  listeners
}: NonNullable<PeerStatus['endpoints']>[number]): string {
  const inner = host === undefined ? `port ${port}` : `port ${port} of ${host}`
  if (isDirectEndpoint({ kind })) return `endpoint ${name}: ${kind}, ${inner}`
  if (listeners.length > 0) return `endpoint ${name}: ${listeners.join(' and ')} → ${inner}`
  const command =
    name === mainEndpointName ? `peer start --${kind === 'tcp' ? kind : 'http'} ` : `service endpoint bind ${name} `
  return `endpoint ${name}: ${inner}, no listener yet (instar ${command}<address>)`
}

/** Formats how other peers reach this peer. If the peer has no connection, also lists the addresses that it has tried. */
function formatReachabilityLines({ reach, unreachable = [], peerCounts }: PeerStatus): string[] {
  const tried =
    peerCounts.connected > 0
      ? []
      : unreachable.map(({ address, error }) => `tried    ${address.replace(/\/p2p\/\w+/g, '')}: ${error}`)
  if (reach === undefined) return tried
  const { relaying, upnpError } = reach
  const lines = [`reached  ${describeReachability(reach)}`]
  if (relaying !== undefined) {
    const { members, connections, bytes } = relaying
    lines.push(`relays   members: ${members}, connections: ${connections}, ${formatSize(bytes)} so far`)
  }
  if (upnpError !== undefined) lines.push(`upnp     no port is forwarded: ${upnpError}`)
  return [...lines, ...tried]
}

/** Formats the status line that lists the latest callers of an old version. */
function formatOldVersionCallers({ version, callers, callersCount }: PeerStatus['needed'][number]): string {
  const shown = callers.slice(0, 3).map(({ peer, calls }) => `${shortenPeerId(peer)} (${formatCount(calls, 'call')})`)
  const more = callersCount > shown.length ? ` and ${callersCount - shown.length} more` : ''
  return `keeps    v${version}, which was last called by ${shown.join(', ')}${more}`
}

/** Formats the numbers of peers, for example `5000 known, 12 connected, 3 failing`. It leaves out numbers that are zero. */
export function formatPeerCounts(
  { known, admitted, connected, silent, failing }: PeerCounts,
  output: CommandOutput
): string {
  return [
    `${known} known`,
    ...(connected > 0 ? [`${connected} connected`] : []),
    ...(known > admitted ? [`${known - admitted} not admitted`] : []),
    ...(silent > 0 ? [output.style('yellow', `${silent} silent`)] : []),
    ...(failing > 0 ? [output.style('red', `${failing} failing`)] : [])
  ].join(', ')
}

/**
 * Formats the status line that shows when this peer will next renew the network's signed timestamp. Returns no line if the peer does not
 * have the keys to sign it.
 */
function formatRenewalLine({ renewal }: PeerStatus['trust']): readonly string[] {
  if (renewal === undefined) return []
  const one = renewal.signers === 1 ? '' : ` as one of ${renewal.signers} signers`
  return [`signs    ${renewal.next === undefined ? 'nothing now' : `a new timestamp at ${renewal.next}`}${one}`]
}

/** Formats the status lines that show whether this peer is admitted to the network, and which peers are excluded from it (R21). */
function formatAdmissionLines({ admission }: PeerStatus, output: CommandOutput): readonly string[] {
  const { admitted, reason, certificate, revoked, excluded, excludedCounts, groups } = admission
  const until = certificate?.expires === undefined ? '' : `, its certificate expires at ${certificate.expires}`
  const self = admitted
    ? `this peer is admitted${until}`
    : output.style('red', `this peer is NOT admitted: ${reason ?? ''}`)
  const { forGood = [], gone = [] } = Object.groupBy(excluded, each =>
    each.upToEpoch === undefined ? 'forGood' : 'gone'
  )
  const taken = revoked === 0 ? '' : `, ${formatCount(revoked, 'certificate')} revoked`
  return [
    `admits   by certificate${taken}; ${self}`,
    ...formatExcludedPeers('revoked ', forGood, excludedCounts?.revoked),
    ...formatExcludedPeers('gone    ', gone, excludedCounts?.gone),
    ...groups.map(
      ({ group, configuration, membersCount, members, limit }) =>
        `group    ${group}, configuration ${configuration}: ${members.map(shortenPeerId).join(', ')}${membersCount > members.length ? ` and ${membersCount - members.length} more` : ''}; at most ${limit} down at once`
    )
  ]
}

function formatExcludedPeers(
  title: string,
  peers: readonly { readonly peer: string }[],
  count = peers.length
): readonly string[] {
  const shown = peers.slice(0, 20).map(({ peer }) => shortenPeerId(peer))
  return count === 0
    ? []
    : [`${title} ${shown.join(', ')}${count > shown.length ? ` and ${count - shown.length} more` : ''}`]
}

/**
 * Formats the status line that counts the waiting, delivered and failed calls in the outbox. Returns no line if no calls are waiting or
 * have failed.
 */
function formatOutboxLine({ outbox }: PeerStatus['host'], output: CommandOutput): readonly string[] {
  if (outbox === undefined || outbox.waiting + outbox.refused + outbox.givenUp === 0) return []
  const { waiting, delivered, refused, givenUp } = outbox
  const lost = `${refused} refused, ${givenUp} given up`
  const text = refused + givenUp > 0 ? output.style('yellow', lost) : lost
  return [`outbox   ${waiting} calls wait, ${delivered} delivered, ${text}`]
}

function formatVersionTable(
  status: PeerStatus,
  releases: NetworkOverview['releases'],
  output: CommandOutput,
  nowMs: number
): readonly OutputLines[] {
  // Add rows for the releases that the status does not list: retired versions, and versions from before this peer joined.
  const past = releases
    .filter(({ version }) => status.versions.every(each => each.version !== version))
    .map(({ version, title, stop }) => [`v${version}`, title, '', '', '', '', stop ?? 'not served here'])
  // An operator's hold keeps this peer from upgrading to a version. It has no effect on a committed or retired version, so the table does
  // not mark such a version as held.
  const held = output.style('yellow', ' (held)')
  const rows = status.versions.map(each => [
    `v${each.version}`,
    each.title,
    formatPhaseAsVersionState(each.phase, output) +
      (each.held && toVersionState(each.phase) !== 'committed' ? held : ''),
    formatDuration(Math.max(0, nowMs - Date.parse(each.since))),
    each.lastPauseMs === undefined ? '' : formatDuration(each.lastPauseMs),
    formatVersionAdoption(each, status, output),
    describeVersionProgress(each)
  ])
  if (past.length + rows.length === 0) return []
  const all = [...past, ...rows].sort(([a = ''], [b = '']) => Number(a.slice(1)) - Number(b.slice(1)))
  return [output.table(['VERSION', 'TITLE', 'STATE', 'FOR', 'PAUSE', 'RUN BY', 'REASON'], all)].flat()
}

/** Formats the number of other peers that run a version. Counts only admitted, reachable peers. */
function formatVersionAdoption(
  { spread: { running, failing }, instar }: PeerStatus['versions'][number],
  { peerCounts: { admitted, silent, withoutService = 0, inOtherChannels = 0 } }: PeerStatus,
  output: CommandOutput
): string {
  const live = admitted - silent - (instar === undefined ? withoutService + inOtherChannels : 0)
  if (live === 0) return ''
  const failed = failing === 0 ? '' : output.style('red', `, ${failing} failed`)
  return `${running}/${live}${failed}`
}

function formatBannedTable(banned: NonNullable<PeerStatus['banned']>, output: CommandOutput): OutputLines {
  const rows = banned.map(({ peer, until, reason }) => [shortenPeerId(peer), until, reason])
  return output.table(['BANNED', 'UNTIL', 'REASON'], rows)
}

export function formatPeerTable(
  peers: readonly NeighbourStatus[],
  output: CommandOutput,
  { withIds = false } = {}
): OutputLines {
  if (peers.length === 0) return 'No other peer is known yet.'
  const showsChannels = peers.some(each => each.channel !== undefined)
  const rows = peers.map(each => [
    shortenPeerId(each.peer),
    withIds ? each.peer : '',
    each.class,
    each.channel ?? (hasService(each) && showsChannels ? stableChannel : ''),
    hasService(each) ? `v${each.runs ?? each.running}` : '',
    formatVersionRange(each.served),
    each.versions
      .map(
        ({ version, phase, hasFailed, doubt }) =>
          `v${version} ${hasFailed ? output.style('red', failureLabels[phase] ?? 'failed to start') : formatPhaseAsVersionState(phase, output)}${doubt === undefined ? '' : ' (inconclusive)'}`
      )
      .join(', '),
    formatLastHeard(each, output),
    each.instar,
    formatPeerReason(each, output)
  ])
  return output.table(
    ['PEER', 'ID', 'CLASS', 'CHANNEL', 'RUNS', 'SERVES', 'PENDING', 'HEARD', 'INSTAR', 'REASON'],
    rows
  )
}

/**
 * Returns the text of the REASON column for another peer in the status table. If several reasons apply, "not admitted" has the highest
 * priority, and a failed version the second highest.
 */
function formatPeerReason({ notAdmitted, versions }: NeighbourStatus, output: CommandOutput): string {
  if (notAdmitted !== undefined) return output.style('yellow', `not admitted: ${notAdmitted}`)
  const failed = versions.filter(each => toVersionState(each.phase) === 'failed' || each.hasFailed)
  return [...failed, ...versions].find(each => each.reason !== undefined)?.reason ?? ''
}

function formatLastHeard(peer: NeighbourStatus, output: CommandOutput): string {
  const heard = peer.lastHeardMs === 0 ? 'now' : `${formatDuration(peer.lastHeardMs)} ago`
  if (!peer.reachable) return output.style('red', `${heard}, unreachable`)
  return peer.connected ? heard : `${heard}, not connected`
}

/** Formats a range of versions, such as `v1–v3`. */
export function formatVersionRange(range: Readonly<PeerStatus['served']>): string {
  if (range === undefined) return 'nothing'
  return range[0] === range[1] ? `v${range[0]}` : `v${range[0]}–v${range[1]}`
}

/** Upgrades in progress are not red, because they must not look like failures (R18). */
const stateColours = { upgrading: 'cyan', trial: 'cyan', committed: 'green', failed: 'red', stopped: 'red' } as const

/** Converts an internal upgrade phase into the coloured name of the state that users see, such as `trial`. */
export function formatPhaseAsVersionState(phase: Phase, output: CommandOutput): string {
  return colourVersionState(toVersionState(phase), output)
}

export function colourVersionState(state: VersionState, output: CommandOutput): string {
  return state === 'waiting' ? state : output.style(stateColours[state], state)
}

type ConversionStatus = NonNullable<PeerStatus['host']['conversions']>[number]

const conversionPhaseTexts: Readonly<Record<ConversionStatus['phase'], string>> = {
  sweeping: 'the sweep is running',
  reverting: 'a revert is converting them back',
  trial: 'the sweep waits for the end of the trial',
  retained: 'the sweep begins when the previous state expires',
  disk: 'the sweep waits for free disk space',
  queued: 'the sweep waits for other work'
}

function formatConversionLine({ version, collections, phase, share }: ConversionStatus): string {
  const done = `${Math.floor(100 * share)} % of the entries are stored in the new form`
  return `convert  v${version}, ${collections.join(', ') || 'data outside collections'}: ${done}; ${conversionPhaseTexts[phase]}`
}

function formatSetAsideLine({ version, path, isComplete }: NonNullable<PeerStatus['setAside']>[number]): string {
  return isComplete
    ? `aside    data of version ${version} is kept in ${path}; use only a copy (cp -a), and delete it by hand when you no longer need it`
    : `aside    data of version ${version} is being written to ${path}; if this line stays, free some disk space`
}

/** Describes which restrictions the kernel enforces on external programs. */
function formatProgramLimits({ programLimits }: PeerStatus, output: CommandOutput): readonly string[] {
  if (programLimits === undefined) return []
  const { memoryMiB, cpus, noNewPrivileges } = programLimits
  const shown = (text: string, { enforced, reason = '' }: typeof noNewPrivileges): string =>
    enforced ? text : output.style('red', `${text} NOT enforced (${reason})`)
  const parts = [
    memoryMiB === undefined ? 'no memory limit' : shown(`memory limit ${memoryMiB.max} MiB`, memoryMiB),
    cpus === undefined ? 'no processor limit' : shown(`processor limit ${cpus.max}`, cpus),
    shown('no new privileges', noNewPrivileges)
  ]
  return [`programs ${parts.join(', ')}`]
}

type TrialStatus = NonNullable<PeerStatus['versions'][number]['trial']>

/** Describes the results and the remaining time of a trial (§15). */
export function formatTrialProgress(trial: TrialStatus): readonly string[] {
  const { before, crashes, probes, remarks } = trial
  const usual = before === undefined ? '' : `; ${before.errorPercent} % of ${before.calls} failed before the switch`
  return [
    `trial so far: ${formatTrialCounts(trial)}${usual}`,
    ...(trial.outgoing === undefined ? [] : [formatOutgoingCalls(trial.outgoing)]),
    ...(crashes === 0 ? [] : [`crashes so far: ${crashes}`]),
    ...(probes === undefined
      ? []
      : [`probe ${probes.method}: ${probes.answered} answered, ${probes.missedInARow} missed in a row`]),
    `time left: ${formatTrialTimeLeft(trial)}`,
    ...remarks
  ]
}

function formatOutgoingCalls({ calls, errors, lastError: last }: NonNullable<TrialStatus['outgoing']>): string {
  const where =
    last === undefined ? '' : `, last in ${last.method} at ${shortenPeerId(last.receiver)} with ${last.code}`
  return `outgoing calls so far: ${errors} of ${calls} failed${where}`
}

function formatTrialTimeLeft({ stableLeftMs, timeoutLeftMs, idleLeftMs }: TrialStatus): string {
  return [
    `${formatDuration(stableLeftMs)} until the minimum duration`,
    ...(idleLeftMs === undefined ? [] : [`${formatDuration(idleLeftMs)} until it can succeed without more calls`]),
    ...(timeoutLeftMs === undefined ? [] : [`${formatDuration(timeoutLeftMs)} until it fails`])
  ].join(', ')
}

/**
 * Returns a function that formats each event as one line. It returns undefined if the line would duplicate the last one for the same peer
 * or event type.
 */
export function createEventFormatter(output: CommandOutput): (event: ControlEvent) => string | undefined {
  const last = new Map<string, string>()
  return event => {
    const subject = event.type === 'peer' ? event.peer.peer : event.type
    const text = formatEvent(event, output)
    if (text === undefined || (text === last.get(subject) && event.type !== 'problem')) return undefined
    setAndEvictOldest(last, subject, text, dedupedSubjectsMax)
    return `${event.at.slice(11, 23)} ${text}`
  }
}

function formatEvent(event: ControlEvent, output: CommandOutput): string | undefined {
  switch (event.type) {
    case 'phase': {
      const detail = describeVersionStateDetail(event)
      return `v${event.version} ${formatPhaseAsVersionState(event.phase, output)}${detail === undefined ? '' : `: ${detail}`}`
    }
    case 'stage':
      return event.done === undefined || (event.total ?? 0) === 0
        ? undefined
        : output.style('dim', `v${event.version}   ${event.done} of ${event.total} done`)
    case 'peer': {
      const { peer, running, versions, reachable } = event.peer
      const pending = versions.map(({ version, phase }) => `, v${version} ${toVersionState(phase)}`).join('')
      const runs = hasService(event.peer) ? `v${running}` : 'no service'
      return output.style(
        'dim',
        `peer ${shortenPeerId(peer)} runs ${runs}${pending}${reachable ? '' : ', unreachable'}`
      )
    }
    case 'problem':
      return output.style('red', `! ${event.problem}`)
    case 'stopping':
      return 'stopping'
    case 'status':
      return undefined
  }
}

const failureLabels: Partial<Record<string, string>> = {
  committed: 'failed after its commit',
  trial: 'failed on trial'
}

/**
 * Formats the details of a version that waits for the operator's approval. Returns no lines for any other version. The authors' release
 * notes must not be able to imitate Instar's own output. So each line of the notes is prefixed with `|`, and is kept short enough that the
 * terminal does not wrap it.
 */
export function formatApprovalRequest(
  { version, title, approval }: PeerStatus['versions'][number],
  notesMax = Infinity
): OutputLines {
  if (approval === undefined) return []
  const { notes, pause, back, includes, skips, loss, warnings = [] } = approval
  const lines = notes === '' ? [] : notes.trimEnd().split('\n').flatMap(wrapLine)
  const more = lines.length - notesMax
  return [
    `Version ${version} waits for your approval: instar peer approve ${version}`,
    ...wrapLine(title).map((line, i) => `  ${i === 0 ? 'title' : '     '}     | ${line}`),
    ...lines.slice(0, notesMax).map((line, i) => `  ${i === 0 ? 'notes' : '     '}     | ${line}`),
    ...(more > 0 ? [`            and more: instar peer approve ${version} --dry-run`] : []),
    ...(includes === undefined ? [] : [`  includes  ${includes}`]),
    ...(skips === undefined ? [] : [`  skips     version ${skips.join(', ')}`]),
    ...(loss?.split('\n') ?? []).map(each => `  LOSS      ${each}`),
    ...warnings.map(each => `  WARNING   ${each}`),
    `  pause     ${pause}`,
    `  rollback  ${back}`
  ]
}

function wrapLine(line: string): string[] {
  return (toOneLine(line).match(/.{1,66}(?=\s|$)|.{66}/gu) ?? ['']).map(each => each.trim())
}
