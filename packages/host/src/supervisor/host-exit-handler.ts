import {
  CallError,
  computeBackoffMs,
  type FailedCall,
  type HostPlan,
  isAnonymousCaller,
  setAndEvictOldest,
  stripTimerCallerPrefix
} from '@instar/formats'
import type { CallGate } from './call-gate.js'
import type { FaultReporter } from './fault-record.js'
import { diagnoseHostExit, didCallCrashHost, type HostExitDiagnosis } from './host-exit-diagnosis.js'
import type { HostProcess } from './host-process.js'
import { toModuleKey } from '../protocol/host-protocol.js'
import type { HostProcessExit } from '../protocol/watchdog-report.js'
import type { HostCallHeader } from '@instar/driver'

/** Handles the exits of host processes. It determines which code or call was at fault, settles the in-flight calls, and may ban a caller. */
export class HostExitHandler {
  readonly bans: MethodBans
  readonly #gate: CallGate
  readonly #faults: FaultReporter
  readonly #diagnoses = new WeakMap<HostProcess, HostExitDiagnosis>()
  #servingCode = ''

  constructor(gate: CallGate, faults: FaultReporter, bans: MethodBans) {
    this.bans = bans
    this.#gate = gate
    this.#faults = faults
  }

  /** Lifts the bans if the new host runs different code, because the methods were banned for bugs in the old code. */
  recordServingPlan({ object, past, future }: HostPlan): void {
    const code = [object, ...past, ...future].map(toModuleKey).join(' ')
    if (code !== this.#servingCode) this.bans.clear()
    this.#servingCode = code
  }

  diagnosisOf(host: HostProcess): HostExitDiagnosis | undefined {
    return this.#diagnoses.get(host)
  }

  /**
   * Determines why a host process exited, and fails or resends its in-flight calls. If a call crashed the host, its caller may be banned
   * from that method.
   */
  handle(host: HostProcess, exit: HostProcessExit, wasServing: boolean): HostExitDiagnosis {
    const { plan, facades, channel } = host
    const diagnosis = diagnoseHostExit(exit, plan, facades, this.#gate.listInFlightCalls(channel))
    // Ignore the exit of a host that was not serving calls. The peer stopped that host, so the service's code is not at fault.
    if (wasServing) {
      this.#faults.reportHostExit(diagnosis, host)
      if (diagnosis.culprit !== undefined) this.bans.add(diagnosis.culprit, diagnosis.words)
    }
    this.#gate.handleHostExit(channel, call => didCallCrashHost(diagnosis, call), diagnosis.words)
    this.#diagnoses.set(host, diagnosis)
    return diagnosis
  }
}

interface MethodBansInit {
  /** Whether the version that serves this contract revision is committed, which means that it has passed its trial. */
  readonly isCommitted: (revision: number) => boolean
  /** Returns monotonic milliseconds. */
  readonly now: () => number
}

const firstBanMs = 30_000
/** The maximum duration of a ban. The peer detects a crash loop from three crashes in ten minutes, so a longer ban would hide such a loop. */
const banMsMax = 4 * 60_000
const bansMax = 1024

interface Ban {
  readonly cause: string
  readonly count: number
  readonly until: number
}

/**
 * Bans a caller from a method after the caller's call has crashed the host process. Each further ban lasts twice as long as the previous
 * one.
 *
 * Bans apply only at committed versions, because a ban would hide the faults of a version that can still be rolled back. Callers without a
 * token are never banned, because they all share one caller name.
 */
export class MethodBans {
  readonly #init: MethodBansInit
  readonly #bans = new Map<string, Ban>()

  constructor(init: MethodBansInit) {
    this.#init = init
  }

  checkCall(call: HostCallHeader): CallError | undefined {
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
    if (!this.#init.isCommitted(call.revision) || isAnonymousCaller(stripTimerCallerPrefix(call.caller))) return
    const count = (this.#bans.get(keyOf(call))?.count ?? 0) + 1
    const until = this.#init.now() + computeBackoffMs({ retryMinMs: firstBanMs, retryMaxMs: banMsMax }, count)
    setAndEvictOldest(this.#bans, keyOf(call), { cause, count, until }, bansMax)
  }

  /** Lifts all bans. Call it when the host switches to different code. */
  clear(): void {
    this.#bans.clear()
  }
}

function keyOf({ revision, method, caller }: FailedCall): string {
  return `${revision} ${method} ${caller}`
}
