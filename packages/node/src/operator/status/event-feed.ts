import type { PeerState, VersionProgress } from '@instar/core'
import {
  fullTextOf,
  omitUndefined,
  type Phase,
  reasonCodeOf,
  setAndEvictOldest,
  type ReasonOrText
} from '@instar/formats'
import type { ControlEvent } from '../schema/events.js'
import type { NeighbourStatus, PeerStatus } from '../schema/status.js'
import { listDisplayedVersions } from './update-progress.js'
import { toDisplayPhase } from './format-status.js'

/** All changes within this interval are combined into one status event. */
const statusEveryMs = 100
/**
 * The minimum interval between events in which only the explanation of a phase has changed. That text can change with every announcement.
 */
const reasonsEveryMs = 5000
/** To suppress duplicates, the feed remembers the last event about each peer, for at most this many peers. */
const trackedPeersMax = 1000

export interface ControlEventFeedInit {
  readonly state: () => Readonly<PeerState>
  readonly status: () => PeerStatus
  readonly explain: (progress: VersionProgress) => ReasonOrText | undefined
  readonly wallMs: () => number
  readonly monoMs: () => number
}

/**
 * Sends events to the clients of the control API. Instead of reacting to each announcement, the feed builds one shared status at a limited
 * rate and compares it with the previous status. This keeps the cost low even in a large network.
 */
export class ControlEventFeed {
  readonly #init: ControlEventFeedInit
  readonly #listeners = new Set<(event: ControlEvent) => void>()
  readonly #phases = new Map<number, { readonly phase: Phase; readonly reason: string | undefined }>()
  readonly #peers = new Map<string, string>()
  #statusFingerprint = ''
  #dueMs = 0
  #reasonsDueMs = 0
  #timer: NodeJS.Timeout | undefined

  constructor(init: ControlEventFeedInit) {
    this.#init = init
  }

  subscribe(listener: (event: ControlEvent) => void): () => void {
    this.#listeners.add(listener)
    // Send a new status soon. The client may have read the status before it subscribed, and that status may be outdated.
    this.#statusFingerprint = ''
    return () => this.#listeners.delete(listener)
  }

  send(event: ControlEvent): void {
    this.#send(event)
    this.statusChanged()
  }

  changed(): void {
    if (this.#listeners.size > 0) this.#reportPhases(false)
    this.statusChanged()
  }

  statusChanged(): void {
    if (this.#listeners.size > 0)
      this.#timer ??= setTimeout(
        () => this.#sendChanges(),
        Math.max(statusEveryMs, this.#dueMs - this.#init.monoMs())
      ).unref()
  }

  close(): void {
    clearTimeout(this.#timer)
  }

  #send(event: ControlEvent): void {
    for (const listener of this.#listeners) listener(event)
  }

  #now(): string {
    return new Date(this.#init.wallMs()).toISOString()
  }

  #reportPhases(areReasonsDue: boolean): void {
    for (const progress of listDisplayedVersions(this.#init.state())) {
      const { version, phase: own } = progress
      const reported = this.#phases.get(version)
      // This method runs after each event, so compute a reason only if it is needed. Users see some halted versions as waiting.
      if (!areReasonsDue && reported?.phase === own && own !== 'halted') continue
      const why = this.#init.explain(progress)
      const phase = toDisplayPhase({ phase: own, code: reasonCodeOf(why) })
      const reason = fullTextOf(why)
      if (reported?.phase === phase && (reported.reason === reason || !areReasonsDue)) continue
      if (reported?.phase === phase) this.#reasonsDueMs = this.#init.monoMs() + reasonsEveryMs
      this.#phases.set(version, { phase, reason })
      this.#send({ type: 'phase', at: this.#now(), version, phase, ...omitUndefined({ reason }) })
    }
  }

  readonly #reportPeer = (peer: NeighbourStatus): void => {
    const shown = computePeerFingerprint(peer)
    if (this.#peers.get(peer.peer) === shown) return
    setAndEvictOldest(this.#peers, peer.peer, shown, trackedPeersMax)
    this.#send({ type: 'peer', at: this.#now(), peer })
  }

  #sendChanges(): void {
    this.#timer = undefined
    this.#dueMs = this.#init.monoMs() + statusIntervalMs(this.#init.state().roster.size)
    this.#reportPhases(this.#init.monoMs() >= this.#reasonsDueMs)
    const seen = this.#init.status()
    seen.peers.forEach(this.#reportPeer)
    const fingerprint = computeStatusFingerprint(seen)
    if (fingerprint === this.#statusFingerprint) return
    this.#statusFingerprint = fingerprint
    this.#send({ type: 'status', at: this.#now(), status: seen })
  }
}

/**
 * Returns the time between two status events. The interval grows with the number of peers, because the status then changes more often and
 * takes longer to build. In a large network the interval grows more slowly, because the status only counts additional peers instead of
 * listing them.
 */
function statusIntervalMs(knownPeers: number): number {
  return Math.max(statusEveryMs, Math.min(100 * (knownPeers - 4), 5000), knownPeers)
}

/** Serializes another peer's fields for change detection. Explanatory texts are left out, because they change too often. */
function computePeerFingerprint({ running, versions, reachable, admitted }: NeighbourStatus): string {
  return JSON.stringify([running, versions.map(({ version, phase }) => [version, phase]), reachable, admitted])
}

/** Serializes the status for change detection, without constantly changing values such as the uptime. */
function computeStatusFingerprint({
  host,
  peers,
  callsPerVersion: _,
  audit: _audit,
  clock: _clock,
  ...rest
}: PeerStatus): string {
  const { uptimeMs: _uptime, heldCalls: _held, stateBytes: _bytes, ...steady } = host
  return JSON.stringify([rest, steady, peers.map(({ lastHeardMs: _heard, ...peer }) => peer)])
}
