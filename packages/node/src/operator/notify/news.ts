// Finds the events that the operator's `notify` command receives. They are derived from the peer's current state, not from its transitions,
// so they are also found after a restart. A record of the reported events prevents duplicates.

import {
  chainIdPrefix,
  classAt,
  committedRelease,
  defined,
  entryOf,
  floorOf,
  isAhead,
  isFailurePhase,
  localStopOf,
  publishedUpdates,
  stateOf,
  toClause,
  wholeWords,
  type PeerState,
  type VersionProgress
} from '@instar/core'
import * as z from 'zod'
import { awaitedApprovalSchema } from '../schema/approval.js'
import { awaitedApprovalOf } from '../status/approval-shown.js'
import type { ProblemRecord } from '../schema/problem.js'

/** One event for the operator's `notify` command, without the fields that all events of a peer share. */
export const newsSchema = z.object({
  event: z.enum(['waits', 'committed', 'failed', 'problemBegan', 'problemEnded']),
  text: z.string(),
  version: z.int().optional(),
  title: z.string().optional(),
  approval: awaitedApprovalSchema.optional()
})
export type News = z.output<typeof newsSchema>

/** The record of the events that were already reported, which prevents duplicates. */
export const reportedSchema = z.object({
  /** The last seen committed version of the service, and the version that delivered the committed release of Instar. */
  committed: z.object({ service: z.int(), instar: z.int() }).partial(),
  /** The kinds of waits and failures that were reported for each version, by its chain id. */
  versions: z.record(z.string(), z.array(z.string())),
  /** The text of each problem, by its subject. */
  problems: z.record(z.string(), z.string())
})
export type Reported = z.output<typeof reportedSchema>

/** Returns an event for each wait, commit and failure at this peer that is not in `reported` yet, and adds it there. */
export function releaseNews(state: Readonly<PeerState>, reported: Reported): News[] {
  const before = reported.versions
  const news: News[] = []
  reported.versions = {}
  for (const progress of [...state.versions.values(), ...state.update.versions.values()]) {
    const { version, phase, isUpdate } = progress
    const chainId = chainIdPrefix(state.log, version)
    const isPassed = !isUpdate && (version <= floorOf(state) || state.log[version - 1]?.descriptor.instar !== undefined)
    if (chainId === undefined || isPassed) continue
    const found = failureOf(state, progress) ?? waitOf(state, progress)
    // Clear the reported failure when a version is retried, so that a second failure is reported too.
    const kinds = (before[chainId] ?? []).filter(
      kind => kind !== 'failed' || found?.kind === kind || stateOf(phase) === 'stopped'
    )
    if (found !== undefined && !kinds.includes(found.kind)) {
      kinds.push(found.kind)
      news.push(found.news)
    }
    if (kinds.length > 0) reported.versions[chainId] = kinds
  }
  return [...commitNews(state, reported), ...news]
}

interface Found {
  /** The kind of wait or failure. Each kind is reported only once per version. */
  readonly kind: string
  readonly news: News
}

function about({ log }: Readonly<PeerState>, version: number, event: News['event'], words: string): News {
  const { title } = entryOf(log, version).descriptor
  return { event, version, title, text: `Version ${version} (${title}) ${toClause(words)}.` }
}

function failureOf(
  state: Readonly<PeerState>,
  { version, phase, cause, trial, pastFailure }: VersionProgress
): Found | undefined {
  const hasFailed = isFailurePhase(phase) || phase === 'rollingBack' || (trial?.failure ?? pastFailure) !== undefined
  // A version that a revert, a halt or the operator has stopped is not reported as failed.
  if (!hasFailed || cause === undefined || ['replaced', 'halted', 'operator'].includes(cause.code)) return undefined
  return { kind: 'failed', news: about(state, version, 'failed', `has failed: ${wholeWords(cause)}`) }
}

/**
 * Returns the event for a version that waits for an approval, a hold or rule, or a time. Waiting for a download or for other peers is not
 * reported, because it ends soon or is reported as a problem.
 */
function waitOf(state: Readonly<PeerState>, progress: VersionProgress): Found | undefined {
  const { version, phase, wait, reason } = progress
  if (!isAhead(state, progress) || phase === 'superseded') return undefined
  const waits = (kind: string, words: string): Found => ({ kind, news: about(state, version, 'waits', words) })
  const [approval, stop] = [awaitedApprovalOf(state, progress), localStopOf(state, version)]
  if (approval !== undefined) {
    const { kind, news } = waits(stop?.scope ?? 'approval', `waits for \`instar peer approve ${version}\``)
    return { kind, news: { ...news, approval } }
  }
  if (stop !== undefined) return stop.scope === 'unapproved' ? undefined : waits('stop', `waits: ${stop.reason}`)
  return wait?.kind === 'time'
    ? waits('time', `waits: ${wholeWords(reason) ?? 'its scheduled time has not been reached'}`)
    : undefined
}

/**
 * Returns an event for each committed version that is higher than at the previous call. The first call only records the current versions. A
 * revert or a restore can lower the version, which is not reported.
 */
function commitNews(state: Readonly<PeerState>, reported: Reported): News[] {
  const { log, lineage } = state
  const before = reported.committed
  const service = lineage && classAt(log, lineage, floorOf(state)).codeVersion
  const instar = publishedUpdates(log).find(each => each.release === committedRelease(state))?.version ?? 0
  reported.committed = defined({ service, instar: log.length === 0 ? undefined : instar })
  return (['service', 'instar'] as const).flatMap(part => {
    const version = reported.committed[part] ?? 0
    return version > (before[part] ?? Infinity) ? about(state, version, 'committed', 'is committed') : []
  })
}

/**
 * Turns successive lists of the peer's problems into events. It debounces them: a problem that appears or disappears only for a moment
 * causes no event.
 */
export class ProblemNews {
  readonly #limits: { readonly beginMs: number; readonly endMs: number }
  /** For each problem with a change that is not reported yet, the time at which it appeared or disappeared. */
  #differsSinceMs = new Map<string, number>()

  constructor(limits: { readonly beginMs: number; readonly endMs: number }) {
    this.#limits = limits
  }

  /** Returns the problems that have begun or ended, and updates `reported`. */
  of(problems: readonly ProblemRecord[], reported: Reported, nowMs: number): News[] {
    const groups = Map.groupBy(problems, ({ code, version, subject }) => [code, version, subject].join())
    const present = new Map([...groups].map(([key, same]) => [key, same.map(each => each.text).join(' ')]))
    const known = new Map(Object.entries(reported.problems))
    const before = this.#differsSinceMs
    const news: News[] = []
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
