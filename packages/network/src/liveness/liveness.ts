import type { Logger } from 'pino'
import type { AnnouncementService } from '../overlay/announcements.js'
import type { Overlay } from '../overlay/overlay.js'
import { RollCallStreams } from './roll-call-streams.js'
import { RollCall, rollCallTicks } from './roll-call.js'

export interface LivenessTrackerInit {
  readonly overlay: Overlay
  readonly announcements: AnnouncementService
  /** The time from the loss of a connection until the roll call that it triggers has ended. */
  readonly lostAfterMs: number
  readonly log: Logger
}

const tickMsMin = 50

/** Tracks in the roster which peers are live and which are silent. It uses this peer's connections, roll calls and syncs (§13). */
export class LivenessTracker {
  readonly #init: LivenessTrackerInit
  readonly #streams: RollCallStreams
  readonly #rollCall: RollCall
  readonly #tickMs: number
  /**
   * The peers that the last roll call has found absent. Until `untilMs`, this peer ignores a neighbour's report that they are live, because
   * the neighbour may not have finished its own roll call yet.
   */
  #justAbsent = { peers: new Set<string>(), untilMs: 0 }
  #timer: NodeJS.Timeout | undefined

  constructor(init: LivenessTrackerInit) {
    const { overlay, announcements, lostAfterMs, log } = init
    this.#init = init
    this.#tickMs = Math.max(tickMsMin, lostAfterMs / (rollCallTicks.patience + rollCallTicks.answers))
    this.#streams = new RollCallStreams(overlay, log)
    this.#rollCall = new RollCall({
      self: overlay.peerId,
      tickMs: this.#tickMs,
      monoMs: () => performance.now(),
      known: () => this.#listPeers(true),
      neighbours: () => overlay.neighbours(),
      isMember: peer => this.#isCertified(peer) && announcements.isAdmitted(peer),
      isLive: peer => announcements.isLive(peer),
      send: (peer, message) => this.#streams.send(peer, message),
      onResult: (present, absent) => {
        const peers = new Set(absent.filter(peer => announcements.isLive(peer)))
        this.#justAbsent = { peers, untilMs: performance.now() + lostAfterMs }
        // Roll calls leave out strangers and revoked peers, so such peers are live only while they are connected.
        const strangers = this.#listPeers(false).filter(peer => !overlay.neighbours().has(peer))
        announcements.setSilence(present, undefined)
        announcements.setSilence([...peers, ...strangers], lostAfterMs)
      }
    })
  }

  /** Starts tracking liveness. Call it before the overlay starts. */
  async start(): Promise<void> {
    const { overlay, announcements } = this.#init
    await this.#streams.start((from, message) => this.#rollCall.receive(from, message))
    overlay.on('neighbour', peer => announcements.setSilence([peer], undefined))
    overlay.on('left', peer => this.#handleLostPeer(peer))
    announcements.onReceived(({ peer }, from) => {
      if (!announcements.isLive(peer)) return
      // A member's own signed announcement shows that it is live, so a running roll call must not find it absent.
      this.#rollCall.exemptPeer(peer)
      // Neither the announcing peer nor the forwarder is connected: the announcement was imported from a file, or the forwarder has left.
      // So treat the peer as lost.
      if (!overlay.neighbours().has(from) && !overlay.neighbours().has(peer)) this.#handleLostPeer(peer)
    })
    this.#timer = setInterval(() => this.#rollCall.tick(), this.#tickMs).unref()
  }

  /** Stops tracking liveness. Call it before the overlay stops, or this peer would treat its own disconnects as failures of its neighbours. */
  stop(): void {
    clearInterval(this.#timer)
    this.#timer = undefined
  }

  /**
   * Handles a member that disagrees with this peer about which peers are silent. Triggers a roll call. Until the roll call ends, the peers
   * in `liveThere`, which that member reports as live, are treated as live.
   */
  handleDisagreement(liveThere: readonly string[]): void {
    const { peers, untilMs } = this.#justAbsent
    const revived = liveThere.filter(peer => !peers.has(peer) || performance.now() >= untilMs)
    for (const peer of revived) this.#rollCall.exemptPeer(peer)
    this.#init.announcements.setSilence(revived, undefined)
    this.#rollCall.suspect()
  }

  #handleLostPeer(peer: string): void {
    if (this.#timer === undefined) return
    // Run a roll call even if the lost peer stopped cleanly, because other members may have been reachable only through that peer.
    if (this.#isCertified(peer)) this.#rollCall.suspect(peer)
    else this.#init.announcements.setSilence([peer], 0)
  }

  #listPeers(isCertified: boolean): string[] {
    return this.#init.announcements
      .listAll()
      .filter(({ admission }) => (admission.by === 'certificate') === isCertified)
      .map(({ statement }) => statement.peer)
  }

  #isCertified(peer: string): boolean {
    return this.#init.announcements.findAnnouncement(peer)?.admission.by === 'certificate'
  }
}
