import { TokenBuckets } from '@instar/formats'
import { syncLimits } from '../overlay/limits.js'
import type { RejectionCounter } from '../overlay/rejection-counter.js'

export interface InboundSyncLimiterInit {
  readonly limits?: Partial<typeof syncLimits>
  readonly refusals: RejectionCounter | undefined
  readonly now: () => number
}

/** A sync exchange that another peer has started and that this peer is serving. */
export interface InboundSyncExchange {
  /** Counts the bytes sent to the other peer. @throws Error if they exceed the rate limit for that peer */
  countSentBytes(bytes: number): void
  end(): void
}

interface Slot {
  readonly peer: string
  readonly isAdmitted: boolean
  readonly beganMs: number
  readonly cut: (cause: Error) => void
}

/**
 * Limits incoming sync exchanges, per peer and in total. Each running exchange occupies one of a fixed number of slots. When all slots are
 * taken, a new exchange evicts the oldest one, provided that the oldest has run for several seconds. Slow readers therefore cannot block
 * other peers.
 *
 * Some slots are reserved for connections that this peer dialled. An admitted peer's exchange evicts a stranger's exchange without that
 * delay. Otherwise strangers could occupy all slots, and a peer that returns after being offline would not learn of failed upgrades.
 */
export class InboundSyncLimiter {
  readonly #init: InboundSyncLimiterInit
  readonly #limits: typeof syncLimits
  readonly #slots = new Set<Slot>()
  readonly #exchanges: TokenBuckets
  readonly #bytes: TokenBuckets

  constructor(init: InboundSyncLimiterInit) {
    this.#init = init
    this.#limits = { ...syncLimits, ...init.limits }
    const { servedPerMinute, servedAtOnce, servedBytesPerMinute, servedBytesAtOnce } = this.#limits
    const { now } = init
    this.#exchanges = new TokenBuckets({ perSecond: servedPerMinute / 60, atOnce: servedAtOnce, now })
    this.#bytes = new TokenBuckets({ perSecond: servedBytesPerMinute / 60, atOnce: servedBytesAtOnce, now })
  }

  /**
   * @param dialled - whether this peer opened the connection
   * @param cut - aborts the exchange when it is evicted to make room for a new exchange
   * @returns undefined if the exchange is refused
   */
  begin(
    peer: string,
    dialled: boolean,
    cut: (cause: Error) => void,
    isAdmitted = false
  ): InboundSyncExchange | undefined {
    const rejection = this.#findRejectionReason(peer, dialled, isAdmitted)
    if (rejection !== undefined) {
      this.#init.refusals?.count('sync', rejection, peer)
      return undefined
    }
    const slot = { peer, isAdmitted, beganMs: this.#init.now(), cut }
    this.#slots.add(slot)
    return {
      countSentBytes: bytes => {
        if (this.#bytes.spend(peer, bytes) === 0) return
        this.#init.refusals?.count('sync', 'TooMuch', peer)
        throw new Error('the peer has used up its download quota for now')
      },
      end: () => void this.#slots.delete(slot)
    }
  }

  #findRejectionReason(peer: string, dialled: boolean, isAdmitted: boolean): string | undefined {
    const { servedPerPeerMax, servedMax, servedDialledMax } = this.#limits
    const ofPeer = [...this.#slots].filter(each => each.peer === peer).length
    if (ofPeer >= servedPerPeerMax) return 'Busy'
    if (!this.#exchanges.take(peer)) return 'TooOften'
    const free = servedMax - this.#slots.size
    if (free > (dialled ? 0 : servedDialledMax)) return undefined
    return this.#evictSlowest(isAdmitted) ? undefined : 'Busy'
  }

  #evictSlowest(isForAdmitted: boolean): boolean {
    const isSlow = ({ beganMs }: Slot): boolean => this.#init.now() - beganMs >= this.#limits.servedLongMs
    const slowest = [...this.#slots].find(each => isSlow(each) || (isForAdmitted && !each.isAdmitted))
    if (slowest === undefined) return false
    this.#slots.delete(slowest)
    this.#init.refusals?.count('sync', 'Slow', slowest.peer)
    slowest.cut(new Error('another exchange needs the slot'))
    return true
  }
}
