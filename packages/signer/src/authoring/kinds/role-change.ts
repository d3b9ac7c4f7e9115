import { formatCount, type Json } from '@instar/formats'
import * as z from 'zod'
import type { MetadataRole } from '../../metadata/document.js'
import { createPublicKeyFromText, signatureSchemes, toKeyJson, type PublicKey } from '../../metadata/public-key.js'
import { isJsonObject, jsonField, type JsonObject } from '../../metadata/canonical-json.js'
import type { RoleKeys } from '../../metadata/role-keys.js'
import { sha256HexSchema } from '../../metadata/target-entry.js'
import { computeFaultTolerance, smallestFaultTolerantQuorum } from '../../metadata/fault-tolerance.js'
import { shortenHex } from '../../text.js'
import { invalidProposalChangeError } from '../proposal-rules.js'

/** A change of the keys that are allowed to sign for a role, and of how many of them must sign. */
export interface RoleKeyChange {
  readonly add: readonly PublicKey[]
  readonly remove: readonly string[]
  /** How many keys must sign. If absent, the threshold is unchanged. */
  readonly threshold?: number
}

/** The keys and the threshold of a role, in the JSON form that root and targets documents use. */
export interface RawRoleKeys extends RoleKeys {
  readonly keys: JsonObject
}

/**
 * Applies a change to the keys of a role.
 *
 * @throws InstarError BadInput if the change is not possible, for example because no key would remain
 */
export function applyRoleKeyChange(
  role: string,
  before: RawRoleKeys,
  { add, remove, threshold }: RoleKeyChange
): RawRoleKeys {
  const unknown = remove.find(keyId => !before.keyIds.includes(keyId))
  if (unknown !== undefined)
    throw invalidProposalChangeError(`${role} has no key ${unknown.slice(0, 16)} that could be removed`)
  const known = add.find(({ keyId }) => before.keyIds.includes(keyId))
  if (known !== undefined)
    throw invalidProposalChangeError(`key ${known.keyId.slice(0, 16)} is a key of ${role} already`)
  const keyIds = [...before.keyIds.filter(each => !remove.includes(each)), ...add.map(each => each.keyId)]
  if (new Set(keyIds).size !== keyIds.length) throw invalidProposalChangeError(`a key is added to ${role} twice`)
  const keys = { ...before.keys, ...Object.fromEntries(add.map(key => [key.keyId, toKeyJson(key)])) }
  const changed = { keys, keyIds, threshold: threshold ?? before.threshold }
  assertThreshold(role, changed)
  return changed
}

function assertThreshold(role: string, { keyIds, threshold }: RoleKeys): void {
  // More than half of the authors must sign. Otherwise two separate groups of authors could sign two descriptors for one version (§5).
  const lowest = role === 'targets' ? Math.floor(keyIds.length / 2) + 1 : 1
  // For the snapshot and timestamp roles, the signature threshold must be 1, because a single peer signs these documents automatically.
  const highest = role === 'snapshot' || role === 'timestamp' ? Math.min(1, keyIds.length) : keyIds.length
  if (Number.isSafeInteger(threshold) && threshold >= lowest && threshold <= highest) return
  throw invalidProposalChangeError(
    keyIds.length === 0
      ? `${role} would have no key left`
      : `a threshold of ${threshold} does not fit the ${keyIds.length} keys that ${role} would have; choose ${lowest} to ${highest} with --threshold ${role}=<n>`
  )
}

/** Reads the keys and the threshold of a role from JSON that was validated before. */
export function extractRawRoleKeys(keys: Json | undefined, role: Json | undefined): RawRoleKeys {
  const keyIds = jsonField(role, 'keyids')
  const threshold = jsonField(role, 'threshold')
  return {
    keys: isJsonObject(keys) ? keys : {},
    keyIds: Array.isArray(keyIds) ? (keyIds as readonly string[]) : [],
    threshold: typeof threshold === 'number' ? threshold : 1
  }
}

/** Returns the key table for a document with these roles. It omits keys that no role uses. */
export function buildKeyTableForRoles(roles: readonly RawRoleKeys[]): JsonObject {
  const used = new Set(roles.flatMap(each => each.keyIds))
  return Object.fromEntries(roles.flatMap(each => Object.entries(each.keys)).filter(([keyId]) => used.has(keyId)))
}

const keysMax = 16

const publicKeySchema = z
  .strictObject({ keyId: sha256HexSchema, scheme: z.enum(signatureSchemes), public: z.string().max(1000) })
  .transform(written => {
    const key = createPublicKeyFromText(written.scheme, written.public)
    // Check that the id matches the key, because signers see only the id in the proposal's description.
    if (key.keyId !== written.keyId) throw new TypeError('a key id does not match its key')
    return key
  })

const changeSchema = z.strictObject({
  add: z.array(publicKeySchema).max(keysMax),
  remove: z.array(sha256HexSchema).max(keysMax),
  threshold: z.int().min(1).max(keysMax).exactOptional()
})

export function roleChangesSchema<Role extends string>(
  roles: readonly Role[]
): z.ZodType<Partial<Record<Role, z.output<typeof changeSchema>>>> {
  return z.partialRecord(z.enum(roles), changeSchema)
}

/**
 * Describes a change of a role's keys. It shows whole key ids, so that signers can compare them with the ids that the key owners sent them.
 */
export function describeRoleChange(role: MetadataRole, before: RawRoleKeys, after: RawRoleKeys): readonly string[] {
  const added = after.keyIds.filter(each => !before.keyIds.includes(each))
  const removed = before.keyIds.filter(each => !after.keyIds.includes(each))
  const from = before.keyIds.length === 0 ? 'no keys' : describeThreshold(before)
  return [
    `${role}: ${from} → ${describeThreshold(after)}`,
    ...removed.map(each => `  removes: ${each}`),
    ...added.map(each => `  adds: ${each}`),
    ...describeWeakThreshold(role, after)
  ]
}

/**
 * Warns if one dishonest holder of a root or targets key could do harm. A role with only one key gets no warning, because the network's
 * owners chose a single key on purpose.
 */
function describeWeakThreshold(role: MetadataRole, { keyIds, threshold }: RawRoleKeys): readonly string[] {
  const keys = keyIds.length
  if (keys < 2 || (role !== 'root' && role !== 'targets')) return []
  if (computeFaultTolerance(role, { keys, threshold }).dishonest > 0) return []
  const sound = smallestFaultTolerantQuorum(keys)
  return [
    `  WARNING: one dishonest holder could ${describePossibleHarm(role, keys, threshold)}; ${sound.threshold} of ${sound.keys} keys withstand that`
  ]
}

function describePossibleHarm(role: 'root' | 'targets', keys: number, threshold: number): string {
  if (threshold === keys) return 'keep all others from signing'
  if (threshold === 1) return 'replace every key alone'
  return role === 'root'
    ? 'have two roots signed for one number, and so split the network'
    : 'have two descriptors signed for one version, and so fork it at every peer'
}

/**
 * Lists a role's keys although they are unchanged. After a rotation of the authors' keys, the new signers have never approved these keys,
 * and so must review them.
 */
export function describeUnchangedRole(role: string, held: RawRoleKeys): readonly string[] {
  return [`${role}: ${describeThreshold(held)}, as before`, ...held.keyIds.map(each => `  keeps: ${each}`)]
}

export function hasSameKeysAndThreshold(a: RawRoleKeys, b: RawRoleKeys): boolean {
  return a.threshold === b.threshold && a.keyIds.toSorted().join() === b.keyIds.toSorted().join()
}

function describeThreshold({ keyIds, threshold }: RawRoleKeys): string {
  return `${threshold} of ${formatCount(keyIds.length, 'key')} (${keyIds.map(shortenHex).join(', ')})`
}
