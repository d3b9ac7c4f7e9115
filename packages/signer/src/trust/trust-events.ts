import { isDeepStrictEqual } from 'node:util'
import { effectiveHaltOrders } from './halt-selection.js'
import { hasSameAdmissionRules, listTrustedUpgrades, trustFreshUntilMs } from './trust-queries.js'
import type { TrustState, TrustStateEvent } from './state.js'

/**
 * Lists the changes between two trust states. Forks and halts come before new versions in the list. This order keeps a peer from starting a
 * version that is already forked (R20) or halted.
 */
export function diffTrustStates(before: TrustState, after: TrustState): readonly TrustStateEvent[] {
  return [
    ...listForkEvents(before, after),
    ...listDecisionEvents(before, after),
    ...listHaltEvents(before, after),
    ...listRootEvents(before, after),
    ...listVersionEvents(before, after),
    ...listResumeEvents(before, after),
    ...(hasSameAdmissionRules(before, after) ? [] : [{ fact: 'admissionChanged' } as const]),
    ...listFreshnessEvents(before, after)
  ]
}

function listForkEvents(before: TrustState, after: TrustState): readonly TrustStateEvent[] {
  if (before.named.forks === after.named.forks) return []
  const known = new Set(before.named.forks.map(each => each.version))
  return after.named.forks
    .filter(each => !known.has(each.version))
    .map(({ version, hashes }) => ({ fact: 'forked', version, hashes }))
}

function listDecisionEvents({ named: before }: TrustState, { named: after }: TrustState): readonly TrustStateEvent[] {
  return [...after.decisions]
    .filter(([version, keep]) => before.decisions.get(version) !== keep)
    .map(([version, keep]) => ({ fact: 'decided', version, keep }))
}

function listHaltEvents(before: TrustState, after: TrustState): readonly TrustStateEvent[] {
  return listChangedHalts(before, after).flatMap(({ version, order }) =>
    order?.order === 'halt' ? [{ fact: 'halted', version, unload: order.unload, reason: order.reason }] : []
  )
}

/** Reports the versions that are no longer halted, with or without an explicit `resume` order. */
function listResumeEvents(before: TrustState, after: TrustState): readonly TrustStateEvent[] {
  return listChangedHalts(before, after).flatMap(({ version, order, was }) =>
    order?.order === 'resume' || (order === undefined && was?.order === 'halt') ? [{ fact: 'resumed', version }] : []
  )
}

function listChangedHalts(before: TrustState, after: TrustState) {
  if (before.halt === undefined && after.halt === undefined) return []
  const [known, now] = [effectiveHaltOrders(before), effectiveHaltOrders(after)]
  return [...new Set([...known.keys(), ...now.keys()])]
    .map(version => ({ version, was: known.get(version), order: now.get(version) }))
    .filter(({ was, order }) => !isDeepStrictEqual(was, order))
}

function listRootEvents(before: TrustState, after: TrustState): readonly TrustStateEvent[] {
  const version = after.roots.length
  return version > 1 && version > before.roots.length ? [{ fact: 'rootRotated', version }] : []
}

function listVersionEvents(before: TrustState, after: TrustState): readonly TrustStateEvent[] {
  if (before.named === after.named && before.descriptors === after.descriptors) return []
  const known = listTrustedUpgrades(before)
  return listTrustedUpgrades(after)
    .filter((each, i) => known[i]?.descriptorHash !== each.descriptorHash)
    .map(({ forked: _, ...upgrade }) => ({ fact: 'versionTrusted', ...upgrade }))
}

function listFreshnessEvents(before: TrustState, after: TrustState): readonly TrustStateEvent[] {
  const untilMs = trustFreshUntilMs(after)
  return untilMs === trustFreshUntilMs(before) ? [] : [{ fact: 'freshUntil', untilMs }]
}
