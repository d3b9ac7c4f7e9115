import {
  defined,
  classAt,
  isTimerCaller,
  originalCaller,
  trialPolicy,
  type CallErrorCode,
  type CallFigures,
  type Fact,
  type PeerState
} from '@instar/core'
import { isBuiltInMethod } from '@instar/simulator-runtime/codec'
import type { HostCallHeader } from '../host/host-port.js'
import { CallWindow, type CallerAccount } from './call-window.js'

export interface HealthWatchInit {
  readonly state: () => Readonly<PeerState>
  readonly input: (fact: Fact) => void
  /** Whether a caller is trusted. The calls of trusted callers are also counted on their own. */
  readonly isVouched: (caller: string) => boolean
  /** Returns monotonic milliseconds. */
  readonly now: () => number
}

interface Measured {
  readonly version: number
  readonly round: number
  readonly isTrial: boolean
}

const reportEveryMs = 1000
/** The delay before an error is reported, so that a burst of errors causes only one report. */
const errorDelayMs = 100

/** The error codes that indicate a bug in the class (§15). `Failed` is excluded, because it is a normal answer defined by the contract. */
const faults: ReadonlySet<CallErrorCode> = new Set(['OutOfContract', 'OutgoingCallInCommand'])

/** The HTTP statuses with which a program, or a proxy inside it, says that it is overloaded. */
export const overloadStatuses: ReadonlySet<number | undefined> = new Set([429, 502, 503, 504])

/**
 * Counts successful and failed calls to the service. During the trial of a new version, reports the numbers to the core, which decides
 * whether the version is healthy (§15).
 */
export class HealthWatch {
  readonly #init: HealthWatchInit
  readonly #window: CallWindow
  /** Counts only the calls of trusted callers. In the main window, many strangers could push these callers out. */
  readonly #trustedWindow: CallWindow
  /** Counts only the direct calls of trusted callers. The input of a forwarded call or a timer may come from a stranger (decision 113). */
  readonly #directWindow: CallWindow
  /** The version that is being measured. Undefined before the first call of `changed`. */
  #measured: Measured | undefined
  #before: CallFigures | undefined
  #revision = 0
  #countFromMs = 0
  #hasChanged = false
  #soon: NodeJS.Timeout | undefined
  readonly #timer: NodeJS.Timeout

  constructor(init: HealthWatchInit) {
    this.#init = init
    this.#window = new CallWindow(init.now)
    this.#trustedWindow = new CallWindow(init.now)
    this.#directWindow = new CallWindow(init.now)
    this.#timer = setInterval(() => {
      for (const window of this.#windows) window.rotate()
      if (this.#hasChanged) this.#report()
    }, reportEveryMs).unref()
  }

  /**
   * Returns the caller's counters, or none if the call is not counted. Get the counters when the host receives the call, so that the
   * answer is attributed to the version that handled it.
   */
  accountsOf(
    header: Pick<HostCallHeader, 'revision' | 'method' | 'caller' | 'isProbe' | 'hops'>
  ): readonly CallerAccount[] {
    // Calls to newer versions are answered by simulation objects, so they say nothing about the health of the running version.
    if (
      header.revision > this.#revision ||
      header.isProbe === true ||
      isBuiltInMethod(header.method) ||
      (this.#countFromMs > 0 && this.#init.now() < this.#countFromMs)
    )
      return []
    const caller = originalCaller(header.caller)
    const account = this.#window.accountOf(caller)
    if (!this.#init.isVouched(caller)) return [account]
    const trusted = this.#trustedWindow.accountOf(caller)
    const isForwarded = (header.hops ?? 0) > 0 || isTimerCaller(header.caller)
    return isForwarded ? [account, trusted] : [account, trusted, this.#directWindow.accountOf(caller)]
  }

  /**
   * Counts the answer to a call. `code` is the error code of a failed call. A program's HTTP `status` of 500 or above counts as an error,
   * although the caller gets `Failed`.
   */
  answered(accounts: readonly CallerAccount[], code?: CallErrorCode, status = 0): void {
    const isError = code !== undefined && (code !== 'Failed' || status >= 500)
    if (accounts.length === 0 || (isError && !faults.has(code) && status < 500)) return
    for (const account of accounts) {
      account.calls++
      if (isError) account.errors++
      if (isError && overloadStatuses.has(status)) account.uncertain++
    }
    if (isError && this.#measured?.isTrial === true) this.#reportSoon(errorDelayMs)
    this.#hasChanged = true
  }

  changed(): void {
    const { lineage, log, running, versions } = this.#init.state()
    if (lineage === undefined) return
    const trial = versions.get(running)?.trial
    const next = { version: running, round: trial?.round ?? 0, isTrial: trial !== undefined }
    const measured = this.#measured
    if (measured?.version === next.version && measured.round === next.round && measured.isTrial === next.isTrial) return
    this.#revision = classAt(log, lineage, running).revision
    if (measured?.version === next.version && !next.isTrial) this.#measured = next
    else this.#measure(next)
  }

  stop(): void {
    clearInterval(this.#timer)
    clearTimeout(this.#soon)
  }

  get #windows(): readonly CallWindow[] {
    return [this.#window, this.#trustedWindow, this.#directWindow]
  }

  #report(): void {
    clearTimeout(this.#soon)
    this.#soon = undefined
    this.#hasChanged = false
    if (this.#measured?.isTrial !== true) return
    const { version, round } = this.#measured
    const figures = this.#figures()
    const answered = this.#window.answered()
    this.#init.input({ fact: 'health', version, round, figures, answered, ...defined({ before: this.#before }) })
  }

  #figures(): CallFigures {
    return { ...this.#window.figures(), trusted: this.#trustedWindow.figures(), direct: this.#directWindow.figures() }
  }

  #reportSoon(ms: number): void {
    this.#soon ??= setTimeout(() => this.#report(), ms).unref()
  }

  /** Starts counting calls for another version or trial attempt. After an upgrade, the old version's counts are kept for comparison. */
  #measure(next: Measured): void {
    const isSuccessor = this.#measured !== undefined && next.version > this.#measured.version
    if (next.isTrial && isSuccessor) this.#before = this.#figures()
    else if (this.#measured?.version !== next.version) this.#before = undefined
    this.#measured = next
    for (const window of this.#windows) window.clear()
    const { waitMs } = trialPolicy(this.#init.state(), next.version)
    this.#countFromMs = next.isTrial && waitMs > 0 ? this.#init.now() + waitMs : 0
    if (next.isTrial) this.#reportSoon(0)
  }
}
