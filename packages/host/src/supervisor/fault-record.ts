import { type CallError, type CallErrorCode, omitUndefined, setAndEvictOldest } from '@instar/formats'
import type { FacadeDescription, SimulationObjectFailure } from '@instar/simulator-runtime/peer'
import { toDisplayedVersion, type HostExitDiagnosis } from './host-exit-diagnosis.js'
import type { HostCallHeader } from '@instar/driver'
import type { HostProcess } from './host-process.js'

/** A failure of one method at one version, for `instar why`. Repeated failures of the same kind are counted. */
export interface MethodFault {
  readonly className: string
  readonly version: number
  readonly role: FacadeDescription['role'] | undefined
  /** The name of the failed method, or an empty string if unknown. */
  readonly method: string
  /** The error code that the callers got, or the way in which the host process ended. */
  readonly kind: string
  readonly count: number
  readonly lastWallMs: number
  readonly cause: string
  readonly caller?: string
}

/** The maximum number of recorded failures. Above it, the oldest failure is dropped. */
const faultsMax = 50

/** Records the failures since the peer started. The record survives restarts of the host process. */
export class MethodFaultLog {
  readonly #wallMs: () => number
  readonly #faults = new Map<string, MethodFault>()

  constructor(wallMs: () => number) {
    this.#wallMs = wallMs
  }

  add(fault: Omit<MethodFault, 'count' | 'lastWallMs'>): void {
    const key = `${fault.version} ${fault.method} ${fault.kind}`
    const count = (this.#faults.get(key)?.count ?? 0) + 1
    setAndEvictOldest(this.#faults, key, { ...fault, count, lastWallMs: this.#wallMs() }, faultsMax)
  }

  /** Returns the newest failure first. */
  list(): readonly MethodFault[] {
    return [...this.#faults.values()].reverse()
  }
}

/**
 * A timeout is blamed on the service if the call ran for at least this fraction of its time limit. The fraction is below 1 because the
 * caller's timer starts, and so expires, before this peer's timer.
 */
const timeoutBlameFraction = 0.75
const reportedMax = 100
const faultCodes: ReadonlySet<CallErrorCode> = new Set(['OutOfContract', 'OutgoingCallInCommand', 'TooManyHops'])
const faultKinds = { stalled: 'HostStalled', memory: 'OutOfMemory', crashed: 'HostCrashed' } as const

/** Reports failures of the service's code, with class, version and method. */
export class FaultReporter {
  readonly #report: (fault: Omit<MethodFault, 'count' | 'lastWallMs'>) => void
  readonly #reported = new Set<string>()

  constructor(report: (fault: Omit<MethodFault, 'count' | 'lastWallMs'>) => void) {
    this.#report = report
  }

  /** Reports a call's error if the service's code is at fault (§15), or if the call missed its deadline. */
  reportCallFailure(
    { className, revision, method, remainingMs }: HostCallHeader,
    error: CallError,
    elapsedMs: number,
    host: HostProcess | undefined
  ): void {
    const isLate = error.code === 'DeadlineExceeded' && elapsedMs >= remainingMs * timeoutBlameFraction
    if (!isLate && !faultCodes.has(error.code)) return
    const role = host?.facades.find(each => each.revision === revision)?.role
    const cause = isLate ? `it did not answer within ${Math.round(remainingMs)} ms` : error.detail.message
    this.#report({
      className,
      version: toDisplayedVersion(revision, host?.plan),
      role,
      method,
      kind: error.code,
      cause
    })
  }

  /**
   * Reports that a simulation object has failed. If the host has withdrawn that object's version, the failure is counted only once,
   * although every restarted host reports it again.
   */
  reportSimulationFailure(host: HostProcess, { revision, role, cause, by }: SimulationObjectFailure): void {
    const className = host.facades.find(each => each.revision === revision)?.className ?? host.plan.className
    if (role === 'past' && by !== undefined)
      return this.#report({ className, version: revision, role, method: by.method, kind: 'SimulationFailed', cause })
    const key = `${revision} ${cause}`
    if (this.#reported.has(key)) return
    if (this.#reported.size >= reportedMax) this.#reported.clear()
    this.#reported.add(key)
    this.#report({ className, version: revision, role, method: '', kind: 'Withdrawn', cause })
  }

  reportHostExit({ blame, kind, cause, by }: HostExitDiagnosis, { plan }: HostProcess): void {
    if (kind === undefined || blame === undefined) return
    const { className, revision, role, method } = blame
    this.#report({
      className,
      version: toDisplayedVersion(revision, plan),
      role,
      method,
      kind: faultKinds[kind],
      cause,
      ...omitUndefined({ caller: by?.caller })
    })
  }
}
