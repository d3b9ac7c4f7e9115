// The failure detector. It finds out which members are up, and sends no traffic while nothing changes (§13).
//
// Pings detect dead connections. A peer that loses a member suspects that this member is down, and perhaps others that were reachable only
// through it. The peer then begins a roll call: it requests the list of present members from its neighbours, which forward the request to
// theirs. Each peer responds with itself, its neighbours and all names that it receives. A member that appears in no response is marked
// silent.
//
// Responses only add names, so a malicious peer cannot make a member look silent. For a cooldown period after a roll call, a peer responds
// from that roll call's result, so a malicious peer cannot cause a flood. Such a response states its age. A suspicion stays open until a
// roll call has only responses that are newer than the suspicion.

/** A message of a roll call: a request for the present members, a response that lists them, or both. */
export interface RollCallMessage {
  /** Whether the message is a request: the sender has begun a roll call, and wants the complete list of present members. */
  readonly asks: boolean
  /** The short names (peer id suffixes) of the members that are up. */
  readonly present: readonly string[]
  /**
   * The age of the oldest evidence that the members in `present` are up. Absent if the list is only the sender's current view and not the
   * result of a roll call. The receiver must not forward such a list.
   */
  readonly ageMs?: number | undefined
}

/** The state and callbacks that {@link RollCall} needs from the local peer. */
export interface RollCallInit {
  readonly self: string
  /** The time between two calls of `tick`. */
  readonly tickMs: number
  readonly monoMs: () => number
  /** Returns all other peers of the roster. */
  readonly known: () => readonly string[]
  readonly neighbours: () => ReadonlySet<string>
  readonly isMember: (neighbour: string) => boolean
  readonly isLive: (peer: string) => boolean
  /** Sends a message, which may get lost. */
  readonly send: (neighbour: string, message: RollCallMessage) => void
  readonly onResult: (present: readonly string[], absent: readonly string[]) => void
}

/**
 * The durations of a roll call, in ticks. After a lost connection, the peer waits `patience` ticks for a reconnect. The roll call then
 * collects responses for `answers` ticks, and each hop takes one tick.
 */
export const rollCallTicks = { patience: 10, answers: 20 }
/** The cooldown between two roll calls grows with the number of members, because the traffic of a roll call does too. */
const cooldownTicksPerMember = 0.03
/** The interval of routine roll calls, which run without a lost connection. They correct a wrong liveness status that all peers share. */
export const routineRollCallIntervalMs = 6 * 3_600_000
/**
 * Roll calls identify a member by this many trailing characters of its peer id. If two members collide, a dead one can look alive, but a
 * live one never looks dead.
 */
export const shortNameLength = 6
const shortNameOf = (peer: string): string => peer.slice(-shortNameLength)

interface Round {
  /**
   * `peers` are the peers that this roll call checks. `missing` holds the short names (peer id suffixes) of the peers that no response has
   * listed yet.
   */
  readonly peers: readonly string[]
  readonly missing: Set<string>
  readonly present: string[]
  /** The short names of members that this peer treats as present, but does not include in its responses to other peers. */
  readonly excused: Set<string>
  readonly asked: Set<string>
  /** The length of the cooldown, which begins at `sinceMs`. During the cooldown, this peer responds to new requests with this roll call's result. */
  readonly restMs: number
  /** The time of the oldest evidence in this roll call that a member is present. */
  sinceMs: number
  ticksLeft: number
  isAnswered: boolean
}

/**
 * A neighbour that has requested the list of present members. The first `sentCount` names of the list have been sent to it. `skipped` holds
 * the names that the neighbour has itself reported, which need not be sent back.
 */
interface Requester {
  sentCount: number
  ticksLeft: number
  readonly skipped: Set<string>
}

/** The roll call state machine of one peer. It does no I/O and has no timer. */
export class RollCall {
  readonly #init: RollCallInit
  /**
   * The peers that are suspected to be down, until a roll call settles it. Each entry holds the times at which the peer was first and last
   * suspected.
   */
  readonly #suspicions = new Map<string, { readonly firstMs: number; readonly lastMs: number }>()
  readonly #requesters = new Map<string, Requester>()
  readonly #requestingStrangers = new Set<string>()
  #round: Round | undefined
  #notBeforeMs: number

  constructor(init: RollCallInit) {
    this.#init = init
    this.#notBeforeMs = init.monoMs()
  }

  /**
   * Schedules a roll call, because the connection to `peer` was lost. Call it without an argument if this peer's own view of the live
   * members may be wrong.
   */
  suspect(peer = this.#init.self): void {
    const lastMs = this.#init.monoMs()
    this.#suspicions.set(peer, { firstMs: this.#suspicions.get(peer)?.firstMs ?? lastMs, lastMs })
  }

  /** Prevents the running roll call from marking a peer absent, because other evidence shows that the peer is up. */
  exemptPeer(peer: string): void {
    if (this.#round?.missing.has(shortNameOf(peer)) === true) this.#round.excused.add(shortNameOf(peer))
  }

  /**
   * Handles a neighbour's message. A stranger's request is served from this peer's current list of live members. A stranger can neither
   * begin a roll call nor report members as present.
   */
  receive(from: string, { asks, present, ageMs }: RollCallMessage): void {
    if (!this.#init.isMember(from)) {
      if (asks) this.#requestingStrangers.add(from)
      return
    }
    const nowMs = this.#init.monoMs()
    if (asks) this.#requesters.set(from, { sentCount: 0, ticksLeft: rollCallTicks.answers, skipped: new Set() })
    const begins = asks && nowMs >= Math.max(this.#cooldownUntilMs(), this.#notBeforeMs)
    if (begins) this.#begin()
    const round = this.#round
    if (round !== undefined && round.ticksLeft > 0 && present.length > 0) {
      round.isAnswered = true
      // Cap the age that the sender reports, because this peer forwards that age. A malicious peer could otherwise report a number so large
      // that the forwarded message becomes invalid.
      round.sinceMs = Math.min(round.sinceMs, nowMs - Math.min(ageMs ?? 0, routineRollCallIntervalMs))
      const skipped = this.#requesters.get(from)?.skipped
      for (const name of present) {
        if (ageMs === undefined) this.exemptPeer(name)
        else if (round.missing.delete(name)) round.present.push(name)
        if (skipped !== undefined && skipped.size <= round.peers.length) skipped.add(name)
      }
    }
    if (begins) this.#send()
  }

  /**
   * Begins, continues or ends a roll call. Call it every `tickMs`. Durations are measured in ticks instead of clock time, so that a roll
   * call does not time out while the process is suspended.
   */
  tick(): void {
    const round = this.#round
    if (round !== undefined && round.ticksLeft > 0) {
      if (--round.ticksLeft === 0) this.#end(round)
    } else if (this.#isDue()) this.#begin()
    this.#send()
    for (const [peer, requester] of this.#requesters) if (--requester.ticksLeft < 0) this.#requesters.delete(peer)
    if (this.#requestingStrangers.size === 0) return
    const { self, known, isLive, send } = this.#init
    const present = [self, ...known().filter(isLive)].map(shortNameOf)
    for (const peer of this.#requestingStrangers) send(peer, { asks: false, present })
    this.#requestingStrangers.clear()
  }

  get #gracePeriodMs(): number {
    return rollCallTicks.patience * this.#init.tickMs
  }

  #cooldownUntilMs(): number {
    return this.#round === undefined ? -Infinity : this.#round.sinceMs + this.#round.restMs
  }

  #isDue(): boolean {
    let firstMs = this.#notBeforeMs + routineRollCallIntervalMs
    for (const [peer, suspicion] of this.#suspicions) {
      if (this.#init.neighbours().has(peer)) this.#suspicions.delete(peer)
      else firstMs = Math.min(firstMs, suspicion.firstMs)
    }
    // Wait a little longer than the cooldown, so that it has ended at all other peers too.
    const dueMs = Math.max(firstMs, this.#cooldownUntilMs()) + this.#gracePeriodMs
    return this.#init.monoMs() >= Math.max(dueMs, this.#notBeforeMs)
  }

  #begin(): void {
    const { self, known, neighbours, tickMs, monoMs } = this.#init
    const peers = known()
    const missing = new Set(peers.map(shortNameOf))
    const present = [shortNameOf(self), ...[...neighbours()].map(shortNameOf).filter(name => missing.delete(name))]
    const restMs = tickMs * Math.max(rollCallTicks.answers, cooldownTicksPerMember * peers.length)
    this.#round = {
      peers,
      missing,
      present,
      restMs,
      excused: new Set(),
      asked: new Set(),
      sinceMs: monoMs(),
      ticksLeft: rollCallTicks.answers,
      isAnswered: false
    }
    // A forged age in a response would end the cooldown early, so `#notBeforeMs` also limits the average rate of roll calls. Because only
    // the average is limited, a peer that joined this roll call late can still take part in the next one.
    this.#notBeforeMs = Math.max(this.#notBeforeMs + restMs, monoMs() + this.#gracePeriodMs / 2)
    for (const requester of this.#requesters.values()) requester.sentCount = 0
  }

  #send(): void {
    const round = this.#round
    if (round === undefined) return
    const { neighbours, isMember, send, monoMs } = this.#init
    // Also send the request to neighbours that connect during the roll call, unless the cooldown is about to end. They would forward the
    // request, and a request that arrives after the cooldown begins another roll call.
    const isEarly = round.asked.size === 0 || monoMs() < this.#cooldownUntilMs() - this.#gracePeriodMs / 2
    const candidates = round.ticksLeft > rollCallTicks.patience / 2 && isEarly ? [...neighbours()] : []
    const unasked = new Set(candidates.filter(peer => !round.asked.has(peer) && isMember(peer)))
    for (const peer of new Set([...unasked, ...this.#requesters.keys()])) {
      const requester = this.#requesters.get(peer)
      const present = requester === undefined ? [] : takeUnsentNames(round, requester)
      const asks = unasked.has(peer)
      if (asks) round.asked.add(peer)
      if (asks || present.length > 0) send(peer, { asks, present, ageMs: Math.round(monoMs() - round.sinceMs) })
    }
  }

  #end({ peers, missing, excused, sinceMs, isAnswered }: Round): void {
    const { neighbours, isMember, onResult } = this.#init
    // If no neighbour has responded, this peer's own link is probably congested or has just reconnected. Discard the result, and repeat the
    // roll call.
    if (!isAnswered && [...neighbours()].some(isMember)) return this.suspect()
    for (const [peer, { lastMs }] of this.#suspicions) if (lastMs <= sinceMs) this.#suspicions.delete(peer)
    const isAbsent = (peer: string): boolean =>
      missing.has(shortNameOf(peer)) && !excused.has(shortNameOf(peer)) && !neighbours().has(peer)
    const { present = [], absent = [] } = Object.groupBy(peers, peer => (isAbsent(peer) ? 'absent' : 'present'))
    onResult(present, absent)
  }
}

/**
 * Returns the names that a neighbour has not received yet, and marks them as sent. This peer's own name is never skipped, so that each
 * request gets a response.
 */
function takeUnsentNames({ present }: Round, requester: Requester): string[] {
  const unsent = present.slice(requester.sentCount).filter(name => name === present[0] || !requester.skipped.has(name))
  requester.sentCount = present.length
  requester.skipped.clear()
  return unsent
}
