import { rehearsalSummaryWithoutMeasurements, type DetectedCodeFeatures, type ProbeOutcome } from '@instar/core'
import { omitUndefined, planLeavesStateUnchanged, type HostPlan } from '@instar/formats'
import {
  callProbeMethod,
  type Driver,
  type IsolatedHost,
  type ProbeEffect,
  type StateRehearsalRequest,
  type StateRehearsalResult
} from '@instar/driver'
import type { SharedNamespaces } from '@instar/sandbox'
import {
  type HostRehearsalInit,
  rehearseOnEmptyState,
  rehearseOnStateCopy,
  replaySampledEntries,
  type StateRehearsalInit
} from './rehearsal/rehearsal.js'
import { replayQueriesAndExtendReport } from './rehearsal/replay-queries.js'
import { HostManager } from './supervisor/host-manager.js'
import type { HostManagerInit } from './supervisor/host-options.js'

/** Runs a class as the service of a peer. One host process serves calls, and separate host processes run the rehearsals. */
export class ClassDriver extends HostManager implements Driver {
  readonly #init: HostManagerInit

  constructor(init: HostManagerInit) {
    super(init)
    this.#init = init
  }

  async rehearse(plans: readonly HostPlan[], signal: AbortSignal): Promise<DetectedCodeFeatures> {
    // Under `instar dev`, skip the rehearsal of a patch. That command has just loaded the same code, and the author is waiting.
    if (this.#init.dev !== undefined && plans.every(isCodeOnlyPlan)) return {}
    const newest = Math.max(...plans.map(each => each.object.version))
    const found = await rehearseOnEmptyState(
      this.#buildRehearsalInit(signal),
      plans,
      ({ plan, facades }) => plan.object.version === newest && facades.some(each => each.hasReadEntry)
    )
    return found.includes(true) ? { hasReadEntry: true } : {}
  }

  async rehearseState({ counts, ...rehearsal }: StateRehearsalRequest): Promise<StateRehearsalResult> {
    const { stateDirectory, watch, log, dev, sample, peer, members } = this.#init
    const { plan, replays, isSample, skipsEntries } = rehearsal
    const served = this.lastServed()
    const conversions = omitUndefined({ conversions: plan.conversions })
    const serving = served && { ...served.plan, steps: [], reverse: [], ...conversions }
    const init: StateRehearsalInit = {
      ...this.#buildRehearsalInit(rehearsal.signal),
      ...rehearsal,
      stateDirectory,
      ...(watch && { watch }),
      // Under `instar dev`, skip the check for lost data. The peer then holds only test data, so a loss must not block the author.
      ...(dev === undefined && omitUndefined({ counts })),
      running: planLeavesStateUnchanged(plan) ? serving : undefined,
      log: log.child({ rehearsal: plan.object.version })
    }
    const result =
      skipsEntries && serving
        ? toEmptyResult(serving)
        : await (isSample ? replaySampledEntries(init) : this.noteWritesDuring(plan, () => rehearseOnStateCopy(init)))
    if (!result.ok || !replays || serving === undefined) return result
    // Skip the queries of later versions, because a fault in a later version's simulation object must not stop this version.
    const queries = sample?.reads().filter(each => each.revision <= plan.object.revision) ?? []
    const strangers = sample?.strangers()
    return replayQueriesAndExtendReport({ ...init, peer, members, serving, queries, strangers }, result.report)
  }

  probe(probe: ProbeEffect, signal: AbortSignal): Promise<ProbeOutcome> {
    return callProbeMethod(this, this.#init.peer ?? '', probe, signal)
  }

  /**
   * Loads the code of a plan in isolation, on an empty state, and keeps it running until `work` ends. If `isMuted` is set, the output and
   * errors of that code are dropped.
   * @throws InstarError
   */
  async visit<T>(
    plan: HostPlan,
    signal: AbortSignal,
    work: (code: IsolatedHost) => T | Promise<T>,
    isMuted = false,
    network?: SharedNamespaces
  ): Promise<T> {
    const muted = isMuted && { log: this.#init.log.child({}, { level: 'silent' }), onException: undefined }
    const [result] = await rehearseOnEmptyState(
      { ...this.#buildRehearsalInit(signal), ...muted },
      [plan],
      work,
      network
    )
    return result as T
  }

  #buildRehearsalInit(signal: AbortSignal): HostRehearsalInit {
    const { modulePath, network, scratch, log, now, onException, sandbox, record, config } = this.#init
    return {
      modulePath,
      network,
      scratch,
      log,
      now,
      onException,
      sandbox,
      signal,
      ...omitUndefined({ record, config: config?.() })
    }
  }
}

/** Whether a host plan only replaces code: it converts no state, and includes no simulation object. */
function isCodeOnlyPlan(plan: HostPlan): boolean {
  return plan.past.length + plan.future.length === 0 && planLeavesStateUnchanged(plan)
}

/** Returns an empty, successful result for a rehearsal that consists only of the replay of queries. */
function toEmptyResult({ object }: HostPlan): StateRehearsalResult {
  const report = {
    ...rehearsalSummaryWithoutMeasurements,
    stateVersion: object.version,
    entriesAfter: 0,
    copyMs: 0,
    elapsedMs: 0,
    unread: []
  }
  return { ok: true, report }
}
