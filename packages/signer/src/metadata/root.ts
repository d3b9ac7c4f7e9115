import { Root } from '@tufjs/models'
import type { Json } from '@instar/core'
import { digestText, field, isArray, isObject, positiveInteger, type JsonObject } from './canonical.js'
import { assertSame, topLevelRoles, type TopLevelRole } from './document.js'
import { readKeyTable, readRoleKeys, type Delegator, type RoleKeys } from './role-keys.js'

export interface RootMetadata extends Delegator {
  readonly roles: Readonly<Record<TopLevelRole, RoleKeys>>
  /** For each version with two conflicting descriptors, the root key holders' decision on which descriptor is valid (§6). */
  readonly decisions: ReadonlyMap<number, Decision>
}

/** The root key holders' decision between a version's conflicting descriptors: the sha-256 of the winner, or `none`. */
export type Decision = string

/** The {@link Decision} that rejects all of a version's known conflicting descriptors. */
export const keepNone = 'none'

/**
 * The value of `signed.instar` that marks the first root of a private network. It is a string on purpose, because Instar 0.2.0 would leak
 * information about members. That release expects an object here, so it rejects the root and tells its operator to update.
 */
export const privateRoot = 'private'

/** Reads the content of a root document. @throws TypeError if the body is not root metadata */
export function readRoot(signed: JsonObject): RootMetadata {
  const root = readRootKeys(signed)
  assertSame(Root.fromJSON(signed as Parameters<typeof Root.fromJSON>[0]).toJSON(), signed)
  return root
}

/**
 * Reads a root's keys and its decisions between conflicting descriptors, in linear time. The input is still unverified, because verifying a
 * new root requires that root's own keys.
 */
export function readRootKeys(signed: JsonObject): RootMetadata {
  const listed = field(signed, 'keys')
  const named = field(signed, 'roles')
  if (!isObject(listed) || !isObject(named)) throw new TypeError('no keys or no roles')
  const table = readKeyTable(listed)
  const roles = Object.fromEntries(topLevelRoles.map(role => [role, readRoleKeys(role, field(named, role), table)]))
  return {
    keys: table.keys,
    roles: roles as Record<TopLevelRole, RoleKeys>,
    decisions: readDecisions(field(signed, 'instar'))
  }
}

function readDecisions(own: Json | undefined): ReadonlyMap<number, Decision> {
  const decisions = new Map<number, Decision>()
  if (own === undefined || own === privateRoot) return decisions
  const list = isObject(own) ? (field(own, 'decisions') ?? []) : undefined
  if (!isArray(list)) throw new TypeError('its decisions are malformed')
  let last = 0
  for (const each of list) {
    const version = positiveInteger(field(each, 'version'))
    const keep = isObject(each) && Object.keys(each).length === 2 ? readKeep(field(each, 'keep')) : undefined
    // Require strictly ascending versions. This rules out duplicates and makes the list canonical.
    if (version === undefined || keep === undefined || version <= last) throw new TypeError('a decision is malformed')
    decisions.set(version, keep)
    last = version
  }
  return decisions
}

function readKeep(value: Json | undefined): Decision | undefined {
  return value === keepNone ? keepNone : digestText(value)
}
