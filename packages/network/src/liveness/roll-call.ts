// How peers find out which members are up, without any traffic while nothing happens (§13).
//
// Pings probe the connections. A peer that loses a member suspects that it is down, and perhaps others behind it. The peer then begins a
// roll call: it asks its neighbours who is present, and they ask theirs. Each peer answers with itself, its neighbours and all names that
// it receives. A member that is in no answer is silent.
//
// Answers only add names, so a liar cannot make a member look silent. A peer that has had a roll call recently answers from that one, so
// a liar cannot cause a flood. Such an answer states its age, and a suspicion stays open until a roll call has only later answers.

/** A question, an answer, or both. */
export interface RollCallMessage {
  /** The sender has begun a roll call, and wants all names from the start. */
  readonly asks: boolean
  /** The short names of members that are up. */
  readonly present: readonly string[]
  /** The age of the oldest evidence for these names. Absent if they are only the sender's current view, which must not be passed on. */
  readonly ageMs?: number | undefined
}

/** What a roll call needs of its peer. */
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

/** A suspicion waits `patience` ticks for the peer to reconnect. A roll call then collects answers for `answers` ticks, one per hop. */
export const rollCallTicks = { patience: 10, answers: 20 }
/** The bytes of a roll call grow with the network, so the time between two roll calls grows too. */
const restTicksPerMember = 0.03
/** A rare roll call without a suspicion corrects any mistake on which all peers agree. */
export const routineRollCallMs = 6 * 3_600_000
/** A short name is the end of a peer id. If two members share one, the dead one looks alive, and never the other way round. */
export const shortNameLength = 6
const shortNameOf = (peer: string): string => peer.slice(-shortNameLength)

interface Round {
  /** The peers that this roll call judges, and the short names of those that are in no answer yet. */
  readonly peers: readonly string[]
  readonly missing: Set<string>
  readonly present: string[]
  /** The names that count as present only at this peer. */
  readonly excused: Set<string>
  readonly asked: Set<string>
  /** For this long after `sinceMs`, questions are answered from this roll call. */
  readonly restMs: number
  /** The time of the oldest evidence. */
  sinceMs: number
  ticksLeft: number
  isAnswered: boolean
}

/** A neighbour that has asked. It has got the first `sentCount` names, and has itself sent those in `skipped`. */
interface Asker {
  sentCount: number
  ticksLeft: number
  readonly skipped: Set<string>
}

/** One peer's part in roll calls. It has no socket and no timer. */
export class RollCall {
  readonly #init: RollCallInit
  /** When each open suspicion arose, by the peer that has caused it. */
  readonly #suspicions = new Map<string, { readonly firstMs: number; readonly lastMs: number }>()
  readonly #askers = new Map<string, Asker>()
  readonly #askingStrangers = new Set<string>()
  #round: Round | undefined
  #notBeforeMs: number

  constructor(init: RollCallInit) {
    this.#init = init
    this.#notBeforeMs = init.monoMs()
  }

  /** Demands a roll call, because a neighbour is lost. Without an argument, the reason is a doubt about this peer's own view. */
  suspect(peer = this.#init.self): void {
    const lastMs = this.#init.monoMs()
    this.#suspicions.set(peer, { firstMs: this.#suspicions.get(peer)?.firstMs ?? lastMs, lastMs })
  }

  /** Keeps the running roll call from finding a peer absent, because there is other evidence of its life. */
  excuse(peer: string): void {
    if (this.#round?.missing.has(shortNameOf(peer)) === true) this.#round.excused.add(shortNameOf(peer))
  }

  /** Handles a message of a neighbour. Strangers get this peer's view, but can neither begin a roll call nor answer one. */
  receive(from: string, { asks, present, ageMs }: RollCallMessage): void {
    if (!this.#init.isMember(from)) {
      if (asks) this.#askingStrangers.add(from)
      return
    }
    const nowMs = this.#init.monoMs()
    if (asks) this.#askers.set(from, { sentCount: 0, ticksLeft: rollCallTicks.answers, skipped: new Set() })
    const begins = asks && nowMs >= Math.max(this.#restsUntilMs(), this.#notBeforeMs)
    if (begins) this.#begin()
    const round = this.#round
    if (round !== undefined && round.ticksLeft > 0 && present.length > 0) {
      round.isAnswered = true
      // This peer passes the age on. Without a limit, a liar could make it too large for a valid message.
      round.sinceMs = Math.min(round.sinceMs, nowMs - Math.min(ageMs ?? 0, routineRollCallMs))
      const skipped = this.#askers.get(from)?.skipped
      for (const name of present) {
        if (ageMs === undefined) this.excuse(name)
        else if (round.missing.delete(name)) round.present.push(name)
        if (skipped !== undefined && skipped.size <= round.peers.length) skipped.add(name)
      }
    }
    if (begins) this.#send()
  }

  /** Begins, continues or ends a roll call. Call it every `tickMs`. Durations count ticks, so that a suspended process misses no answer. */
  tick(): void {
    const round = this.#round
    if (round !== undefined && round.ticksLeft > 0) {
      if (--round.ticksLeft === 0) this.#end(round)
    } else if (this.#isDue()) this.#begin()
    this.#send()
    for (const [peer, asker] of this.#askers) if (--asker.ticksLeft < 0) this.#askers.delete(peer)
    if (this.#askingStrangers.size === 0) return
    const { self, known, isLive, send } = this.#init
    const present = [self, ...known().filter(isLive)].map(shortNameOf)
    for (const peer of this.#askingStrangers) send(peer, { asks: false, present })
    this.#askingStrangers.clear()
  }

  get #patienceMs(): number {
    return rollCallTicks.patience * this.#init.tickMs
  }

  #restsUntilMs(): number {
    return this.#round === undefined ? -Infinity : this.#round.sinceMs + this.#round.restMs
  }

  #isDue(): boolean {
    let firstMs = this.#notBeforeMs + routineRollCallMs
    for (const [peer, suspicion] of this.#suspicions) {
      if (this.#init.neighbours().has(peer)) this.#suspicions.delete(peer)
      else firstMs = Math.min(firstMs, suspicion.firstMs)
    }
    // Wait a little beyond the rest, so that it has ended at all other peers too.
    const dueMs = Math.max(firstMs, this.#restsUntilMs()) + this.#patienceMs
    return this.#init.monoMs() >= Math.max(dueMs, this.#notBeforeMs)
  }

  #begin(): void {
    const { self, known, neighbours, tickMs, monoMs } = this.#init
    const peers = known()
    const missing = new Set(peers.map(shortNameOf))
    const present = [shortNameOf(self), ...[...neighbours()].map(shortNameOf).filter(name => missing.delete(name))]
    const restMs = tickMs * Math.max(rollCallTicks.answers, restTicksPerMember * peers.length)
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
    // A false age ends the rest early. This limit keeps the average rate, but lets a peer that joined late take part in the next roll call.
    this.#notBeforeMs = Math.max(this.#notBeforeMs + restMs, monoMs() + this.#patienceMs / 2)
    for (const asker of this.#askers.values()) asker.sentCount = 0
  }

  #send(): void {
    const round = this.#round
    if (round === undefined) return
    const { neighbours, isMember, send, monoMs } = this.#init
    // Ask new neighbours too, but not so late that their own questions would begin another roll call.
    const isEarly = round.asked.size === 0 || monoMs() < this.#restsUntilMs() - this.#patienceMs / 2
    const candidates = round.ticksLeft > rollCallTicks.patience / 2 && isEarly ? [...neighbours()] : []
    const unasked = new Set(candidates.filter(peer => !round.asked.has(peer) && isMember(peer)))
    for (const peer of new Set([...unasked, ...this.#askers.keys()])) {
      const asker = this.#askers.get(peer)
      const present = asker === undefined ? [] : takeNews(round, asker)
      const asks = unasked.has(peer)
      if (asks) round.asked.add(peer)
      if (asks || present.length > 0) send(peer, { asks, present, ageMs: Math.round(monoMs() - round.sinceMs) })
    }
  }

  #end({ peers, missing, excused, sinceMs, isAnswered }: Round): void {
    const { neighbours, isMember, onResult } = this.#init
    // Without any answer, this peer's own line is probably congested, or has just come back.
    if (!isAnswered && [...neighbours()].some(isMember)) return this.suspect()
    for (const [peer, { lastMs }] of this.#suspicions) if (lastMs <= sinceMs) this.#suspicions.delete(peer)
    const isAbsent = (peer: string): boolean =>
      missing.has(shortNameOf(peer)) && !excused.has(shortNameOf(peer)) && !neighbours().has(peer)
    const { present = [], absent = [] } = Object.groupBy(peers, peer => (isAbsent(peer) ? 'absent' : 'present'))
    onResult(present, absent)
  }
}

/** Returns the names that a neighbour lacks. The first name is always sent, so that each question gets an answer. */
function takeNews({ present }: Round, asker: Asker): string[] {
  const news = present.slice(asker.sentCount).filter(name => name === present[0] || !asker.skipped.has(name))
  asker.sentCount = present.length
  asker.skipped.clear()
  return news
}
