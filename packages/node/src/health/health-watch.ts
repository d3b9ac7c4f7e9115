import {
  defined,
  classAt,
  originalCaller,
  trialPolicy,
  type CallError,
  type CallErrorCode,
  type CallFigures,
  type Fact,
  type PeerState
} from '@instar/core'
import type { HostCallHeader } from '../host/host-port.js'
import { CallWindow, type CallerAccount } from './call-window.js'

/**
 * Counts successful and failed calls to the service. During the trial of a new version, reports the numbers to the core, which decides
 * whether the version is healthy (§15).
 */
export interface HealthWatch {
  /**
   * Returns the caller's counters, or undefined if the call is not counted. Get the counters when the host receives the call, so that the
   * answer is attributed to the version that handled it.
   */
  accountOf(header: Pick<HostCallHeader, 'revision' | 'caller' | 'isProbe'>): CallerAccount | undefined
  /** Counts the answer to a call. `code` is the code of its error, if it failed. */
  answered(account: CallerAccount, code?: CallErrorCode): void
  changed(): void
  stop(): void
}

export interface HealthWatchInit {
  readonly state: () => Readonly<PeerState>
  readonly input: (fact: Fact) => void
  /** Returns monotonic milliseconds. */
  readonly now: () => number
}

const reportEveryMs = 1000
/** The delay before an error is reported, so that a burst of errors causes only one report. */
const errorDelayMs = 100

/** The error codes that indicate a bug in the class (§15). `Failed` is excluded, because it is a normal answer defined by the contract. */
const faults: ReadonlySet<CallErrorCode> = new Set(['OutOfContract', 'OutgoingCallInCommand'])

/** Returns the code under which an error counts. An HTTP status from 500 is a fault, although it travels as `Failed`. */
export function healthCodeOf({ code, detail }: CallError): CallErrorCode {
  return (detail.http?.status ?? 0) >= 500 ? 'OutOfContract' : code
}

export function createHealthWatch({ state, input, now }: HealthWatchInit): HealthWatch {
  const window = new CallWindow(now)
  /** The version that is being measured. Undefined before the first call of `changed`. */
  let measured: { version: number; round: number; isTrial: boolean } | undefined
  let before: CallFigures | undefined
  let revision = 0
  let countFromMs = 0
  let hasChanged = false
  let soon: NodeJS.Timeout | undefined

  const timer = setInterval(() => {
    window.rotate()
    if (hasChanged) report()
  }, reportEveryMs).unref()

  function report(): void {
    clearTimeout(soon)
    soon = undefined
    hasChanged = false
    if (measured?.isTrial !== true) return
    const { version, round } = measured
    const figures = window.figures()
    const answered = window.answered()
    input({ fact: 'health', version, round, figures, answered, ...defined({ before }) })
  }

  function reportSoon(ms: number): void {
    soon ??= setTimeout(report, ms).unref()
  }

  /** Starts counting calls for another version or trial attempt. After an upgrade, the old version's counts are kept as the baseline. */
  function measure(next: NonNullable<typeof measured>): void {
    const isSuccessor = measured !== undefined && next.version > measured.version
    if (next.isTrial && isSuccessor) before = window.figures()
    else if (measured?.version !== next.version) before = undefined
    measured = next
    window.clear()
    const { waitMs } = trialPolicy(state(), next.version)
    countFromMs = next.isTrial && waitMs > 0 ? now() + waitMs : 0
    if (next.isTrial) reportSoon(0)
  }

  return {
    accountOf(header) {
      // Calls to newer versions are answered by simulation objects, so they say nothing about the health of the running version.
      if (header.revision > revision || header.isProbe === true || (countFromMs > 0 && now() < countFromMs))
        return undefined
      return window.accountOf(originalCaller(header.caller))
    },
    answered(account, code) {
      if (code !== undefined && code !== 'Failed') {
        if (!faults.has(code)) return
        account.errors++
        if (measured?.isTrial === true) reportSoon(errorDelayMs)
      }
      account.calls++
      hasChanged = true
    },
    changed() {
      const { lineage, log, running, versions } = state()
      if (lineage === undefined) return
      const trial = versions.get(running)?.trial
      const next = { version: running, round: trial?.round ?? 0, isTrial: trial !== undefined }
      if (measured?.version === next.version && measured.round === next.round && measured.isTrial === next.isTrial)
        return
      revision = classAt(log, lineage, running).revision
      if (measured?.version === next.version && !next.isTrial) measured = next
      else measure(next)
    },
    stop() {
      clearInterval(timer)
      clearTimeout(soon)
    }
  }
}
