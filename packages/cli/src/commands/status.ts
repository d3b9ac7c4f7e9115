import { hasService } from '@instar/core'
import {
  describeSourceCommit,
  formatCount,
  InstarError,
  omitUndefined,
  reportsFailure,
  shortenPeerId,
  stripFullStop
} from '@instar/formats'
import type { ControlEvent, NeededOldVersion, PeerStatus, RollOutPeer } from '@instar/node/control'
import { Option } from 'commander'
import type { CliCommand } from '../command.js'
import { withControlClient } from '../control/connect.js'
import type { ControlClient } from '../control/control-client.js'
import { CheckFailedError } from '../exit-code.js'
import type { CommandOutput, Io } from '../io.js'
import type { PeerCommandOptions } from '../options/global.js'
import { parseVersion } from '../options/values.js'
import type { OutputLines } from '../output/lines.js'
import { resolvePeerId } from '../control/resolve-peer.js'
import {
  colourVersionState,
  createEventFormatter,
  formatPeerStatus,
  formatPeerTable,
  peerRowsMax
} from '../output/status-text.js'
import { formatVersionDiagnostics, formatWhyReport } from '../output/why-text.js'

interface Options extends PeerCommandOptions {
  readonly watch?: true
  readonly check?: true
  readonly peers?: true
  readonly history?: true
}

export function addStatusCommand(program: CliCommand): void {
  program
    .command('status')
    .argument('[version]', 'show the roll-out of this version, or of the "newest"', text =>
      text === 'newest' ? text : parseVersion(text)
    )
    .description(
      'Shows the local peer: the version that it runs, which state each upgrade is in and why, and problems that need an operator. The command also counts the other peers, and lists the most important ones: peers that fail, delay an upgrade, are upgrading, are silent, or are connected. With a version, the command shows the state of that version at each peer, and who still needs the older versions.'
    )
    .option('-w, --watch', 'keep running and show changes')
    .option('--check', 'exit with code 1 if a problem needs an operator')
    .addOption(new Option('--peers', 'list all known peers').conflicts(['watch', 'check']))
    .addOption(new Option('--history', 'list all versions, not only the current ones').conflicts(['watch', 'peers']))
    .notWith('--watch', ['--check', '--timeout'])
    .examples(
      'instar status --data ./one',
      'instar status newest',
      'instar status --watch',
      'instar status --check --json >/dev/null || alert',
      'instar status --json | jq .versions',
      "instar status --peers --json | jq 'select(.reachable | not)'"
    )
    .run(async (io, version: number | 'newest' | undefined, options: Options) => {
      if (version !== undefined) {
        if (options.watch === true || options.check === true)
          throw new InstarError('BadInput', '--watch and --check cover all versions: leave out the version.')
        await showRollOut(version, options, io)
        return
      }
      if (options.watch === true) {
        await withControlClient(options, io, async client => watchStatus(client, io), 'endless')
        return
      }
      if (options.peers === true) {
        const peers = await withControlClient(options, io, async client => client.peers())
        if (io.isJson) for (const peer of peers) io.result(peer, () => '')
        else io.line(formatPeerTable(peers, io, { withIds: true }))
        return
      }
      const status = await withControlClient(options, io, async client => client.status())
      const releases = options.history && (await withControlClient(options, io, client => client.overview())).releases
      // A member without a service has no versions of its own to show, so show a summary of the network's roll-out instead.
      const rollOut =
        status.joined && !hasService(status)
          ? await withControlClient(options, io, client => client.rollOut(undefined, 1))
          : undefined
      const failure = io.isJson ? [] : await fetchMemberFailureLines(status, options, io)
      io.result({ ...status, releases }, () => [
        formatPeerStatus(status, io, io.now(), releases),
        rollOut === undefined ? [] : ['', `${rollOut.summary} See instar status ${rollOut.version}.`],
        failure
      ])
      const { problems } = status
      if (options.check === true && problems.length > 0)
        throw new CheckFailedError(
          `${problems.length === 1 ? '1 problem needs' : `${problems.length} problems need`} an operator.`
        )
    })
}

/**
 * Returns lines that show why one other member has failed, and the last output of its service. If that member shares no output, the lines
 * say why. Only a support member may read the errors of other peers, so the result is empty at any other peer.
 */
async function fetchMemberFailureLines(
  { admission, peers }: PeerStatus,
  options: Options,
  io: Io
): Promise<readonly string[]> {
  const unhealthy = peers.flatMap(({ peer, admitted, reachable, versions }) => {
    const found = versions.findLast(each => reportsFailure(each) || each.doubt !== undefined)
    return admitted && found !== undefined ? { peer, reachable, version: found.version } : []
  })
  const first = unhealthy.find(each => each.reachable) ?? unhealthy[0]
  if (admission.isMarked !== true || first === undefined) return []
  // Ignore a failure of this request, because the status must be shown anyway.
  const why = await withControlClient(options, io, client => client.why(first.peer)).catch(() => undefined)
  const cause = why?.versions.find(each => each.version === first.version)?.summary
  if (why === undefined || cause === undefined) return []
  return [
    '',
    `v${first.version} at ${shortenPeerId(first.peer)}: ${stripFullStop(cause)}. ${why.noOutput ?? ''}`.trimEnd(),
    ...formatVersionDiagnostics(why, first.version, io.now()),
    ...(unhealthy.length > 1 ? ['', 'For the other peers: instar why <peer>'] : [])
  ]
}

export function addWhyCommand(program: CliCommand): void {
  program
    .command('why')
    .argument('[peer]', 'the name of a peer, its id, or the end of its id (default: the local peer)')
    .description(
      'Explains for each version what the peer is waiting for. An upgrade must pass four checks, called gates: trust, health, limit and schedule. For each failing (closed) gate, the command shows what and which peers block the upgrade. The command also lists methods that have failed since the peer started.'
    )
    .examples('instar why', 'instar why berlin --data ./one')
    .run(async (io, peer: string | undefined, options: PeerCommandOptions) => {
      const why = await withControlClient(options, io, async client =>
        client.why(peer === undefined ? undefined : resolvePeerId(peer, await client.wholeStatus()))
      )
      io.result(why, () => formatWhyReport(why, io, io.now()))
    })
}

/** Prints the roll-out state of a version at all members. */
async function showRollOut(requested: number | 'newest', options: Options, io: Io): Promise<void> {
  const limit = options.peers === true ? undefined : peerRowsMax
  const [rollOut, status] = await withControlClient(options, io, client =>
    Promise.all([client.rollOut(requested === 'newest' ? undefined : requested, limit), client.status()])
  )
  const { version, title, source, summary, states, expectedEnd } = rollOut
  const peers = rollOut.peers.slice(0, limit)
  const unlisted = Object.values(states).reduce((sum, count) => sum + count) - peers.length
  const counts = Object.entries(states).flatMap(([state, count]) => (count === 0 ? [] : `${count} ${state}`))
  const needed = status.needed.filter(each => each.version <= version)
  // Versions retire in order, so the oldest one explains why the others are still served.
  const explained = options.history === true ? needed : needed.slice(0, 1)
  const more = needed.length - explained.length
  io.result({ ...rollOut, peers, needed }, () => [
    `v${version} ${title}: ${counts.join(', ')}`,
    source === undefined ? [] : `The authors claim to have built it from ${describeSourceCommit(source)}.`,
    expectedEnd === undefined ? summary : `${summary} It should end at about ${expectedEnd.slice(0, 16)}Z.`,
    '',
    formatRollOutTable(peers, io),
    ...(unlisted === 0 ? [] : [`and ${unlisted} more: instar status ${version} --peers`]),
    ...explained.flatMap(each => ['', formatNeededVersion(each)]),
    ...(more > 0 ? [`and ${formatCount(more, 'later version')}: instar status ${version} --history`] : [])
  ])
}

function formatRollOutTable(peers: readonly RollOutPeer[], output: CommandOutput): OutputLines {
  const rows = peers.map(each => [
    shortenPeerId(each.peer),
    each.class,
    `v${each.running}`,
    colourVersionState(each.state, output),
    each.detail ?? ''
  ])
  return output.table(['PEER', 'CLASS', 'RUNS', 'STATE', 'REASON'], rows)
}

/** Describes which peers and callers still need an old version, and when the peer will retire it (§14). */
function formatNeededVersion(needed: NeededOldVersion): OutputLines {
  const { version, reason, peers, peersCount, callers, callersCount, lastUse, quietUntil, retiredBy } = needed
  const lines = [`v${version} is still served here: ${reason}.`]
  for (const { peer, class: name, floor, countsUntil } of peers)
    lines.push(
      `  peer ${shortenPeerId(peer)} ${name ?? ''} needs v${floor} and later${countsUntil === undefined ? '' : `; if it stays silent, it is ignored from ${countsUntil}`}`
    )
  if (peersCount > peers.length) lines.push(`  and ${peersCount - peers.length} more peers`)
  for (const { peer, class: name, calls, last } of callers)
    lines.push(`  called by ${shortenPeerId(peer)} (${name ?? 'not a peer'}), ${calls} times, last at ${last}`)
  if (callersCount > callers.length) lines.push(`  and by ${callersCount - callers.length} more`)
  if (callersCount === 0 && lastUse !== undefined) lines.push(`  last called at ${lastUse}, before this peer started`)
  if (quietUntil !== undefined) lines.push(`  can be retired at ${quietUntil} if it is not called until then`)
  lines.push(
    retiredBy === undefined
      ? '  no fixed date: each call postpones its retirement, unless an upgrade is published with --retire-by'
      : `  will be retired at ${retiredBy}, even if it is still needed`
  )
  return lines
}

const recentEventsMax = 8

/**
 * Shows the status of a peer until the peer stops. On a terminal, the status is redrawn in place. Otherwise the command prints the phase
 * of the newest version, and then a line for each event.
 */
async function watchStatus(client: ControlClient, io: Io): Promise<void> {
  const recent: string[] = []
  const page = io.isJson ? undefined : await io.openPage?.()
  let status: OutputLines = ''
  const formatEvent = createEventFormatter(io)
  for await (const event of client.events()) {
    if (!io.isJson) await io.names.refresh(client)
    const text = formatEvent(status === '' ? toNewestPhase(event) : event)
    if (io.isJson) io.result(event, () => '')
    else if (page === undefined && text !== undefined) io.line(text)
    if (text !== undefined) recent.push(text)
    if (recent.length > recentEventsMax) recent.shift()
    if (event.type === 'status') status = formatPeerStatus(event.status, io, io.now())
    page?.draw([status, '', ...recent])
  }
  page?.close()
  io.line('The peer has stopped.')
}

/**
 * Converts a status event into an event that reports the current upgrade phase of the newest version. Without it, a script that starts
 * watching after the peer has entered that phase would wait for the phase forever.
 */
function toNewestPhase(event: ControlEvent): ControlEvent {
  const newest = event.type === 'status' ? event.status.versions.at(-1) : undefined
  if (newest === undefined) return event
  const { version, phase, reason } = newest
  return { type: 'phase', at: event.at, version, phase, ...omitUndefined({ reason }) }
}
