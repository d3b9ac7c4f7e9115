import { accept, reject, type Json, type Verdict } from '@instar/core'
import { field, isArray, isObject, positiveInteger, type JsonObject } from '../metadata/canonical.js'
import type { RoleKeys } from '../metadata/role-keys.js'
import type { RepositoryDocument } from './envelope.js'
import { readRepositoryKey, type RepositoryKey } from './key.js'
import { keysMax } from './limits.js'

/** The keys listed in a document, indexed by key id. Keys of unsupported types are omitted. */
export type RepositoryKeys = ReadonlyMap<string, RepositoryKey>

/** Reads the keys that a document lists. @throws TypeError if the list is malformed */
export function readKeys(table: Json | undefined): RepositoryKeys {
  if (!isObject(table)) throw new TypeError('no keys')
  const entries = Object.entries(table)
  if (entries.length > keysMax) throw new TypeError(`${entries.length} keys, but the limit is ${keysMax}`)
  const keys = new Map<string, RepositoryKey>()
  for (const [keyId, json] of entries) {
    const key = readRepositoryKey(json)
    if (key !== undefined) keys.set(keyId, key)
  }
  return keys
}

/**
 * Reads the keys and the threshold of a role. If the threshold is above the number of keys, no document of the role is ever valid.
 *
 * @throws TypeError if the role is malformed
 */
export function readRoleKeys(name: string, role: JsonObject): RoleKeys {
  const list = field(role, 'keyids')
  if (!isArray(list) || list.length > keysMax) throw new TypeError(`role ${name} has no list of keys`)
  const keyIds = list.map(each => {
    if (typeof each !== 'string') throw new TypeError(`a key id of role ${name} is not a text`)
    return each
  })
  if (new Set(keyIds).size !== keyIds.length) throw new TypeError(`role ${name} names a key twice`)
  const threshold = positiveInteger(field(role, 'threshold'))
  if (threshold === undefined) throw new TypeError(`the threshold of role ${name} is not a positive integer`)
  return { keyIds, threshold }
}

/**
 * Whether enough distinct keys of the role have signed a repository document. Invalid signatures are ignored here. In contrast, a document
 * from another peer is rejected if any signature is invalid, because that peer should have verified it.
 */
export function meetsThreshold(
  document: RepositoryDocument,
  { keyIds, threshold }: RoleKeys,
  keys: RepositoryKeys
): Verdict<true> {
  const verified = new Set<string>()
  for (const keyId of keyIds) {
    const key = keys.get(keyId)
    const sig = document.signatures.get(keyId)
    if (key === undefined || sig === undefined || verified.has(key.identity)) continue
    if (key.verifies(document.body, sig)) verified.add(key.identity)
    if (verified.size >= threshold) return accept(true)
  }
  return reject('ThresholdNotMet', `signed by ${verified.size} of the ${threshold} keys that it needs`)
}
