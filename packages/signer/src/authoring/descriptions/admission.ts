import { isDeepStrictEqual } from 'node:util'
import { plural, scopeWords, type Token } from '@instar/core'
import { readAdmission, type Exclusion, type GroupConfiguration } from '../../metadata/admission.js'
import type { JsonObject } from '../../metadata/canonical.js'
import { latestAdmission } from '../../trust/admission.js'
import type { TrustState } from '../../trust/state.js'
import type { AdmissionChange } from '../kinds/admission.js'
import { listOf } from '../../text.js'
import { missingBaseWarning } from './missing-base.js'

/**
 * Describes the changes in a proposed admission document. If the admission keys have been replaced, describes the whole document, because
 * the new key holders have not approved the existing content.
 */
export function describeAdmission(trusted: TrustState, _change: AdmissionChange, body: JsonObject): readonly string[] {
  const [before, after] = [latestAdmission(trusted), readAdmission(body)]
  const isLapsed = trusted.admission === undefined
  const revoked = [...after.revoked].filter(each => !before.revoked.has(each))
  const forgotten = [...before.revoked].filter(each => !after.revoked.has(each))
  const lines = [
    ...revoked.map(each => `revokes: certificate ${each}`),
    ...forgotten.map(each => `forgets: revoked certificate ${each}; if it has not expired, it is valid again`),
    ...(isLapsed || revoked.length + forgotten.length > 0
      ? [`${plural(after.revoked.size, 'certificate')} will be revoked in total`]
      : []),
    ...[...after.excluded.values()].flatMap(each =>
      !isLapsed && isDeepStrictEqual(each, before.excluded.get(each.peer)) ? [] : [describeExclusion(each)]
    ),
    ...[...before.excluded.keys()].filter(each => !after.excluded.has(each)).map(peer => `no longer excludes: ${peer}`),
    ...[...after.tokens.values()].flatMap(each => describeToken(before.tokens.get(each.name), each, isLapsed)),
    ...[...before.tokens.keys()].filter(name => !after.tokens.has(name)).map(name => `revokes: token ${name}`),
    ...[...after.groups.values()].flatMap(each => describeGroup(before.groups.get(each.group), each, isLapsed)),
    ...[...after.support]
      .filter(peer => isLapsed || !before.support.has(peer))
      .map(
        peer => `adds the support member: ${peer}; it may read the names of members, and the output that they share`
      ),
    ...[...before.support].filter(peer => !after.support.has(peer)).map(peer => `removes the support member: ${peer}`)
  ]
  return [
    ...missingBaseWarning(trusted, 'admission', 'revocations and groups'),
    ...(lines.length === 0 ? ['renews the admission document: its content stays the same'] : lines)
  ]
}

function describeExclusion({ peer, upToEpoch }: Exclusion): string {
  return upToEpoch === undefined
    ? `revokes: ${peer}; all peers ignore its announcements`
    : `gone: ${peer}; other peers do not wait for it until it restarts (after start ${upToEpoch})`
}

function describeToken(before: Token | undefined, token: Token, isLapsed: boolean): readonly string[] {
  if (!isLapsed && isDeepStrictEqual(before, token)) return []
  const secret = before === undefined ? 'new' : before.key === token.key ? 'same secret' : 'ANOTHER secret'
  return [
    `token ${token.name} (${secret}, key ${token.key.slice(0, 16)}): may call ${scopeWords(token)} until ${token.expires}`
  ]
}

function describeGroup(
  before: GroupConfiguration | undefined,
  group: GroupConfiguration,
  isLapsed: boolean
): readonly string[] {
  const size = `${plural(group.members.length, 'member')}, at most ${group.limit} down at once`
  if (before?.configuration === group.configuration) {
    return isLapsed ? [`group ${group.group}: configuration ${group.configuration}, as before: ${size}`] : []
  }
  const added = group.members.filter(each => before?.members.includes(each) !== true)
  const removed = (before?.members ?? []).filter(each => !group.members.includes(each))
  return [
    `group ${group.group}: configuration ${before?.configuration ?? 'none'} → ${group.configuration}, ${size}${before === undefined || before.limit === group.limit ? '' : listOf([`before ${before.limit}`])}`,
    ...removed.map(each => `  removes: ${each}`),
    ...added.map(each => `  adds: ${each}`)
  ]
}
