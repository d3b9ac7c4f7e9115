import {
  buildRehearsalPlans,
  describeInconclusiveVersion,
  findHaltOrFork,
  nextUpgradeVersion,
  type StoredTestResults,
  toStoredTestResults,
  type PeerState,
  type RehearsalHostPlans,
  type RehearsalOutcome
} from '@instar/core'
import { errorToReason, fullTextOf, InstarError, omitUndefined } from '@instar/formats'
import {
  isKilledProcessError,
  type StateRehearsalProgress,
  type StateRehearsalReport,
  type StateRehearsalResult
} from '@instar/driver'
import { assertVersionKnown } from './operator-commands.js'
import type { Engine } from './engine.js'
import { sampleClocks, wallMs } from '../clock.js'

type Plans = Omit<RehearsalHostPlans, 'stateVersion'>

export interface StateRehearsalCoordinatorInit {
  /**
   * Returns a description of the problem if something other than the peer has changed the service's data or Instar's own files. While such
   * a problem exists, failures are not blamed on the version.
   */
  readonly machineProblem: () => string | undefined
  readonly rehearse: (
    plans: Plans,
    signal: AbortSignal,
    onProgress: (progress: StateRehearsalProgress) => void
  ) => Promise<StateRehearsalResult>
  readonly onProgress: (version: number, progress: StateRehearsalProgress) => void
}

interface RunningRehearsal {
  readonly version: number
  /** Identifies the upgrade. The version number is not enough, because two descriptors can share a number after a fork. */
  readonly chainId: string
  readonly isSample: true | undefined
  readonly cancel: AbortController
  readonly result: Promise<StateRehearsalResult>
  waiting: number
  progress: StateRehearsalProgress | undefined
}

/** Tries upgrades on a copy of the state, one at a time. Several callers can wait for the same rehearsal. */
export class StateRehearsalCoordinator {
  readonly #init: StateRehearsalCoordinatorInit
  #running: RunningRehearsal | undefined

  constructor(init: StateRehearsalCoordinatorInit) {
    this.#init = init
  }

  /**
   * Starts a rehearsal, or joins a running rehearsal of the same upgrade. Never rejects.
   *
   * @param signal - aborts when this caller no longer needs the result. The rehearsal is cancelled once all callers have aborted.
   */
  async run(version: number, plans: Plans, signal: AbortSignal): Promise<StateRehearsalResult> {
    const other = this.#running
    // A rehearsal on the complete state also satisfies a caller that asked for a rehearsal on a sample. The reverse is not true.
    const canJoin = other?.chainId === plans.plan.object.chainId && (plans.isSample === true || !other.isSample)
    if (other !== undefined && (!canJoin || other.cancel.signal.aborted))
      return createTransientFailure(
        `The upgrade to version ${other.version} is being rehearsed: try again when that has ended.`
      )
    const mine = other ?? this.#begin(version, plans)
    mine.waiting++
    const gone = Promise.withResolvers<StateRehearsalResult>()
    const leave = (): void => {
      if (--mine.waiting === 0) mine.cancel.abort()
      gone.resolve(createTransientFailure(`The rehearsal of version ${version} was cancelled.`))
    }
    if (signal.aborted) leave()
    else signal.addEventListener('abort', leave, { once: true })
    try {
      return await Promise.race([mine.result, gone.promise])
    } finally {
      signal.removeEventListener('abort', leave)
    }
  }

  get underWay(): { readonly version: number; readonly progress: StateRehearsalProgress | undefined } | undefined {
    return this.#running
  }

  /** Cancels the running rehearsal if `isUnwanted` is true for its version. */
  cancelIf(isUnwanted: (version: number) => boolean): void {
    if (this.#running !== undefined && isUnwanted(this.#running.version)) this.#running.cancel.abort()
  }

  async stop(): Promise<void> {
    this.#running?.cancel.abort()
    await this.#running?.result
  }

  #begin(version: number, plans: Plans): RunningRehearsal {
    const cancel = new AbortController()
    const problemBefore = this.#init.machineProblem()
    const result = this.#init
      .rehearse(plans, cancel.signal, progress => {
        begun.progress = progress
        this.#init.onProgress(version, progress)
      })
      .then(outcome => {
        // If something other than the peer has changed its files, the rehearsal may have run on the wrong data. So discard the result even
        // if the rehearsal succeeded.
        const problem = this.#init.machineProblem() ?? problemBefore
        return problem === undefined ? outcome : createTransientFailure(problem)
      })
      .finally(() => {
        if (this.#running === begun) this.#running = undefined
      })
    const begun: RunningRehearsal = {
      version,
      chainId: plans.plan.object.chainId,
      isSample: plans.isSample,
      cancel,
      result,
      waiting: 0,
      progress: undefined
    }
    this.#running = begun
    return begun
  }
}

/**
 * Runs a rehearsal for the operator. @throws InstarError `UnknownVersion`, `BadInput` if no upgrade can be tried now, or the error of the
 * rehearsal
 */
export async function runManualRehearsal(
  { engine, stateRehearsals }: { readonly engine: Engine; readonly stateRehearsals: StateRehearsalCoordinator },
  requested: number | undefined,
  signal: AbortSignal
): Promise<RehearsalReport> {
  const version = requested ?? nextUpgradeVersion(engine.state)
  if (version === undefined) throw new InstarError('BadInput', 'No version is known that this peer could upgrade to.')
  assertVersionKnown(engine, version)
  const plan = buildRehearsalPlans(engine.state, version, sampleClocks())
  if ('refused' in plan)
    throw new InstarError('BadInput', `The upgrade to version ${version} cannot be rehearsed now: ${plan.refused}.`)
  const result = await stateRehearsals.run(version, plan, signal)
  engine.input({ fact: 'stateRehearsed', version, outcome: toRehearsalOutcome(result, wallMs()) })
  if (!result.ok) throw result.error
  await engine.waitUntilPersisted()
  const progress = engine.state.versions.get(version)
  const inconclusiveReason = progress && describeInconclusiveVersion(engine.state, progress)
  if (inconclusiveReason !== undefined)
    throw new InstarError('TransformFailed', `Version ${version} is ${fullTextOf(inconclusiveReason)}.`)
  // Show the findings that the core has stored, because only they say what is accepted.
  const { report } = result
  const { count = report.count, unrehearsed = report.unrehearsed, replay } = progress?.rehearsal.passed ?? {}
  const marked = {
    unrehearsed: report.unrehearsed && unrehearsed,
    count: report.count && count,
    replay: report.replay && { ...report.replay, ...(replay && { findings: replay.findings }) }
  }
  return { version, ...toStoredTestResults({ ...report, ...omitUndefined(marked) }) }
}

/** Whether this peer is forbidden to run a version's code, for example because the version is halted (§4, R20). */
export function isVersionForbidden(state: Readonly<PeerState>, version: number): boolean {
  return findHaltOrFork(state, version) !== undefined || state.versions.get(version)?.phase === 'superseded'
}

/** Converts the result of a rehearsal to the form that the core expects. */
export function toRehearsalOutcome(result: StateRehearsalResult, wallMs: number): RehearsalOutcome {
  if (!result.ok)
    return {
      of: 'rehearseState',
      ok: false,
      cause: errorToReason(result.error, 'rehearsal'),
      transient: result.transient,
      wasKilled: isKilledProcessError(result.error)
    }
  const { stateVersion, pauseMs, transformMs, entries, files, bytesBefore, bytesAfter, diskBytes } = result.report
  const { roundTrip, replay, count, unrehearsed, doubt, overlaps, whyNoOverlap, portWaitMs, isSample } = result.report
  const rounded = { pauseMs: Math.ceil(pauseMs), transformMs: Math.ceil(transformMs) }
  const rehearsed = { stateVersion, atMs: wallMs, ...rounded, entries, files, bytesBefore, bytesAfter, diskBytes }
  return {
    of: 'rehearseState',
    ok: true,
    rehearsed: {
      ...rehearsed,
      ...omitUndefined({ roundTrip, replay, count, unrehearsed, doubt, overlaps, whyNoOverlap, portWaitMs, isSample })
    }
  }
}

function createTransientFailure(sentence: string): StateRehearsalResult {
  return { ok: false, error: new InstarError('Stopped', sentence), transient: true }
}

/** The result of a rehearsal. */
export type RehearsalReport = Omit<StateRehearsalReport, 'isSample' | keyof StoredTestResults> &
  StoredTestResults & { readonly version: number }
