import { CallError, originalCaller, setNewest, type FailedCall } from '@instar/core'
import { isAnonymousCaller } from '../protocol/envelope.js'
import type { HostCallHeader } from '../protocol/host-port.js'

export interface MethodBansInit {
  /** Whether committed code answers the calls at this contract revision. */
  readonly isCommitted: (revision: number) => boolean
  /** Returns monotonic milliseconds. */
  readonly now: () => number
}

const firstMs = 30_000
/** A longer ban would hide that a version keeps crashing, which takes three crashes in ten minutes. */
const longestMs = 4 * 60_000
const bansMax = 1024

interface Ban {
  readonly cause: string
  readonly lengthMs: number
  readonly until: number
}

/**
 * Bans a caller from a method after its call has crashed the host process. Each repeated ban lasts twice as long.
 *
 * Only committed versions are protected, because a ban would hide the faults of a version that can still be rolled back. Callers without a
 * token share one name, so they are never banned.
 */
export class MethodBans {
  readonly #init: MethodBansInit
  readonly #bans = new Map<string, Ban>()

  constructor(init: MethodBansInit) {
    this.#init = init
  }

  refuse(call: HostCallHeader): CallError | undefined {
    // Return early in the usual case of no bans, because building the key would slow down every call.
    if (this.#bans.size === 0 || call.isProbe === true) return undefined
    const ban = this.#bans.get(keyOf(call))
    if (ban === undefined || !this.#init.isCommitted(call.revision)) return undefined
    const retryAfterMs = Math.ceil(ban.until - this.#init.now())
    if (retryAfterMs <= 0) return undefined
    const message = `${call.method} is banned for this caller for ${Math.ceil(retryAfterMs / 1000)} s, because its last call ended the host process: ${ban.cause}`
    return new CallError('MethodBanned', { message, retryAfterMs })
  }

  /** Records a call that has crashed the host. */
  add(call: FailedCall, cause: string): void {
    if (!this.#init.isCommitted(call.revision) || isAnonymousCaller(originalCaller(call.caller))) return
    const before = this.#bans.get(keyOf(call))
    const lengthMs = before === undefined ? firstMs : Math.min(longestMs, before.lengthMs * 2)
    setNewest(this.#bans, keyOf(call), { cause, lengthMs, until: this.#init.now() + lengthMs }, bansMax)
  }

  /** Lifts all bans. Call it when the host switches to different code. */
  clear(): void {
    this.#bans.clear()
  }
}

function keyOf({ revision, method, caller }: FailedCall): string {
  return `${revision} ${method} ${caller}`
}
