// Applies the rules of roster/slots.ts to this peer: checks its program, and updates its own slot request and its grants to other members (§3).

import { serviceTraitsOf } from '../service-traits.js'
import { sha256Hex } from '../codec/hash.js'
import { omitUndefined } from '../primitives/defined.js'
import { requiredCaughtUpMs } from '../descriptor/program.js'
import { lastMemberRequirement, listMembersNotUpgraded, slotRequestAgeMsMax } from '../gates/limit-gate.js'
import { nextUpgradeVersion } from '../hosting/goal.js'
import { buildSlotView, isServiceRestarting } from '../hosting/availability.js'
import {
  computeNextSlotAnnouncement,
  findGroupAtDownLimit,
  findGroupWithoutSlot,
  selectSlotRequestsToGrant,
  type SlotView
} from '../roster/slots.js'
import type { ProgramCheckOutcome } from '../state/input.js'
import { nextProgramCheckMonoMs, updateLastProgramCheck } from '../state/program-check.js'
import { allocateEffectId, wakeAtMonotonicTime, type StepContext } from '../state/step-context.js'

/**
 * A slot request stays active for this long after a gate closes. The schedule gate, for example, closes briefly while the schedule is
 * evaluated again.
 */
const requestLingerMs = 2000
/** A slot request that is not granted is renewed after this time, in case an announcement was lost. */
const requestRetryMs = 60_000

/**
 * Updates the slot request and the grants that this peer announces to its groups. Call it after all rules that can request a slot or take
 * the service down.
 */
export function reconcileSlots(turn: StepContext): void {
  const { state, now } = turn
  const { slots } = state
  slots.unwantedMonoMs = slots.isWanted ? Infinity : Math.min(slots.unwantedMonoMs, now.monoMs)
  slots.isWanted = false
  // A slot request is valid for only one restart.
  if (isServiceRestarting(state)) Object.assign(slots, { check: {}, unwantedMonoMs: -Infinity })
  const view = buildSlotView(state, now)
  if (view === undefined) {
    slots.own = slots.purpose = undefined
    return
  }
  const wantsSlot = now.monoMs < slots.unwantedMonoMs + requestLingerMs
  if (wantsSlot) wakeAtMonotonicTime(turn, slots.unwantedMonoMs + requestLingerMs)
  else slots.purpose = undefined
  const { hasReadyCheck } = serviceTraitsOf(state.host.plan?.object)
  const { last } = slots.check
  const checked = last?.result === 'passed' || last?.result === 'behind' ? last.requests : []
  const next = computeNextSlotAnnouncement(withoutExpiredRequest(turn, view), {
    wantsSlot,
    isChecked: request => !hasReadyCheck || checked.includes(request),
    newRequest() {
      slots.askedMonoMs = now.monoMs
      // Include the time, so that two starts from the same backup get different request ids.
      return sha256Hex([state.config.peer, state.epoch, now.wallMs, allocateEffectId(turn)].join()).slice(0, 16)
    }
  })
  slots.own = { ...next, ...omitUndefined({ cedes: findYieldedVersion(turn, view) }) }
  if (slots.own.request !== undefined) wakeAtMonotonicTime(turn, slots.askedMonoMs + requestRetryMs)
  // Run the rules again soon, so that the reason for the wait can name the members that have not responded.
  if (slots.own.request !== view.self.slot.request) wakeAtMonotonicTime(turn, now.monoMs + requestLingerMs)
  maybeCheckProgram(turn, { ...view, self: { ...view.self, slot: slots.own } }, wantsSlot)
  trackLastMemberSoak(turn, view)
}

/**
 * Returns the version for which this peer lets another member go first. That member is down or behind, which keeps this peer from getting a
 * slot, and it waits for the same version.
 */
function findYieldedVersion({ state: { slots, roster } }: StepContext, view: SlotView): number | undefined {
  return findGroupAtDownLimit(view)
    ?.obstacles.filter(({ obstacle }) => obstacle === 'down' || obstacle === 'behind')
    .flatMap(({ peer }) => roster.get(peer)?.announcement.versions ?? [])
    .find(({ version, phase }) => version === slots.purpose && phase === 'waiting')?.version
}

function withoutExpiredRequest({ state, now }: StepContext, view: SlotView): SlotView {
  const ageMs = now.monoMs - state.slots.askedMonoMs
  const isOld = ageMs >= requestRetryMs || (ageMs > slotRequestAgeMsMax && findGroupWithoutSlot(view) === undefined)
  return isOld ? { ...view, self: { ...view.self, slot: { ...view.self.slot, request: undefined } } } : view
}

/**
 * Runs the program's `caughtUp` check before each grant, and regularly while this member is not up or any member waits to upgrade. An idle
 * group runs no checks.
 */
function maybeCheckProgram(turn: StepContext, view: SlotView, wantsSlot: boolean): void {
  const { state, now } = turn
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
    const dueMonoMs = nextProgramCheckMonoMs(last, requiredCaughtUpMs(object))
    if (now.monoMs < dueMonoMs) return wakeAtMonotonicTime(turn, dueMonoMs)
  }
  check.running = { effect: allocateEffectId(turn), requests }
  turn.effects.push({ effect: 'checkProgram', id: check.running.effect, check: 'caughtUp' })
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

/** Discards the last check if it had passed. The member then counts as down, and checks its program again, even in an idle group. */
export function invalidatePassedCheck({ state: { slots } }: StepContext): void {
  if (slots.check.last?.result === 'passed') delete slots.check.last
}

/** Measures for how long this peer has been the last member of a group on the old version, with all others up. */
function trackLastMemberSoak(turn: StepContext, view: SlotView): void {
  const { state, now } = turn
  const { slots } = state
  const version = nextUpgradeVersion(state)
  const soakMs = version === undefined ? undefined : lastMemberRequirement(state, version)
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
  if (now.monoMs < slots.soak.sinceMonoMs + soakMs) wakeAtMonotonicTime(turn, slots.soak.sinceMonoMs + soakMs)
}
