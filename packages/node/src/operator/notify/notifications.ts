// Finds the events that the operator's `notify` command receives. They are derived from the peer's current state, not from its transitions,
// so they are also found after a restart. A record of the reported events prevents duplicates.

import {
  committedInstarRelease,
  findOperatorRestriction,
  isNotYetInstalled,
  listPublishedUpdates,
  lowestRunnableVersion,
  type PeerState,
  type VersionProgress
} from '@instar/core'
import {
  chainIdPrefixOf,
  classAtVersion,
  fullTextOf,
  isFailurePhase,
  omitUndefined,
  stripFullStop,
  toVersionState,
  versionEntryOf
} from '@instar/formats'
import * as z from 'zod'
import { awaitedApprovalSchema } from '../schema/approval.js'
import { describeAwaitedApproval } from '../status/awaited-approval.js'
import type { ProblemRecord } from '../schema/problem.js'

/** One event for the operator's `notify` command, without the fields that all events of a peer share. */
export const operatorNotificationSchema = z.object({
  event: z.enum(['waits', 'committed', 'failed', 'problemBegan', 'problemEnded']),
  text: z.string(),
  version: z.int().optional(),
  title: z.string().optional(),
  approval: awaitedApprovalSchema.optional()
})
export type OperatorNotification = z.output<typeof operatorNotificationSchema>

/** The record of the events that were already reported, which prevents duplicates. */
export const reportedEventsSchema = z.object({
  /** The newest committed version numbers at the last check: `service` for the service, and `instar` for the updates of Instar itself. */
  committed: z.object({ service: z.int(), instar: z.int() }).partial(),
  /** The kinds of waits and failures that were already reported for each version. The key is the version's chain id. */
  versions: z.record(z.string(), z.array(z.string())),
  /** The text of each reported problem. The key consists of the problem's code, version and subject. */
  problems: z.record(z.string(), z.string())
})
export type ReportedEvents = z.output<typeof reportedEventsSchema>

/** Returns an event for each wait, commit and failure at this peer that `reported` does not list yet. Adds these events to `reported`. */
export function collectReleaseNotifications(
  state: Readonly<PeerState>,
  reported: ReportedEvents
): OperatorNotification[] {
  const before = reported.versions
  const news: OperatorNotification[] = []
  reported.versions = {}
  for (const progress of [...state.versions.values(), ...state.update.versions.values()]) {
    const { version, phase, isUpdate } = progress
    const chainId = chainIdPrefixOf(state.log, version)
    const isPassed =
      !isUpdate && (version <= lowestRunnableVersion(state) || state.log[version - 1]?.descriptor.instar !== undefined)
    if (chainId === undefined || isPassed) continue
    const found = findFailureNotification(state, progress) ?? findWaitNotification(state, progress)
    // Clear the reported failure when a version is retried, so that a second failure is reported too.
    const kinds = (before[chainId] ?? []).filter(
      kind => kind !== 'failed' || found?.kind === kind || toVersionState(phase) === 'stopped'
    )
    if (found !== undefined && !kinds.includes(found.kind)) {
      kinds.push(found.kind)
      news.push(found.news)
    }
    if (kinds.length > 0) reported.versions[chainId] = kinds
  }
  return [...collectCommitNotifications(state, reported), ...news]
}

interface VersionNotification {
  /** The kind of wait or failure. Each kind is reported only once per version. */
  readonly kind: string
  readonly news: OperatorNotification
}

function createVersionNotification(
  { log }: Readonly<PeerState>,
  version: number,
  event: OperatorNotification['event'],
  clause: string
): OperatorNotification {
  const { title } = versionEntryOf(log, version).descriptor
  return { event, version, title, text: `Version ${version} (${title}) ${stripFullStop(clause)}.` }
}

function findFailureNotification(
  state: Readonly<PeerState>,
  { version, phase, cause, trial, pastFailure }: VersionProgress
): VersionNotification | undefined {
  const hasFailed = isFailurePhase(phase) || phase === 'rollingBack' || (trial?.failure ?? pastFailure) !== undefined
  // Do not report a failure if the version was stopped deliberately: by a revert, by a halt or by the operator.
  if (!hasFailed || cause === undefined || ['replaced', 'halted', 'operator'].includes(cause.code)) return undefined
  return {
    kind: 'failed',
    news: createVersionNotification(state, version, 'failed', `has failed: ${fullTextOf(cause)}`)
  }
}

/**
 * Returns the event for a version that is waiting for an approval or for a set time, or that the operator has blocked. A wait for a
 * download or for other peers causes no event. Such a wait either ends soon, or is reported separately as a problem.
 */
function findWaitNotification(state: Readonly<PeerState>, progress: VersionProgress): VersionNotification | undefined {
  const { version, phase, isUpdate } = progress
  if (!isNotYetInstalled(state, progress) || phase === 'superseded') return undefined
  const waits = (kind: string, clause: string): VersionNotification => ({
    kind,
    news: createVersionNotification(state, version, 'waits', clause)
  })
  const [approval, stop] = [describeAwaitedApproval(state, progress), findOperatorRestriction(state, version)]
  if (approval !== undefined) {
    const { kind, news } = waits(stop?.scope ?? 'approval', `waits for \`instar peer approve ${version}\``)
    return { kind, news: { ...news, approval } }
  }
  if (stop !== undefined) return stop.scope === 'unapproved' ? undefined : waits('stop', `waits: ${stop.reason}`)
  const announced = isUpdate ? state.announcedWithOutput?.updates : state.announcedWithOutput
  const { wait, reason } = announced?.versions.find(each => each.version === version) ?? {}
  return wait?.kind === 'time' ? waits('time', `waits: ${reason}`) : undefined
}

/**
 * Returns an event if the committed version of the service, or of Instar, has increased since the previous call. The first call only
 * records the current versions. A decrease, as after a revert or a restore, is not reported.
 */
function collectCommitNotifications(state: Readonly<PeerState>, reported: ReportedEvents): OperatorNotification[] {
  const { log, lineage } = state
  const before = reported.committed
  const service = lineage && classAtVersion(log, lineage, lowestRunnableVersion(state)).codeVersion
  const instar = listPublishedUpdates(log).find(each => each.release === committedInstarRelease(state))?.version ?? 0
  reported.committed = omitUndefined({ service, instar: log.length === 0 ? undefined : instar })
  return (['service', 'instar'] as const).flatMap(part => {
    const version = reported.committed[part] ?? 0
    return version > (before[part] ?? Infinity)
      ? createVersionNotification(state, version, 'committed', 'is committed')
      : []
  })
}

/**
 * Turns successive lists of the peer's problems into events. It debounces them: a problem that appears or disappears only for a moment
 * causes no event.
 */
export class ProblemDebouncer {
  readonly #limits: { readonly beginMs: number; readonly endMs: number }
  /** The time at which each problem appeared or disappeared. Contains only the problems for which that change is not reported yet. */
  #differsSinceMs = new Map<string, number>()

  constructor(limits: { readonly beginMs: number; readonly endMs: number }) {
    this.#limits = limits
  }

  /** Returns an event for each problem that has begun or ended, and records these events in `reported`. */
  collectNotifications(
    problems: readonly ProblemRecord[],
    reported: ReportedEvents,
    nowMs: number
  ): OperatorNotification[] {
    const groups = Map.groupBy(problems, ({ code, version, subject }) => [code, version, subject].join())
    const present = new Map([...groups].map(([key, same]) => [key, same.map(each => each.text).join(' ')]))
    const known = new Map(Object.entries(reported.problems))
    const before = this.#differsSinceMs
    const news: OperatorNotification[] = []
    this.#differsSinceMs = new Map()
    for (const [subject, text] of new Map([...known, ...present])) {
      const isNew = !known.has(subject)
      if (!isNew && present.has(subject)) continue
      const sinceMs = before.get(subject) ?? nowMs
      if (nowMs - sinceMs < (isNew ? this.#limits.beginMs : this.#limits.endMs)) {
        this.#differsSinceMs.set(subject, sinceMs)
      } else if (isNew) {
        known.set(subject, text)
        news.push({ event: 'problemBegan', text })
      } else {
        known.delete(subject)
        news.push({ event: 'problemEnded', text: `This problem has ended: ${text}` })
      }
    }
    reported.problems = Object.fromEntries(known)
    return news
  }
}
