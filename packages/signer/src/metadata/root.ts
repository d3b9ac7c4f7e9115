import { Root } from '@tufjs/models'
import type { Json } from '@instar/formats'
import {
  asPositiveInteger,
  asSha256Hex,
  isJsonArray,
  isJsonObject,
  jsonField,
  type JsonObject
} from './canonical-json.js'
import { assertModelMatchesBody, topLevelRoles, type TopLevelRole } from './document.js'
import { readKeyTable, readRoleKeys, type DelegatingDocument, type RoleKeys } from './role-keys.js'

export interface RootMetadata extends DelegatingDocument {
  readonly roles: Readonly<Record<TopLevelRole, RoleKeys>>
  /** For each version with two conflicting descriptors, the root key holders' decision on which descriptor is valid (§6). */
  readonly decisions: ReadonlyMap<number, ForkDecision>
}

/** The root key holders' decision between a version's conflicting descriptors: the sha-256 of the winner, or `none`. */
export type ForkDecision = string

/** The {@link ForkDecision} that rejects all of a version's known conflicting descriptors. */
export const rejectAllForkDecision = 'none'

/**
 * The value of `signed.instar` that marks the first root document of a private network. Instar 0.2.0 must not join such a network, because
 * it would leak information about members. So the value is deliberately a string where that release expects an object. Instar 0.2.0 then
 * rejects the root and tells its operator to update.
 */
export const privateNetworkMarker = 'private'

/** Reads the content of a root document. @throws TypeError if the body is not root metadata */
export function readRootMetadata(signed: JsonObject): RootMetadata {
  const root = readRootKeys(signed)
  assertModelMatchesBody(Root.fromJSON(signed as Parameters<typeof Root.fromJSON>[0]).toJSON(), signed)
  return root
}

/**
 * Reads a root document's keys and its decisions between conflicting descriptors. The document is not verified yet, because verifying a new
 * root requires the keys that it contains. So this function must take only linear time.
 */
export function readRootKeys(signed: JsonObject): RootMetadata {
  const listed = jsonField(signed, 'keys')
  const named = jsonField(signed, 'roles')
  if (!isJsonObject(listed) || !isJsonObject(named)) throw new TypeError('no keys or no roles')
  const table = readKeyTable(listed)
  const roles = Object.fromEntries(topLevelRoles.map(role => [role, readRoleKeys(role, jsonField(named, role), table)]))
  return {
    keys: table.keys,
    roles: roles as Record<TopLevelRole, RoleKeys>,
    decisions: readDecisions(jsonField(signed, 'instar'))
  }
}

function readDecisions(own: Json | undefined): ReadonlyMap<number, ForkDecision> {
  const decisions = new Map<number, ForkDecision>()
  if (own === undefined || own === privateNetworkMarker) return decisions
  const list = isJsonObject(own) ? (jsonField(own, 'decisions') ?? []) : undefined
  if (!isJsonArray(list)) throw new TypeError('its decisions are malformed')
  let last = 0
  for (const each of list) {
    const version = asPositiveInteger(jsonField(each, 'version'))
    const keep = isJsonObject(each) && Object.keys(each).length === 2 ? readKeep(jsonField(each, 'keep')) : undefined
    // Require strictly ascending versions. This rules out duplicates and makes the list canonical.
    if (version === undefined || keep === undefined || version <= last) throw new TypeError('a decision is malformed')
    decisions.set(version, keep)
    last = version
  }
  return decisions
}

function readKeep(value: Json | undefined): ForkDecision | undefined {
  return value === rejectAllForkDecision ? rejectAllForkDecision : asSha256Hex(value)
}
