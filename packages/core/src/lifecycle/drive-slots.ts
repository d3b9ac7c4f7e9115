// Applies the rules of roster/slots.ts to this peer: checks its program, and updates its own slot request and its grants to other members (§3).

import { traitsOf } from '../traits.js'
import { sha256Hex } from '../codec/hash.js'
import { defined } from '../primitives/defined.js'
import { caughtUpMsOf } from '../descriptor/program.js'
import { beforeLastOf, membersBefore, requestAgeMsMax } from '../gates/limit-gate.js'
import { nextVersion } from '../hosting/goal.js'
import { isRestarting, slotViewOf } from '../hosting/standing.js'
import { busyGroup, groupWithoutSlot, nextSlot, requestsToGrant, type SlotView } from '../roster/slots.js'
import type { CheckOutcome } from '../state/input.js'
import { nextCheckMonoMs, toLastCheck } from '../state/program-check.js'
import { nextEffectId, wakeAtMono, type Turn } from '../state/turn.js'

/**
 * A slot request stays active for this long after a gate closes. The schedule gate, for example, closes briefly while the schedule is
 * evaluated again.
 */
const lingerMs = 2000
/** A slot request that is not granted is renewed after this time, in case an announcement was lost. */
const askAgainMs = 60_000

/**
 * Updates the slot request and the grants that this peer announces to its groups. Call it after all rules that can request a slot or take
 * the service down.
 */
export function driveSlots(turn: Turn): void {
  const { state, now } = turn
  const { slots } = state
  slots.unwantedMonoMs = slots.isWanted ? Infinity : Math.min(slots.unwantedMonoMs, now.monoMs)
  slots.isWanted = false
  // A slot request is valid for only one restart.
  if (isRestarting(state)) Object.assign(slots, { check: {}, unwantedMonoMs: -Infinity })
  const view = slotViewOf(state, now)
  if (view === undefined) {
    slots.own = slots.purpose = undefined
    return
  }
  const wantsSlot = now.monoMs < slots.unwantedMonoMs + lingerMs
  if (wantsSlot) wakeAtMono(turn, slots.unwantedMonoMs + lingerMs)
  else slots.purpose = undefined
  const { hasReadyCheck } = traitsOf(state.host.plan?.object)
  const { last } = slots.check
  const checked = last?.result === 'passed' || last?.result === 'behind' ? last.requests : []
  const next = nextSlot(withoutOldRequest(turn, view), {
    wantsSlot,
    isChecked: request => !hasReadyCheck || checked.includes(request),
    newRequest() {
      slots.askedMonoMs = now.monoMs
      // Include the time, so that two starts from the same backup get different request ids.
      return sha256Hex([state.config.peer, state.epoch, now.wallMs, nextEffectId(turn)].join()).slice(0, 16)
    }
  })
  slots.own = { ...next, ...defined({ cedes: cededVersion(turn, view) }) }
  if (slots.own.request !== undefined) wakeAtMono(turn, slots.askedMonoMs + askAgainMs)
  // Run the rules again soon, so that the reason for the wait can name the members that have not responded.
  if (slots.own.request !== view.self.slot.request) wakeAtMono(turn, now.monoMs + lingerMs)
  maybeCheckProgram(turn, { ...view, self: { ...view.self, slot: slots.own } }, wantsSlot)
  watchSoak(turn, view)
}

/**
 * Returns the version for which this peer lets another member go first. That member is down or behind, which keeps this peer from getting a
 * slot, and it waits for the same version.
 */
function cededVersion({ state: { slots, roster } }: Turn, view: SlotView): number | undefined {
  return busyGroup(view)
    ?.obstacles.filter(({ obstacle }) => obstacle === 'down' || obstacle === 'behind')
    .flatMap(({ peer }) => roster.get(peer)?.announcement.versions ?? [])
    .find(({ version, phase }) => version === slots.purpose && phase === 'waiting')?.version
}

function withoutOldRequest({ state, now }: Turn, view: SlotView): SlotView {
  const ageMs = now.monoMs - state.slots.askedMonoMs
  const isOld = ageMs >= askAgainMs || (ageMs > requestAgeMsMax && groupWithoutSlot(view) === undefined)
  return isOld ? { ...view, self: { ...view.self, slot: { ...view.self.slot, request: undefined } } } : view
}

/**
 * Runs the program's `caughtUp` check before each grant, and regularly while this member is not up or any member waits to upgrade. An idle
 * group runs no checks.
 */
function maybeCheckProgram(turn: Turn, view: SlotView, wantsSlot: boolean): void {
  const { state, now } = turn
  const { check } = state.slots
  const object = state.host.plan?.object
  if (!traitsOf(object).hasReadyCheck || isRestarting(state) || check.running !== undefined) return
  const { standing, grants, request } = view.self.slot
  const requests = requestsToGrant(view, request !== undefined).filter(each => !grants.includes(each))
  const isRollingOut =
    nextVersion(state) !== undefined || [...view.others.values()].some(each => each.running < state.running)
  if (standing === 'up' && requests.length === 0 && !wantsSlot && !isRollingOut) return
  const { last } = check
  if (last !== undefined && requests.every(each => last.requests.includes(each))) {
    const dueMonoMs = nextCheckMonoMs(last, caughtUpMsOf(object))
    if (now.monoMs < dueMonoMs) return wakeAtMono(turn, dueMonoMs)
  }
  check.running = { effect: nextEffectId(turn), requests }
  turn.effects.push({ effect: 'checkProgram', id: check.running.effect, check: 'caughtUp' })
}

/** Records the result of a `caughtUp` check. */
export function memberChecked({ state: { slots }, now: { monoMs } }: Turn, id: number, outcome: CheckOutcome): void {
  const { running, last } = slots.check
  if (running?.effect !== id) return
  let relapses = slots.own?.standing === 'up' ? undefined : slots.check.relapses
  if (!outcome.ok && last?.result !== outcome.result)
    relapses = { count: (relapses?.count ?? 0) + 1, firstMonoMs: relapses?.firstMonoMs ?? monoMs, lastMonoMs: monoMs }
  slots.check = { relapses, last: { ...toLastCheck(last, outcome, monoMs), requests: running.requests } }
}

/** Discards the last check if it had passed. The member then counts as down, and checks its program again, even in an idle group. */
export function distrustLastCheck({ state: { slots } }: Turn): void {
  if (slots.check.last?.result === 'passed') delete slots.check.last
}

/** Measures for how long this peer has been the last member of a group on the old version, with all others up. */
function watchSoak(turn: Turn, view: SlotView): void {
  const { state, now } = turn
  const { slots } = state
  const version = nextVersion(state)
  const soakMs = version === undefined ? undefined : beforeLastOf(state, version)
  const isSoaking =
    version !== undefined &&
    typeof soakMs === 'number' &&
    view.groups.some(group => membersBefore(view, group, version).length === 0) &&
    [...view.others.values()].every(each => each.slot.standing === 'up')
  if (!isSoaking) {
    slots.soak = undefined
    return
  }
  if (slots.soak?.version !== version) slots.soak = { version, sinceMonoMs: now.monoMs }
  if (now.monoMs < slots.soak.sinceMonoMs + soakMs) wakeAtMono(turn, slots.soak.sinceMonoMs + soakMs)
}
