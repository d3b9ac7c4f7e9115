import { InstarError, isFailurePhase, occupiesLimit, type Phase } from '@instar/core'
import type { PeerStatus } from '@instar/node/control'
import type { Command } from '../command.js'
import { withPeer } from '../control/connect.js'
import type { Output } from '../io.js'
import { addPeerOptions, type PeerOptions } from '../options/common.js'
import { parseVersion } from '../options/numbers.js'
import type { Lines } from '../output/lines.js'
import { shortPeer } from '../output/peer-name.js'
import { neededText } from '../output/needed-text.js'
import { colourPhase, inPages, peerRowsMax } from '../output/status-text.js'

interface Options extends PeerOptions {
  readonly peers?: true
}

interface At {
  readonly peer: string
  readonly class: string
  readonly running: number
  /** The phase that the peer announces for the version. Absent if the peer has committed the version or does not know it. */
  readonly phase: Phase | undefined
  readonly reason: string | undefined
}

export function addUpgradeStatus(upgrade: Command): void {
  const command = upgrade
    .command('status')
    .argument('[version]', 'the version (default: the newest)', parseVersion)
    .summary('show the progress of an upgrade at all peers')
    .description(
      `Shows how many peers already run a version, and how many are in each earlier phase of the upgrade. The command lists up to ${peerRowsMax} peers, and says which phase each is in and why. Failed and upgrading peers come first. For each older version that the local peer still serves, the command also shows who needs that version, and when the local peer will stop serving it.`
    )
    .option('--peers', 'list every peer')
    .examples('instar upgrade status 2', 'instar upgrade status 2 --peers --json')
    .run(async (io, asked: number | undefined, options: Options) => {
      const status = await withPeer(options, io, async client => client.wholeStatus())
      const version = asked ?? status.newest
      if (version > status.newest)
        throw new InstarError('UnknownVersion', `Version ${version} is not known here; the newest is ${status.newest}.`)
      // Ignore announcements from peers that are not admitted (R21).
      const admitted = status.peers.filter(each => each.admitted)
      const all = [self(status, version), ...admitted.map(peer => phaseAt(peer, version))]
      all.sort((a, b) => urgency(a, version) - urgency(b, version))

      const peers = options.peers === true ? all : all.slice(0, peerRowsMax)
      const running = all.filter(each => each.running >= version).length
      const phases = phasesOf(all.filter(each => each.running < version))
      const title = status.versions.find(each => each.version === version)?.title
      const needed = status.needed.filter(each => each.version <= version)
      io.result({ version, title, running, peersCount: all.length, phases, peers, needed }, () => [
        `v${version}${title === undefined ? '' : ` ${title}`}: ${running} of ${all.length} peers run it or a later one${phaseCounts(phases)}.`,
        '',
        inPages(peers, page => table(page, version, io)),
        ...(peers.length === all.length
          ? []
          : [`and ${all.length - peers.length} more: instar upgrade status ${version} --peers`]),
        ...needed.flatMap(each => ['', neededText(each)])
      ])
    })
  addPeerOptions(command)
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

/** Counts the peers in each phase. Peers without an announced phase count as `unknown`. */
function phasesOf(peers: readonly At[]): Readonly<Record<string, number>> {
  const counts: Record<string, number> = {}
  for (const { phase = 'unknown' } of peers) counts[phase] = (counts[phase] ?? 0) + 1
  return counts
}

function phaseCounts(phases: Readonly<Record<string, number>>): string {
  const words = Object.entries(phases).map(([phase, count]) => `${count} ${phase}`)
  return words.length === 0 ? '' : `; ${words.join(', ')}`
}

function table(peers: readonly At[], version: number, output: Output): Lines {
  const rows = peers.map(each => [
    shortPeer(each.peer),
    each.class,
    `v${each.running}`,
    phaseWords({ phase: each.phase, isDone: each.running >= version }, output),
    each.reason ?? ''
  ])
  return output.table(['PEER', 'CLASS', 'RUNS', 'PHASE', 'REASON'], rows)
}

/** Peers announce a phase only until the upgrade has ended. So a peer that runs the version and announces no phase has committed it. */
function phaseWords({ phase, isDone }: { phase: Phase | undefined; isDone: boolean }, output: Output): string {
  if (phase !== undefined) return colourPhase(phase, output)
  return isDone ? 'settled' : 'not known'
}
