const mebibyte = 1024 * 1024

/** Limits for all channels of a process together. Higher limits allow more calls and slower readers, and cost memory. */
export type CallerLimits = Readonly<Record<keyof typeof defaultCallerLimits, number>>

const defaultCallerLimits = Object.freeze({
  /** Maximum concurrent calls per caller, across all of the caller's channels. Further calls fail with `Busy`. */
  servingMax: 1024,
  /**
   * Limit on concurrent calls across all callers. Once it is reached, only callers below their fair share may start calls. The fair share
   * is this limit divided by the number of callers.
   */
  servingAllMax: 8192,
  /**
   * Maximum bytes held for one caller: arguments of running calls, unsent responses and incomplete frames. If a caller exceeds the limit by
   * not reading its responses, its channels are closed.
   */
  bytesMax: 128 * mebibyte,
  /** Maximum bytes held for all callers together. Above this limit, the caller that uses the most bytes loses its channels. */
  bytesAllMax: 256 * mebibyte
})

/** The part of a caller's quota that one channel uses. */
export interface ChannelQuota {
  /** Reserves a quota slot for one call, or returns false if no slot is free. Call `endCall` to release the slot. */
  tryBeginCall(): boolean
  endCall(): void
  /**
   * Reports how many bytes the channel currently holds. If a limit is then exceeded, the channels of one caller are closed, and this
   * channel may be among them.
   */
  reportHeldBytes(bytes: number): void
  /** Call this when the channel has ended. Running calls keep their quota slots until they finish. */
  close(): void
}

interface CallerUsage {
  running: number
  bytes: number
  readonly channels: Map<ChannelQuota, { bytes: number; readonly cut: (reason: string) => void }>
}

/** The limits of {@link CallerQuotas}, and a listener that is notified when a caller exceeds them. */
export interface CallerQuotasInit {
  readonly limits?: Partial<CallerLimits>
  /** Called when a call is refused (`Busy`) or the channels of a caller are closed (`SlowReader`). */
  readonly onRefused?: (caller: string, reason: 'Busy' | 'SlowReader') => void
}

/**
 * Enforces per-caller and total limits. Opening more channels does not raise a caller's quota, and many slow readers together cannot
 * exhaust memory.
 */
export class CallerQuotas {
  readonly #init: CallerQuotasInit
  readonly #limits: CallerLimits
  readonly #callers = new Map<string, CallerUsage>()
  #running = 0
  #bytes = 0

  constructor(init: CallerQuotasInit) {
    this.#init = init
    this.#limits = { ...defaultCallerLimits, ...init.limits }
  }

  /** Registers a channel of this caller. @param cut closes the channel when its caller exceeds a byte limit */
  open(name: string, cut: (reason: string) => void): ChannelQuota {
    const caller = this.#callers.get(name) ?? { running: 0, bytes: 0, channels: new Map() }
    this.#callers.set(name, caller)
    const held = { bytes: 0, cut }
    const grow = (by: number): void => {
      held.bytes += by
      caller.bytes += by
      this.#bytes += by
    }
    const share: ChannelQuota = {
      tryBeginCall: () => {
        if (!this.#mayBegin(caller)) {
          this.#init.onRefused?.(name, 'Busy')
          return false
        }
        caller.running++
        this.#running++
        return true
      },
      endCall: () => {
        caller.running--
        this.#running--
        this.#removeIfUnused(name, caller)
      },
      reportHeldBytes: now => {
        const by = now - held.bytes
        if (by === 0 || !caller.channels.has(share)) return
        grow(by)
        if (by > 0) this.#enforceByteLimits(name, caller)
      },
      close: () => {
        grow(-held.bytes)
        caller.channels.delete(share)
        this.#removeIfUnused(name, caller)
      }
    }
    caller.channels.set(share, held)
    return share
  }

  #mayBegin(caller: CallerUsage): boolean {
    if (caller.running >= this.#limits.servingMax) return false
    return (
      this.#running < this.#limits.servingAllMax ||
      caller.running < Math.floor(this.#limits.servingAllMax / this.#callers.size)
    )
  }

  #cutOff(name: string, caller: CallerUsage, why: string): void {
    this.#init.onRefused?.(name, 'SlowReader')
    for (const { cut } of [...caller.channels.values()])
      cut(`${name} holds ${caller.bytes} bytes of answers and calls: ${why}`)
  }

  #enforceByteLimits(name: string, caller: CallerUsage): void {
    if (caller.bytes > this.#limits.bytesMax)
      this.#cutOff(name, caller, `at most ${this.#limits.bytesMax} are kept for one caller`)
    if (this.#bytes <= this.#limits.bytesAllMax) return
    let most: [string, CallerUsage] = [name, caller]
    for (const each of this.#callers) if (each[1].bytes > most[1].bytes) most = each
    this.#cutOff(...most, 'memory is low, and this caller uses the most')
  }

  #removeIfUnused(name: string, caller: CallerUsage): void {
    if (caller.channels.size === 0 && caller.running === 0) this.#callers.delete(name)
  }
}
