import { InstarError, isFailurePhase, occupiesLimit, type Phase, defined, shortPeer, stateOf } from '@instar/core'
import type { PeerStatus, NeededVersion, ControlEvent } from '@instar/node/control'
import { Option } from 'commander'
import type { Command } from '../command.js'
import { withPeer } from '../control/connect.js'
import type { ControlClient } from '../control/control-client.js'
import { CheckFailed } from '../exit-code.js'
import type { Io, Output } from '../io.js'
import type { PeerOptions } from '../options/global.js'
import { parseVersion } from '../options/values.js'
import type { Lines } from '../output/lines.js'
import { resolvePeer } from '../control/resolve-peer.js'
import {
  inPages,
  peerTable,
  statusText,
  peerRowsMax,
  createEventLines,
  detailOf,
  stateText
} from '../output/status-text.js'
import { whyText } from '../output/why-text.js'

interface Options extends PeerOptions {
  readonly watch?: true
  readonly check?: true
  readonly peers?: true
}

export function addStatus(program: Command): void {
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
        await withPeer(options, io, async client => watchStatus(client, io), 'endless')
        return
      }
      if (options.peers === true) {
        const peers = await withPeer(options, io, async client => client.peers())
        if (io.isJson) for (const peer of peers) io.result(peer, () => '')
        else io.line(inPages(peers, page => peerTable(page, io, { withIds: true })))
        return
      }
      const status = await withPeer(options, io, async client => client.status())
      io.result(status, () => statusText(status, io, io.now()))
      const { problems } = status
      if (options.check === true && problems.length > 0)
        throw new CheckFailed(
          `${problems.length === 1 ? '1 problem needs' : `${problems.length} problems need`} an operator.`
        )
    })
}

export function addWhy(program: Command): void {
  program
    .command('why')
    .argument('[peer]', 'the name of a peer, its id, or the end of its id (default: the local peer)')
    .description(
      'Explains for each version what the peer is waiting for. An upgrade must pass four checks, called gates: trust, health, limit and schedule. For each failing (closed) gate, the command shows what and which peers block the upgrade. The command also lists methods that have failed since the peer started.'
    )
    .examples('instar why', 'instar why berlin --data ./one')
    .run(async (io, peer: string | undefined, options: PeerOptions) => {
      const why = await withPeer(options, io, async client =>
        client.why(peer === undefined ? undefined : resolvePeer(peer, await client.wholeStatus()))
      )
      io.result(why, () => whyText(why, io, io.now()))
    })
}

interface At {
  readonly peer: string
  readonly class: string
  readonly running: number
  /** The phase that the peer announces for the version. Absent if the peer has committed the version or does not know it. */
  readonly phase: Phase | undefined
  readonly reason: string | undefined
}

/** Prints how far a version has come at all admitted peers. */
async function showRollOut(asked: number | 'newest', options: Options, io: Io): Promise<void> {
  const status = await withPeer(options, io, async client => client.wholeStatus())
  const version = asked === 'newest' ? status.newest : asked
  if (version > status.newest)
    throw new InstarError('UnknownVersion', `Version ${version} is not known here; the newest is ${status.newest}.`)
  // Ignore announcements from peers that are not admitted (R21).
  const admitted = status.peers.filter(each => each.admitted)
  const all = [self(status, version), ...admitted.map(peer => phaseAt(peer, version))]
  all.sort((a, b) => urgency(a, version) - urgency(b, version))

  const peers = options.peers === true ? all : all.slice(0, peerRowsMax)
  const running = all.filter(each => each.running >= version).length
  const states = statesOf(all.filter(each => each.running < version))
  const title = status.versions.find(each => each.version === version)?.title
  const needed = status.needed.filter(each => each.version <= version)
  io.result({ version, title, running, peersCount: all.length, states, peers, needed }, () => [
    `v${version}${title === undefined ? '' : ` ${title}`}: ${running} of ${all.length} peers run it or a later one${stateCounts(states)}.`,
    '',
    inPages(peers, page => table(page, version, io)),
    ...(peers.length === all.length ? [] : [`and ${all.length - peers.length} more: instar status ${version} --peers`]),
    ...needed.flatMap(each => ['', neededText(each)])
  ])
}

function self(status: PeerStatus, version: number): At {
  return phaseAt({ ...status, running: status.running.version }, version)
}

function phaseAt(peer: Pick<PeerStatus['peers'][number], 'peer' | 'class' | 'running' | 'versions'>, version: number) {
  const at = peer.versions.find(each => each.version === version)
  return { peer: peer.peer, class: peer.class, running: peer.running, phase: at?.phase, reason: at?.reason }
}

function urgency({ phase, running }: At, version: number): number {
  if (phase !== undefined && isFailurePhase(phase)) return 0
  if (phase !== undefined && occupiesLimit(phase)) return 1
  return running < version ? 2 : 3
}

/** Counts the peers in each state. A peer that does not know the version yet is waiting. */
function statesOf(peers: readonly At[]): Readonly<Record<string, number>> {
  const counts: Record<string, number> = {}
  for (const { phase = 'known' } of peers) counts[stateOf(phase)] = (counts[stateOf(phase)] ?? 0) + 1
  return counts
}

function stateCounts(states: Readonly<Record<string, number>>): string {
  const words = Object.entries(states).map(([state, count]) => `${count} ${state}`)
  return words.length === 0 ? '' : `; ${words.join(', ')}`
}

function table(peers: readonly At[], version: number, output: Output): Lines {
  const rows = peers.map(each => [
    shortPeer(each.peer),
    each.class,
    `v${each.running}`,
    stateText(phaseOf(each, version), output),
    detailOf({ ...each, phase: phaseOf(each, version) }) ?? ''
  ])
  return output.table(['PEER', 'CLASS', 'RUNS', 'STATE', 'REASON'], rows)
}

/** Peers announce a phase only until the upgrade has ended. So a peer that runs the version and announces no phase has committed it. */
function phaseOf({ phase, running }: At, version: number): Phase {
  return phase ?? (running >= version ? 'committed' : 'known')
}

/** Describes which peers and callers still need an old version, and when the peer will retire it (§14). */
function neededText(needed: NeededVersion): Lines {
  const { version, reason, peers, peersCount, callers, callersCount, lastUse, quietUntil, retiredBy } = needed
  const lines = [`v${version} is still served here: ${reason}.`]
  for (const { peer, class: name, floor, countsUntil } of peers)
    lines.push(
      `  peer ${shortPeer(peer)} ${name ?? ''} needs v${floor} and later; if it stays silent, it is ignored from ${countsUntil}`
    )
  if (peersCount > peers.length) lines.push(`  and ${peersCount - peers.length} more peers`)
  for (const { peer, class: name, calls, last } of callers)
    lines.push(`  called by ${shortPeer(peer)} (${name ?? 'not a peer'}), ${calls} times, last at ${last}`)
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

const recentMax = 8
/** Maximum number of peers shown by `--watch`. Output that is taller than the terminal would lose its first lines. */
const peerRowsWatched = 10

/**
 * Shows the status of a peer until the peer stops. On a terminal, the status is redrawn in place. Otherwise the command prints the phase
 * of the newest version, and then a line for each event.
 */
async function watchStatus(client: ControlClient, io: Io): Promise<void> {
  const recent: string[] = []
  const page = io.isJson ? undefined : await io.openPage?.()
  let status: Lines = ''
  const lineOf = createEventLines(io)
  for await (const event of client.events()) {
    if (!io.isJson) await io.names.refresh(client)
    const text = lineOf(status === '' ? toNewestPhase(event) : event)
    if (io.isJson) io.result(event, () => '')
    else if (page === undefined && text !== undefined) io.line(text)
    if (text !== undefined) recent.push(text)
    if (recent.length > recentMax) recent.shift()
    if (event.type === 'status') status = statusText(event.status, io, io.now(), peerRowsWatched)
    page?.draw([status, '', ...recent])
  }
  page?.close()
  io.line('The peer has stopped.')
}

/**
 * Converts a status event to a phase event for the newest version. A script that starts watching late thus still sees the current phase,
 * instead of waiting for it forever.
 */
function toNewestPhase(event: ControlEvent): ControlEvent {
  const newest = event.type === 'status' ? event.status.versions.at(-1) : undefined
  if (newest === undefined) return event
  const { version, phase, reason } = newest
  return { type: 'phase', at: event.at, version, phase, ...defined({ reason }) }
}
