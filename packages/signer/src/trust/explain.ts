import { plural } from '@instar/core'
import { short } from '../text.js'
import { delegatedRoles, topLevelRoles, type DelegatedRole, type MetadataRole } from '../metadata/document.js'
import { keepNone } from '../metadata/root.js'
import { toleranceOf } from '../metadata/tolerance.js'
import { lacksRevocations, missingPages } from './admission-pages.js'
import { haltsOf } from './halt-register.js'
import {
  admissionOf,
  authorizedKeys,
  decisionsOf,
  forksOf,
  freshUntilMs,
  isPrivateNetwork,
  missingDescriptors,
  thresholdOf,
  titleOf,
  trustedUpgrades
} from './reading.js'
import type { TrustState } from './state.js'

/** Describes the trust state as lines of text, for `instar network show`. */
export function explainTrust(state: TrustState, nowMs: number): readonly string[] {
  const root = state.roots.at(-1)
  const lines = [`network ${state.network}${isPrivateNetwork(state) ? ' (private)' : ''}`]
  if (root === undefined) return [...lines, 'nothing is trusted yet: root 1 has not arrived']
  lines.push(`root ${root.version}, ${expiry(root.expiresMs, nowMs)}`)
  lines.push(...topLevelRoles.map(role => keysLine(state, role)))
  lines.push(registerLine('targets revision', 'targets', state, nowMs), ...delegatedLines(state, nowMs))
  const until = freshUntilMs(state)
  const lack = lacksRevocations(state) ? 'revocations are missing' : 'no timestamp covers the documents held here'
  lines.push(until === 0 ? `not fresh: ${lack}` : `trust is ${freshness(until, nowMs)}`)
  return [...lines, ...versionLines(state), ...forkLines(state), ...decisionLines(state), ...haltLines(state)]
}

function keysLine(state: TrustState, role: MetadataRole): string {
  const keyIds = authorizedKeys(state, role)
  const threshold = thresholdOf(state, role)
  const count = `${threshold} of ${plural(keyIds.length, 'key')}`
  const { dishonest, absent } = toleranceOf(role, { keys: keyIds.length, threshold })
  const withstood = `withstands ${plural(dishonest, 'dishonest holder')}, ${plural(absent, 'lost key')}`
  return `  ${role}: ${count} (${keyIds.map(short).join(', ')}), ${withstood}`
}

function registerLine(
  what: string,
  role: 'targets' | DelegatedRole,
  { [role]: held }: TrustState,
  nowMs: number
): string {
  if (held === undefined)
    return `${what}: none signed by the current keys, so no new upgrade starts (instar network renew --role ${role})`
  const signers = held.signatures.map(each => short(each.keyId)).join(', ')
  return `${what} ${held.version}, ${expiry(held.expiresMs, nowMs)}, signed by ${signers}`
}

function delegatedLines(state: TrustState, nowMs: number): readonly string[] {
  const known = delegatedRoles.filter(role => authorizedKeys(state, role).length > 0)
  return [
    ...known.map(role => keysLine(state, role)),
    ...known.map(role => registerLine(role, role, state, nowMs)),
    ...admissionLines(state)
  ]
}

const excludedShownMax = 50

function admissionLines(state: TrustState): readonly string[] {
  const { revoked, excluded, groups, support } = admissionOf(state)
  return [
    ...(revoked.size === 0 ? [] : [`${plural(revoked.size, 'certificate')} revoked`]),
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
    ...missingPages(state).map(hash => `admission page ${hash} is not here`),
    ...[...support].map(peer => `peer ${peer} is a support member`),
    ...[...groups.values()].map(
      ({ group, configuration, members, limit }) =>
        `group ${group}, configuration ${configuration}: ${plural(members.length, 'member')}, at most ${limit} down at once`
    )
  ]
}

function decisionLines(state: TrustState): readonly string[] {
  return [...decisionsOf(state)].map(([version, keep]) =>
    keep === keepNone
      ? `version ${version}: the root keeps no descriptor`
      : `version ${version}: the root keeps descriptor ${short(keep)}`
  )
}

function haltLines(state: TrustState): readonly string[] {
  return [...haltsOf(state).values()].map(({ version, order, unload, reason, at }) =>
    order === 'halt'
      ? `version ${version} is HALTED${unload ? ' and unloaded' : ''} since ${at}: ${reason}`
      : `version ${version} was resumed ${at}: ${reason}`
  )
}

function versionLines(state: TrustState): readonly string[] {
  const lines = trustedUpgrades(state).map(
    ({ version, descriptorHash: hash }) => `version ${version}${titleOf(state, hash)}, descriptor ${short(hash)}`
  )
  return [
    ...lines,
    ...missingDescriptors(state).map(each => `version ${each.version}, descriptor ${short(each.hash)} not here yet`)
  ]
}

function forkLines(state: TrustState): readonly string[] {
  return forksOf(state).map(({ version, sides }) => {
    const who = sides.map(
      ({ hash, revision, signedBy }) =>
        `${short(hash)} in revision ${revision} signed by ${signedBy.map(short).join(', ')}`
    )
    return `version ${version} is FORKED: ${who.join('; ')}. No peer upgrades to it until the root role decides.`
  })
}

function freshness(untilMs: number, nowMs: number): string {
  return untilMs > nowMs ? `fresh until ${iso(untilMs)}` : `STALE since ${iso(untilMs)}: upgrades do not start`
}

function expiry(expiresMs: number, nowMs: number): string {
  return `${expiresMs > nowMs ? 'expires' : 'EXPIRED'} ${iso(expiresMs)}`
}

function iso(ms: number): string {
  return new Date(ms).toISOString().replace('.000Z', 'Z')
}
