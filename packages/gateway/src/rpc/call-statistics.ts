import { setAndEvictOldest } from '@instar/formats'
import type { CallHeader, CallOutcome } from '@instar/rpc'
import { isBuiltInMethod } from '@instar/simulator-runtime/codec'

export interface CallStatisticsInit {
  /** Returns the newest version that this peer knows. */
  readonly newest: () => number
  /** Runs after a call to the given version was executed (§14), at most once a second per version. */
  readonly onUse?: ((version: number) => void) | undefined
  readonly monoMs: () => number
  readonly wallMs: () => number
}

interface CallCount {
  readonly version: number
  readonly method: string
  readonly outcome: CallOutcome
  readonly count: number
}

interface VersionCounts {
  calls: number
  disallowed: number
  /** Counts the faults of the service. Mistakes of callers, declared errors and retryable errors are left out. */
  errors: number
}

interface Caller {
  readonly peer: string
  lastMs: number
  calls: number
}

interface VersionRecord {
  readonly methods: Map<string, Map<CallOutcome, number>>
  /** The recent callers, with the most recent one last. */
  readonly callers: Map<string, Caller>
  lastCaller: Caller | undefined
  useReportedMs: number
}

/** The maximum number of peers that one call can pass through. The limit stops call loops before they overload the peers. */
export const hopsMax = 32
/** Callers can send arbitrary method names. Beyond these limits, calls are counted under an empty name, so that memory stays bounded. */
const methodNameLimits = { methodsPerVersion: 256, versions: 256 }
/** The number of recent callers that are kept for each version. */
const callersMax = 64
const useReportIntervalMs = 1000

/**
 * These outcomes prove that the method ran. A call with any other outcome does not count as use of its version, so it cannot keep an old
 * version from being retired (§14).
 */
const executedOutcomes: ReadonlySet<CallOutcome> = new Set([
  'ok',
  'Failed',
  'OutOfContract',
  'OutgoingCallInCommand',
  'TooManyHops'
])
const serviceErrorOutcomes: ReadonlySet<CallOutcome> = new Set([
  'OutOfContract',
  'OutgoingCallInCommand',
  'SessionLost',
  'AnswerTooOld',
  'DeadlineExceeded'
])

/** Counts all calls to this peer since its start. The status, the metrics, the load and the retirement of versions all use these counts. */
export class CallStatistics {
  readonly #init: CallStatisticsInit
  readonly #versions = new Map<number, VersionRecord>()

  constructor(init: CallStatisticsInit) {
    this.#init = init
  }

  /** Records a completed or rejected call, or `count` equal ones. Callers can send arbitrary versions, so all unknown versions are counted as version 0. */
  add(
    caller: string,
    { version, method, hops = 0 }: Pick<CallHeader, 'version' | 'method' | 'hops'>,
    outcome: CallOutcome,
    count = 1
  ): void {
    const record = this.#ensureVersionRecord(outcome === 'ok' || version <= this.#init.newest() ? version : 0)
    const outcomes = this.#ensureOutcomeCounts(record, method)
    outcomes.set(outcome, (outcomes.get(outcome) ?? 0) + count)
    // Clients read the contract and open sessions automatically, so these calls do not count as use of the version.
    if (executedOutcomes.has(outcome) && hops <= hopsMax && !isBuiltInMethod(method))
      this.#addUse(version, record, caller, count)
  }

  /** Records that a caller uses a version even though it makes no call, for example because it has an open subscription. */
  addUse(caller: string, version: number): void {
    this.#addUse(version, this.#ensureVersionRecord(version), caller, 0)
  }

  /** Yields the number of calls for each version, method and outcome. */
  *entries(): Iterable<CallCount> {
    for (const [version, { methods }] of this.#versions)
      for (const [method, outcomes] of methods)
        for (const [outcome, count] of outcomes) yield { version, method, outcome, count }
  }

  /** Returns the total numbers of calls, disallowed calls and errors for each known version. */
  countPerVersion(): Readonly<Record<string, VersionCounts>> {
    const sums: Record<string, VersionCounts> = {}
    for (const { version, outcome, count } of this.entries()) {
      if (version === 0) continue
      const sum = (sums[version] ??= { calls: 0, disallowed: 0, errors: 0 })
      sum.calls += count
      if (outcome === 'Disallowed') sum.disallowed += count
      else if (serviceErrorOutcomes.has(outcome)) sum.errors += count
    }
    return sums
  }

  /** Returns the callers that have used a version, most recent first. */
  listRecentCallers(version: number): ReadonlyArray<Readonly<Caller>> {
    return Array.from(this.#versions.get(version)?.callers.values() ?? [], each => ({ ...each })).reverse()
  }

  #ensureVersionRecord(version: number): VersionRecord {
    let record = this.#versions.get(version)
    if (record === undefined) {
      record = { methods: new Map(), callers: new Map(), lastCaller: undefined, useReportedMs: -Infinity }
      this.#versions.set(version, record)
    }
    return record
  }

  #ensureOutcomeCounts(record: VersionRecord, method: string): Map<CallOutcome, number> {
    const known = record.methods.get(method)
    if (known !== undefined) return known
    const isFull =
      record.methods.size >= methodNameLimits.methodsPerVersion || this.#versions.size > methodNameLimits.versions
    if (isFull && method !== '') return this.#ensureOutcomeCounts(record, '')
    const outcomes = new Map<CallOutcome, number>()
    record.methods.set(method, outcomes)
    return outcomes
  }

  #addUse(version: number, record: VersionRecord, peer: string, calls: number): void {
    if (record.lastCaller?.peer !== peer) {
      record.lastCaller = record.callers.get(peer) ?? { peer, lastMs: 0, calls: 0 }
      setAndEvictOldest(record.callers, peer, record.lastCaller, callersMax)
    }
    record.lastCaller.lastMs = this.#init.wallMs()
    record.lastCaller.calls += calls
    const nowMs = this.#init.monoMs()
    if (nowMs - record.useReportedMs < useReportIntervalMs) return
    record.useReportedMs = nowMs
    this.#init.onUse?.(version)
  }
}
