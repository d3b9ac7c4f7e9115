import type { Json } from '@instar/core'
import { readKeyJson, type PublicKey } from './public-key.js'
import { field, isArray, isObject, positiveInteger, type JsonObject } from './canonical.js'
import { signaturesMax, type MetadataRole } from './document.js'

/** The keys that are allowed to sign for a role, and how many of them must sign. */
export interface RoleKeys {
  readonly keyIds: readonly string[]
  readonly threshold: number
}

/** A document that lists the keys of other roles: the root or the targets (§5). */
export interface Delegator {
  /** The keys whose algorithm is supported. A role may list other keys too, but their signatures are ignored. */
  readonly keys: ReadonlyMap<string, PublicKey>
  readonly roles: Readonly<Partial<Record<MetadataRole, RoleKeys>>>
}

/** The keys that a root or targets document lists. `keys` has those with a supported algorithm. `ids` has the ids of all keys. */
export interface KeyTable {
  readonly keys: ReadonlyMap<string, PublicKey>
  readonly ids: ReadonlySet<string>
}

const keysMax = 64

/** Reads the list of keys in linear time. @throws TypeError if it is malformed */
export function readKeyTable(listed: JsonObject): KeyTable {
  const entries = Object.entries(listed)
  if (entries.length > keysMax) throw new TypeError(`${entries.length} keys, but the limit is ${keysMax}`)
  const keys = new Map<string, PublicKey>()
  for (const [keyId, json] of entries) {
    const key = readKeyJson(keyId, json)
    if (key !== undefined) keys.set(keyId, key)
  }
  return { keys, ids: new Set(entries.map(([keyId]) => keyId)) }
}

/**
 * Reads the keys and the threshold of a role.
 *
 * @throws TypeError if the threshold cannot be met, or if the role refers to an unknown key
 */
export function readRoleKeys(role: MetadataRole, json: Json | undefined, { ids }: KeyTable): RoleKeys {
  if (!isObject(json)) throw new TypeError(`the role ${role} is missing`)
  const list = field(json, 'keyids')
  if (!isArray(list) || list.length > signaturesMax) {
    throw new TypeError(`the role ${role} has no list of at most ${signaturesMax} keys`)
  }
  const keyIds = list.map(each => {
    if (typeof each !== 'string' || !ids.has(each))
      throw new TypeError(`the role ${role} names a key that is not there`)
    return each
  })
  if (new Set(keyIds).size !== keyIds.length) throw new TypeError(`the role ${role} names a key twice`)
  const threshold = positiveInteger(field(json, 'threshold'))
  if (threshold === undefined || threshold > keyIds.length) {
    throw new TypeError(`the role ${role} has a threshold that its keys cannot meet`)
  }
  return { keyIds, threshold }
}
