import { CallError, originalCaller, setNewest } from '@instar/core'
import type { HostCallHeader } from './host-port.js'
import type { Running } from './served-call.js'

export interface MethodBansInit {
  /** Whether a caller has a certificate, or is exempt for another reason; see `isVouchedCaller`. */
  readonly isVouched: (caller: string) => boolean
  /** Returns monotonic milliseconds. */
  readonly now: () => number
}

const firstMs = 30_000
/**
 * The maximum duration of two kinds of ban: a ban on one caller, and a ban on a version that a simulation object serves. These bans can be
 * long, because other callers and versions are unaffected.
 */
const longestMs = 6 * 3_600_000
/**
 * The maximum time for which all callers without a certificate are banned from a method of the running version. It is short, because these
 * callers have no other version to use.
 */
const longestForAllMs = 10 * 60_000
/** Once this many callers have crashed the host, the ban covers all callers without a certificate. */
const callersMax = 3
const bansMax = 1024

interface Ban {
  readonly cause: string
  readonly lengthMs: number
  readonly until: number
}

interface GeneralBan {
  readonly callers: Set<string>
  /** The ban that covers all callers without a certificate. Undefined until enough different callers have crashed the host. */
  readonly ban: Ban | undefined
}

/**
 * Bans methods whose calls crashed the host process.
 *
 * - At first, only the caller that crashed the host is banned from the method.
 * - After three such callers, the ban covers all callers without a certificate, because an attacker can create new identities at no cost.
 *   If a simulation object serves the version, this wider ban covers all of the version's methods.
 * - Each repeated ban lasts twice as long as the previous one.
 */
export class MethodBans {
  readonly #init: MethodBansInit
  /** Bans of single callers. The key consists of revision, method and caller. */
  readonly #callerBans = new Map<string, Ban>()
  /** Bans on all callers without a certificate, keyed by revision and method. A ban on a whole version is keyed by revision alone. */
  readonly #generalBans = new Map<string, GeneralBan>()

  constructor(init: MethodBansInit) {
    this.#init = init
  }

  refuse({ revision, method, caller, isProbe }: HostCallHeader): CallError | undefined {
    const { now, isVouched } = this.#init
    // Return early in the usual case of no bans, because building the keys would slow down every call.
    if (this.#callerBans.size === 0 && this.#generalBans.size === 0) return undefined
    if (isProbe === true) return undefined
    const own = this.#callerBans.get(keyOf(revision, method, caller))
    if (this.#isInForce(own)) {
      const retryAfterMs = Math.ceil(own.until - now())
      const message = `${method} is banned for this caller for ${seconds(retryAfterMs)}, because its last call ended the host process: ${own.cause}`
      return new CallError('MethodBanned', { message, retryAfterMs })
    }
    const general = [keyOf(revision, method), keyOf(revision)]
      .map(key => this.#generalBans.get(key)?.ban)
      .find(ban => this.#isInForce(ban))
    if (general === undefined || isVouched(originalCaller(caller))) return undefined
    const retryAfterMs = Math.ceil(general.until - now())
    const message = `${method} is banned for callers without a certificate for ${seconds(retryAfterMs)}, because calls of several of them ended the host process: ${general.cause}`
    return new CallError('Busy', { message, retryAfterMs })
  }

  /** Bans a call. @param call - the call that crashed the host. `caller` is omitted if only the method is known. */
  add({ revision, method, caller }: Running & { readonly caller?: string }, cause: string, isFuture: boolean): void {
    if (caller !== undefined) {
      const key = keyOf(revision, method, caller)
      setNewest(this.#callerBans, key, this.#prolong(this.#callerBans.get(key), cause, longestMs), bansMax)
    }
    const key = isFuture ? keyOf(revision) : keyOf(revision, method)
    const general = this.#generalBans.get(key) ?? { callers: new Set(), ban: undefined }
    if (caller !== undefined && general.callers.size < callersMax) general.callers.add(originalCaller(caller))
    const isForAll = caller === undefined || general.callers.size === callersMax
    const maxMs = isFuture ? longestMs : longestForAllMs
    const next = isForAll ? { ...general, ban: this.#prolong(general.ban, cause, maxMs) } : general
    setNewest(this.#generalBans, key, next, bansMax)
  }

  /** Lifts all bans. Call it when the host switches to different code. */
  clear(): void {
    this.#callerBans.clear()
    this.#generalBans.clear()
  }

  #isInForce(ban: Ban | undefined): ban is Ban {
    return ban !== undefined && ban.until > this.#init.now()
  }

  #prolong(before: Ban | undefined, cause: string, maxMs: number): Ban {
    const lengthMs = before === undefined ? firstMs : Math.min(maxMs, before.lengthMs * 2)
    return { cause, lengthMs, until: this.#init.now() + lengthMs }
  }
}

function keyOf(revision: number, ...rest: readonly string[]): string {
  return [revision, ...rest].join(' ')
}

function seconds(ms: number): string {
  return `${Math.ceil(ms / 1000)} s`
}
