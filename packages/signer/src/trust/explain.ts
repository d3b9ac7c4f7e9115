import { formatCount } from '@instar/formats'
import { shortenHex } from '../text.js'
import { delegatedRoles, topLevelRoles, type DelegatedRole, type MetadataRole } from '../metadata/document.js'
import { rejectAllForkDecision } from '../metadata/root.js'
import { computeFaultTolerance } from '../metadata/fault-tolerance.js'
import { mayBeMissingRevocations, missingAdmissionPages } from './admission-pages.js'
import { effectiveHaltOrders } from './halt-selection.js'
import {
  authorizedKeyIds,
  effectiveAdmissionRules,
  forkDecisionsOf,
  formatVersionTitleSuffix,
  isPrivateNetwork,
  listMissingDescriptors,
  listTrustedUpgrades,
  listUnresolvedForks,
  signatureThresholdOf,
  trustFreshUntilMs
} from './trust-queries.js'
import type { TrustState } from './state.js'

/** Describes the trust state as lines of text, for `instar network show`. */
export function explainTrust(state: TrustState, nowMs: number): readonly string[] {
  const root = state.roots.at(-1)
  const lines = [`network ${state.network}${isPrivateNetwork(state) ? ' (private)' : ''}`]
  if (root === undefined) return [...lines, 'nothing is trusted yet: root 1 has not arrived']
  lines.push(`root ${root.version}, ${describeExpiry(root.expiresMs, nowMs)}`)
  lines.push(...topLevelRoles.map(role => describeRoleKeys(state, role)))
  lines.push(describeRoleDocument('targets revision', 'targets', state, nowMs), ...describeDelegatedRoles(state, nowMs))
  const until = trustFreshUntilMs(state)
  const lack = mayBeMissingRevocations(state)
    ? 'revocations are missing'
    : 'no timestamp covers the documents held here'
  lines.push(until === 0 ? `not fresh: ${lack}` : `trust is ${describeFreshness(until, nowMs)}`)
  return [
    ...lines,
    ...describeTrustedVersions(state),
    ...describeForks(state),
    ...describeForkDecisions(state),
    ...describeHalts(state)
  ]
}

function describeRoleKeys(state: TrustState, role: MetadataRole): string {
  const keyIds = authorizedKeyIds(state, role)
  const threshold = signatureThresholdOf(state, role)
  const count = `${threshold} of ${formatCount(keyIds.length, 'key')}`
  const { dishonest, absent } = computeFaultTolerance(role, { keys: keyIds.length, threshold })
  const withstood = `withstands ${formatCount(dishonest, 'dishonest holder')}, ${formatCount(absent, 'lost key')}`
  return `  ${role}: ${count} (${keyIds.map(shortenHex).join(', ')}), ${withstood}`
}

function describeRoleDocument(
  what: string,
  role: 'targets' | DelegatedRole,
  { [role]: held }: TrustState,
  nowMs: number
): string {
  if (held === undefined)
    return `${what}: none signed by the current keys, so no new upgrade starts (instar network renew --role ${role})`
  const signers = held.signatures.map(each => shortenHex(each.keyId)).join(', ')
  return `${what} ${held.version}, ${describeExpiry(held.expiresMs, nowMs)}, signed by ${signers}`
}

function describeDelegatedRoles(state: TrustState, nowMs: number): readonly string[] {
  const known = delegatedRoles.filter(role => authorizedKeyIds(state, role).length > 0)
  return [
    ...known.map(role => describeRoleKeys(state, role)),
    ...known.map(role => describeRoleDocument(role, role, state, nowMs)),
    ...describeAdmissionRules(state)
  ]
}

const excludedShownMax = 50

function describeAdmissionRules(state: TrustState): readonly string[] {
  const { revoked, excluded, groups, support } = effectiveAdmissionRules(state)
  return [
    ...(revoked.size === 0 ? [] : [`${formatCount(revoked.size, 'certificate')} revoked`]),
    ...[...excluded.values()]
      .slice(0, excludedShownMax)
      .map(({ peer, upToEpoch }) =>
        upToEpoch === undefined
          ? `peer ${peer} is revoked`
          : `peer ${peer} was declared gone: it is ignored until it restarts (last start: ${upToEpoch})`
      ),
    ...(excluded.size > excludedShownMax
      ? [`${excluded.size} peers are revoked or gone in total: --json lists them`]
      : []),
    ...missingAdmissionPages(state).map(hash => `admission page ${hash} is not here`),
    ...[...support].map(peer => `peer ${peer} is a support member`),
    ...[...groups.values()].map(
      ({ group, configuration, members, limit }) =>
        `group ${group}, configuration ${configuration}: ${formatCount(members.length, 'member')}, at most ${limit} down at once`
    )
  ]
}

function describeForkDecisions(state: TrustState): readonly string[] {
  return [...forkDecisionsOf(state)].map(([version, keep]) =>
    keep === rejectAllForkDecision
      ? `version ${version}: the root keeps no descriptor`
      : `version ${version}: the root keeps descriptor ${shortenHex(keep)}`
  )
}

function describeHalts(state: TrustState): readonly string[] {
  return [...effectiveHaltOrders(state).values()].map(({ version, order, unload, reason, at }) =>
    order === 'halt'
      ? `version ${version} is HALTED${unload ? ' and unloaded' : ''} since ${at}: ${reason}`
      : `version ${version} was resumed ${at}: ${reason}`
  )
}

function describeTrustedVersions(state: TrustState): readonly string[] {
  const lines = listTrustedUpgrades(state).map(
    ({ version, descriptorHash: hash }) =>
      `version ${version}${formatVersionTitleSuffix(state, hash)}, descriptor ${shortenHex(hash)}`
  )
  return [
    ...lines,
    ...listMissingDescriptors(state).map(
      each => `version ${each.version}, descriptor ${shortenHex(each.hash)} not here yet`
    )
  ]
}

function describeForks(state: TrustState): readonly string[] {
  return listUnresolvedForks(state).map(({ version, sides }) => {
    const who = sides.map(
      ({ hash, revision, signedBy }) =>
        `${shortenHex(hash)} in revision ${revision} signed by ${signedBy.map(shortenHex).join(', ')}`
    )
    return `version ${version} is FORKED: ${who.join('; ')}. No peer upgrades to it until the root role decides.`
  })
}

function describeFreshness(untilMs: number, nowMs: number): string {
  return untilMs > nowMs
    ? `fresh until ${formatIsoTime(untilMs)}`
    : `STALE since ${formatIsoTime(untilMs)}: upgrades do not start`
}

function describeExpiry(expiresMs: number, nowMs: number): string {
  return `${expiresMs > nowMs ? 'expires' : 'EXPIRED'} ${formatIsoTime(expiresMs)}`
}

function formatIsoTime(ms: number): string {
  return new Date(ms).toISOString().replace('.000Z', 'Z')
}
