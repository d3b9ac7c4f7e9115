import type { MetadataRole } from '../../metadata/document.js'
import { soundQuorum, toleranceOf } from '../../metadata/tolerance.js'
import type { RawKeys } from '../kinds/role-change.js'
import { short } from '../../text.js'
import { plural } from '@instar/core'

/**
 * Describes a change of a role's keys. It shows whole key ids, so that signers can compare them with the ids that the key owners sent them.
 */
export function describeRoleChange(role: MetadataRole, before: RawKeys, after: RawKeys): readonly string[] {
  const added = after.keyIds.filter(each => !before.keyIds.includes(each))
  const removed = before.keyIds.filter(each => !after.keyIds.includes(each))
  const from = before.keyIds.length === 0 ? 'no keys' : describeThreshold(before)
  return [
    `${role}: ${from} → ${describeThreshold(after)}`,
    ...removed.map(each => `  removes: ${each}`),
    ...added.map(each => `  adds: ${each}`),
    ...weaknessWarning(role, after)
  ]
}

/**
 * Warns if one dishonest holder of a root or targets key could do harm. A role with only one key gets no warning, because its owners chose
 * that on purpose.
 */
function weaknessWarning(role: MetadataRole, { keyIds, threshold }: RawKeys): readonly string[] {
  const keys = keyIds.length
  if (keys < 2 || (role !== 'root' && role !== 'targets')) return []
  if (toleranceOf(role, { keys, threshold }).dishonest > 0) return []
  const sound = soundQuorum(keys)
  return [
    `  WARNING: one dishonest holder could ${harmOf(role, keys, threshold)}; ${sound.threshold} of ${sound.keys} keys withstand that`
  ]
}

function harmOf(role: 'root' | 'targets', keys: number, threshold: number): string {
  if (threshold === keys) return 'keep all others from signing'
  if (threshold === 1) return 'replace every key alone'
  return role === 'root'
    ? 'have two roots signed for one number, and so split the network'
    : 'have two descriptors signed for one version, and so fork it at every peer'
}

/** Lists a role's unchanged keys, so that new signers can review keys that they have not approved before. */
export function describeSameRole(role: string, held: RawKeys): readonly string[] {
  return [`${role}: ${describeThreshold(held)}, as before`, ...held.keyIds.map(each => `  keeps: ${each}`)]
}

export function sameHolders(a: RawKeys, b: RawKeys): boolean {
  return a.threshold === b.threshold && a.keyIds.toSorted().join() === b.keyIds.toSorted().join()
}

function describeThreshold({ keyIds, threshold }: RawKeys): string {
  return `${threshold} of ${plural(keyIds.length, 'key')} (${keyIds.map(short).join(', ')})`
}
