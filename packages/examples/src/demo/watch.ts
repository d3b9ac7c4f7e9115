import type { ControlEvent, LocalPeer, PeerStatus } from '@instar/local-network'
import { messageOf, unlessAborted, shortPeer } from '@instar/core'

export interface WatchedPeer {
  readonly name: string
  /** The last characters of the peer id, as shown in messages that explain why a peer is waiting. */
  readonly shortId: string
  readonly state: 'starting' | 'running' | 'killed' | 'stopped'
  readonly status: PeerStatus | undefined
  /**
   * The time at which version 2 first entered each phase at this peer, in milliseconds since 1970. All peers run on one machine, so their
   * times can be compared.
   */
  readonly firstSeen: ReadonlyMap<string, number>
  /** How long calls had to wait while the peer replaced its host process. */
  readonly pausesMs: { readonly introduction?: number; readonly upgrade?: number }
  readonly phase: string
  readonly reason: string
}

const version = 2

/** In these phases, the peer's most recent pause was for loading version 2 ahead of the upgrade. */
const introducedPhases: ReadonlySet<string> = new Set(['probation', 'introduced', 'waiting'])
/** In these phases, the peer's most recent pause was for the upgrade to version 2. */
const upgradedPhases: ReadonlySet<string> = new Set(['trial', 'committed'])

type Writable<T> = { -readonly [K in keyof T]: T[K] }
type Entry = Writable<Omit<WatchedPeer, 'firstSeen' | 'pausesMs'>> & {
  firstSeen: Map<string, number>
  pausesMs: Writable<WatchedPeer['pausesMs']>
}

export class Watch {
  readonly #entries = new Map<string, Entry>()
  readonly #eventListeners: ((peer: WatchedPeer, event: ControlEvent) => void)[] = []
  readonly #changeListeners = new Set<() => void>()

  get peers(): readonly WatchedPeer[] {
    return [...this.#entries.values()]
  }

  of(name: string): Entry {
    const entry = this.#entries.get(name)
    if (entry === undefined) throw new Error(`the peer ${name} is unknown: call expect first`)
    return entry
  }

  expect(name: string): void {
    const entry = { name, shortId: '', status: undefined, firstSeen: new Map<string, number>(), pausesMs: {} }
    this.#entries.set(name, { ...entry, state: 'starting', phase: '', reason: '' })
    this.#changed()
  }

  follow(peer: LocalPeer): void {
    const entry = this.of(peer.name)
    entry.state = 'running'
    entry.shortId = shortPeer(peer.id)
    void this.#followEvents(entry, peer)
    this.#changed()
  }

  mark(name: string, state: WatchedPeer['state']): void {
    this.of(name).state = state
    this.#changed()
  }

  /**
   * Waits for a condition.
   *
   * @throws Error on timeout, with `what` and each peer's last status. If the signal aborts, throws the abort reason
   */
  async until(
    what: string,
    condition: () => boolean,
    { timeoutMs, signal }: { timeoutMs: number; signal: AbortSignal }
  ): Promise<void> {
    const met = Promise.withResolvers<undefined>()
    const look = (): void => (condition() ? met.resolve(undefined) : undefined)
    const timer = setTimeout(() => {
      const seen = this.peers.map(each => `${each.name} ${each.state} ${each.phase} ${each.reason}`).join('; ')
      met.reject(new Error(`${what}: not within ${timeoutMs / 1000} s. Last seen: ${seen}`))
    }, timeoutMs)
    this.#changeListeners.add(look)
    look()
    await unlessAborted(met.promise, signal).finally(() => {
      clearTimeout(timer)
      this.#changeListeners.delete(look)
    })
  }

  /** Calls the listener for each event, after the status of the peer has been updated. */
  onEvent(listener: (peer: WatchedPeer, event: ControlEvent) => void): void {
    this.#eventListeners.push(listener)
  }

  #changed(): void {
    for (const listener of this.#changeListeners) listener()
  }

  #take(entry: Entry, event: ControlEvent): void {
    if (event.type === 'phase' && event.version === version) {
      entry.phase = event.phase
      entry.reason = event.reason ?? ''
      if (!entry.firstSeen.has(event.phase)) entry.firstSeen.set(event.phase, Date.parse(event.at))
    }
    if (event.type === 'status') takeStatus(entry, event.status)
    for (const listener of this.#eventListeners) listener(entry, event)
    this.#changed()
  }

  async #followEvents(entry: Entry, peer: LocalPeer): Promise<void> {
    try {
      for await (const event of peer.control.events()) this.#take(entry, event)
    } catch (thrown) {
      // A broken event stream is expected if the peer was killed, but is an error if the peer is still running.
      if (peer.running) entry.reason = `the event stream failed: ${messageOf(thrown)}`
    }
    this.#changed()
  }
}

function takeStatus(entry: Entry, status: PeerStatus): void {
  entry.status = status
  const shown = status.versions.find(each => each.version === version)
  if (shown === undefined) return
  entry.phase = shown.phase
  entry.reason = shown.reason ?? ''
  const { lastPauseMs } = shown
  if (lastPauseMs === undefined) return
  if (introducedPhases.has(shown.phase)) entry.pausesMs.introduction ??= lastPauseMs
  if (upgradedPhases.has(shown.phase)) entry.pausesMs.upgrade ??= lastPauseMs
}
