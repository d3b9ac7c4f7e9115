// Limits how many members of a group are down at once (§3). Before a member goes down, it needs a slot from its group. This file applies
// the rules of roster/slots.ts to this peer. It checks the health of the peer's program, requests slots for this peer, and grants slots to
// other members.

import { omitUndefined, requiredHealthyDurationMs, serviceTraitsOf, sha256Hex } from '@instar/formats'
import { findWaitRequiredOfLastMember, listMembersNotUpgraded, slotRequestTtlMs } from '../gates/limit-gate.js'
import { nextUpgradeVersion } from '../hosting/goal.js'
import { buildSlotView, isServiceRestarting } from '../hosting/availability.js'
import {
  type AvailabilityGroupsView,
  computeNextSlotAnnouncement,
  findBlockingAvailabilityGroup,
  findGroupWhereNoMemberMayGoDown,
  selectSlotRequestsToGrant
} from '../roster/slots.js'
import type { ProgramCheckOutcome } from '../state/input.js'
import { nextProgramCheckMonoMs, updateLastProgramCheck } from '../state/program-check.js'
import { allocateEffectId, wakeAtMonotonicTime, type StepContext } from '../state/step-context.js'

/**
 * How long a request for permission to go down stays active after a gate has closed. The request is not withdrawn at once, because gates
 * can close briefly. For example, the schedule gate closes each time the schedule is re-evaluated.
 */
const requestLingerMs = 2000
/** A slot request that is not granted is renewed after this time, in case an announcement was lost. */
const requestRetryMs = 60_000

/**
 * Updates the slot request and the grants that this peer announces to its groups. Call it after all rules that can request a slot or take
 * the service down.
 */
export function reconcileSlots(context: StepContext): void {
  const { state, now } = context
  const { slots } = state
  slots.unwantedMonoMs = slots.isWanted ? Infinity : Math.min(slots.unwantedMonoMs, now.monoMs)
  slots.isWanted = false
  // A permission to go down covers only one restart, so drop the request for it once the service restarts.
  if (isServiceRestarting(state)) Object.assign(slots, { check: {}, unwantedMonoMs: -Infinity })
  const view = buildSlotView(state, now)
  if (view === undefined) {
    slots.own = slots.purpose = undefined
    return
  }
  const wantsSlot = now.monoMs < slots.unwantedMonoMs + requestLingerMs
  if (wantsSlot) wakeAtMonotonicTime(context, slots.unwantedMonoMs + requestLingerMs)
  else slots.purpose = undefined
  const { hasReadyCheck } = serviceTraitsOf(state.host.plan?.object)
  const { last } = slots.check
  const checked = last?.result === 'passed' || last?.result === 'behind' ? last.requests : []
  const next = computeNextSlotAnnouncement(withoutExpiredRequest(context, view), {
    wantsSlot,
    isChecked: request => !hasReadyCheck || checked.includes(request),
    newRequest() {
      slots.askedMonoMs = now.monoMs
      // Include the time, so that two starts from the same backup get different request ids.
      return sha256Hex([state.config.peer, state.epoch, now.wallMs, allocateEffectId(context)].join()).slice(0, 16)
    }
  })
  slots.own = { ...next, ...omitUndefined({ cedes: findYieldedVersion(context, view) }) }
  if (slots.own.request !== undefined) wakeAtMonotonicTime(context, slots.askedMonoMs + requestRetryMs)
  // Run the rules again soon, so that the reason for the wait can name the members that have not responded.
  if (slots.own.request !== view.self.slot.request) wakeAtMonotonicTime(context, now.monoMs + requestLingerMs)
  maybeCheckProgram(context, { ...view, self: { ...view.self, slot: slots.own } }, wantsSlot)
  trackLastMemberSoak(context, view)
}

/**
 * Returns the version for which this peer lets another member of its group upgrade first. This peer yields to a member that waits for the
 * same version, and is down or lags behind its cluster. Until that member recovers, this peer gets no permission to go down anyway.
 */
function findYieldedVersion(
  { state: { slots, roster } }: StepContext,
  view: AvailabilityGroupsView
): number | undefined {
  return findGroupWhereNoMemberMayGoDown(view)
    ?.obstacles.filter(({ obstacle }) => obstacle === 'down' || obstacle === 'behind')
    .flatMap(({ peer }) => roster.get(peer)?.announcement.versions ?? [])
    .find(({ version, phase }) => version === slots.purpose && phase === 'waiting')?.version
}

function withoutExpiredRequest({ state, now }: StepContext, view: AvailabilityGroupsView): AvailabilityGroupsView {
  const ageMs = now.monoMs - state.slots.askedMonoMs
  const isOld =
    ageMs >= requestRetryMs || (ageMs > slotRequestTtlMs && findBlockingAvailabilityGroup(view) === undefined)
  return isOld ? { ...view, self: { ...view.self, slot: { ...view.self.slot, request: undefined } } } : view
}

/**
 * Runs the program's `caughtUp` check when its result is needed:
 *
 * - before this member gives another member permission to go down
 * - regularly while this member does not count as up
 * - regularly while any member waits to upgrade
 */
function maybeCheckProgram(context: StepContext, view: AvailabilityGroupsView, wantsSlot: boolean): void {
  const { state, now } = context
  const { check } = state.slots
  const object = state.host.plan?.object
  if (!serviceTraitsOf(object).hasReadyCheck || isServiceRestarting(state) || check.running !== undefined) return
  const { standing, grants, request } = view.self.slot
  const requests = selectSlotRequestsToGrant(view, request !== undefined).filter(each => !grants.includes(each))
  const isRollingOut =
    nextUpgradeVersion(state) !== undefined || [...view.others.values()].some(each => each.running < state.running)
  if (standing === 'up' && requests.length === 0 && !wantsSlot && !isRollingOut) return
  const { last } = check
  if (last !== undefined && requests.every(each => last.requests.includes(each))) {
    const dueMonoMs = nextProgramCheckMonoMs(last, requiredHealthyDurationMs(object))
    if (now.monoMs < dueMonoMs) return wakeAtMonotonicTime(context, dueMonoMs)
  }
  check.running = { effect: allocateEffectId(context), requests }
  context.effects.push({ effect: 'checkProgram', id: check.running.effect, check: 'caughtUp' })
}

/** Records the result of a `caughtUp` check. */
export function recordCaughtUpCheck(
  { state: { slots }, now: { monoMs } }: StepContext,
  id: number,
  outcome: ProgramCheckOutcome
): void {
  const { running, last } = slots.check
  if (running?.effect !== id) return
  let relapses = slots.own?.standing === 'up' ? undefined : slots.check.relapses
  if (!outcome.ok && last?.result !== outcome.result)
    relapses = { count: (relapses?.count ?? 0) + 1, firstMonoMs: relapses?.firstMonoMs ?? monoMs, lastMonoMs: monoMs }
  slots.check = { relapses, last: { ...updateLastProgramCheck(last, outcome, monoMs), requests: running.requests } }
}

/**
 * Discards the result of the program's last `caughtUp` check, if that check had passed. This member then no longer counts as up. So it
 * checks its program again, even if no member of its group is upgrading.
 */
export function discardPassedProgramCheck({ state: { slots } }: StepContext): void {
  if (slots.check.last?.result === 'passed') delete slots.check.last
}

/**
 * Measures for how long this peer has been the last member of its group on the old version, with all other members up. A schedule can
 * require this soak time before the last member upgrades.
 */
function trackLastMemberSoak(context: StepContext, view: AvailabilityGroupsView): void {
  const { state, now } = context
  const { slots } = state
  const version = nextUpgradeVersion(state)
  const soakMs = version === undefined ? undefined : findWaitRequiredOfLastMember(state, version)
  const isSoaking =
    version !== undefined &&
    typeof soakMs === 'number' &&
    view.groups.some(group => listMembersNotUpgraded(view, group, version).length === 0) &&
    [...view.others.values()].every(each => each.slot.standing === 'up')
  if (!isSoaking) {
    slots.soak = undefined
    return
  }
  if (slots.soak?.version !== version) slots.soak = { version, sinceMonoMs: now.monoMs }
  if (now.monoMs < slots.soak.sinceMonoMs + soakMs) wakeAtMonotonicTime(context, slots.soak.sinceMonoMs + soakMs)
}
