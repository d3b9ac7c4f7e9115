import type { RollOutStage, ScheduleDecision } from '@instar/formats'
import { isInStage, omitUndefined } from '@instar/formats/for-schedules'
import { go, wait } from '../decision.js'
import type { ScheduleFunction } from '../facts.js'
import { canary } from './waves.js'

type Wait = Extract<ScheduleDecision, { decision: 'wait' }>

/** Upgrades when all of these schedules allow it at the same time. */
export function all(...schedules: readonly ScheduleFunction[]): ScheduleFunction {
  const stages = schedules.find(each => each.stages !== undefined)?.stages
  return facts => {
    const staged = stages === undefined ? facts : { ...facts, stages }
    const waits = schedules.map(schedule => schedule(staged)).filter(isWait)
    return waits.length === 0 ? go('all: every part allows it') : mergeWaits(waits, 'and')
  }
}

/** Upgrades when at least one of these schedules allows it. */
export function any(...schedules: readonly ScheduleFunction[]): ScheduleFunction {
  return facts => {
    const decisions = schedules.map(schedule => schedule(facts))
    return decisions.find(each => each.decision === 'upgrade') ?? mergeWaits(decisions.filter(isWait), 'or')
  }
}

/** The given peers upgrade first, using the first schedule. All other peers follow, using the second schedule. */
export function firstThen(peers: RollOutStage, first: ScheduleFunction, others: ScheduleFunction): ScheduleFunction {
  const stages = [peers]
  const decide: ScheduleFunction = facts => {
    const own = isInStage(peers, facts.self) ? first : others
    const staged = { ...facts, stages }
    const stage = canary({ stages })(staged)
    return isWait(stage) ? stage : own(staged)
  }
  return Object.assign(decide, { stages })
}

function isWait(decision: ScheduleDecision): decision is Wait {
  return decision.decision === 'wait'
}

const recheckMaxMs = 60_000

function mergeWaits(waits: readonly Wait[], conjunction: 'and' | 'or'): ScheduleDecision {
  const [first] = waits
  if (first === undefined) return wait('it has no schedule to follow')
  if (waits.length === 1) return first
  // If failures have paused the roll-out, report that reason first, because an operator must act.
  const pause = waits.find(each => each.kind === 'failures')
  if (conjunction === 'and' && pause !== undefined) return pause
  const moments = waits.map(each => each.untilMs ?? Infinity)
  const untilMs = conjunction === 'and' ? Math.max(...moments) : Math.min(...moments)
  const named = [...new Set(waits.flatMap(each => each.waitsFor ?? []))]
  const listed = waits.map(each => new Set(each.waitsFor))
  // `waitsFor` starts a timeout for each listed peer, after which this peer stops waiting for it. So if the schedules are combined with
  // `and`, list a peer only if every waiting schedule lists it. Otherwise the listed peer's timeout could expire while another schedule,
  // such as a closed time window, keeps that peer from upgrading.
  const waitsFor = conjunction === 'or' ? named : named.filter(peer => listed.every(peers => peers.has(peer)))
  const blockedBy = waits.flatMap(each => each.blockedBy ?? [])
  return {
    decision: 'wait',
    kind: (pause ?? first).kind,
    reason: [...new Set(waits.map(each => each.reason))].join(`, ${conjunction} `),
    waitsFor,
    ...omitUndefined({
      untilMs: Number.isFinite(untilMs) ? untilMs : undefined,
      blockedBy: blockedBy.length > 0 ? blockedBy : undefined
    }),
    lookAgainMs: Math.min(recheckMaxMs, ...waits.map(each => each.lookAgainMs ?? Infinity))
  }
}
