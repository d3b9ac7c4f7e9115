import { accept, ignore, reject, type Json, type Verdict } from '@instar/formats'
import { isValidSignature, readKeyJson, type PublicKey } from './public-key.js'
import { asPositiveInteger, isJsonArray, isJsonObject, jsonField, type JsonObject } from './canonical-json.js'
import { signaturesMax, type MetadataRole, type Signature, type TufDocument, type TufEnvelope } from './document.js'

/** The keys that are allowed to sign for a role, and how many of them must sign. */
export interface RoleKeys {
  readonly keyIds: readonly string[]
  readonly threshold: number
}

/** The root or targets document, in its function of listing the keys and thresholds of other roles (§5). */
export interface DelegatingDocument {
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
  if (!isJsonObject(json)) throw new TypeError(`the role ${role} is missing`)
  const list = jsonField(json, 'keyids')
  if (!isJsonArray(list) || list.length > signaturesMax) {
    throw new TypeError(`the role ${role} has no list of at most ${signaturesMax} keys`)
  }
  const keyIds = list.map(each => {
    if (typeof each !== 'string' || !ids.has(each))
      throw new TypeError(`the role ${role} names a key that is not there`)
    return each
  })
  if (new Set(keyIds).size !== keyIds.length) throw new TypeError(`the role ${role} names a key twice`)
  const threshold = asPositiveInteger(jsonField(json, 'threshold'))
  if (threshold === undefined || threshold > keyIds.length) {
    throw new TypeError(`the role ${role} has a threshold that its keys cannot meet`)
  }
  return { keyIds, threshold }
}

/**
 * Checks a document's signatures against the keys and threshold that `delegator` lists for a role. Returns the valid signatures.
 *
 * The verdict is `reject` if a known key's signature is invalid, because that signature can never become valid. The verdict is `ignore` if
 * too few known keys have signed, because a newer root may list more keys.
 */
export function verifySignatureThreshold(
  document: TufDocument,
  role: MetadataRole,
  delegator: DelegatingDocument
): Verdict<readonly Signature[]> {
  const claimed = selectRoleSignatures(document, role, delegator)
  if (claimed.verdict !== 'accept') return claimed
  const threshold = delegator.roles[role]?.threshold ?? Infinity
  const verified: Signature[] = []
  for (const signature of claimed.value) {
    const key = delegator.keys.get(signature.keyId)
    if (key === undefined) continue
    if (!isValidSignature(key, document.body, signature.sig)) {
      return reject('BadSignature', `the signature by key ${signature.keyId.slice(0, 8)} does not match this document`)
    }
    verified.push(signature)
  }
  return verified.length < threshold ? ignoreBelowThreshold(document, verified.length, threshold) : accept(verified)
}

/**
 * Returns the signatures whose key ids belong to the role, without verifying them. If there are too few, the caller can skip the expensive
 * verification.
 */
export function selectRoleSignatures(
  envelope: TufEnvelope,
  role: MetadataRole,
  delegator: DelegatingDocument
): Verdict<readonly Signature[]> {
  const holders = delegator.roles[role]
  if (holders === undefined) return ignore('NeedsNewerTrust', `no targets known here name keys for the role ${role}`)
  const { keyIds, threshold } = holders
  const claimed = envelope.signatures.filter(({ keyId }) => keyIds.includes(keyId))
  return claimed.length < threshold ? ignoreBelowThreshold(envelope, claimed.length, threshold) : accept(claimed)
}

function ignoreBelowThreshold(document: TufEnvelope, known: number, threshold: number): Verdict<never> {
  return ignore(
    'NeedsNewerTrust',
    `${document.role} ${document.version} needs signatures by ${threshold} of the keys known here, and has ${known}`
  )
}
