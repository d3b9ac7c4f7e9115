import { isDeepStrictEqual } from 'node:util'
import { descriptorBytesMax, type Json } from '@instar/formats'
import { isJsonArray, isJsonObject, jsonField, type JsonObject } from './canonical-json.js'
import { delegatedRoles, type DelegatedRole } from './document.js'
import { readKeyTable, readRoleKeys, type DelegatingDocument, type RoleKeys } from './role-keys.js'
import { readTargetEntry, readTargetTable, readVersionFromTargetPath, type TargetEntry } from './target-entry.js'

export interface TargetsMetadata {
  /** The hash and length of each version's descriptor, from the entries `upgrades/<version>`. */
  readonly upgrades: ReadonlyMap<number, TargetEntry>
  readonly delegations: Delegations
}

export interface Delegations extends DelegatingDocument {
  readonly roles: Readonly<Record<DelegatedRole, RoleKeys>>
}

const prefix = 'upgrades/'

export function upgradeTargetPath(version: number): string {
  return `${prefix}${version}`
}

export function isUpgradeTargetPath(path: string): boolean {
  return path.startsWith(prefix)
}

/** Returns the fixed path pattern of the halt or admission role. */
export function delegatedPathPattern(role: DelegatedRole): string {
  return `${role}/*`
}

/** Reads the content of a targets document. @throws TypeError if the body is not targets metadata */
export function readTargetsMetadata(signed: JsonObject): TargetsMetadata {
  const upgrades = new Map<number, TargetEntry>()
  for (const [path, entry] of readTargetTable(signed)) {
    const read = readTargetEntry(path, entry)
    if (isUpgradeTargetPath(path)) upgrades.set(readUpgradeVersion(path, entry, read), read)
  }
  return { upgrades, delegations: readDelegations(jsonField(signed, 'delegations')) }
}

function readUpgradeVersion(path: string, entry: JsonObject, { byteLength }: TargetEntry): number {
  const version = readVersionFromTargetPath(path, prefix)
  if (byteLength > descriptorBytesMax) throw new TypeError(`target ${path} is longer than ${descriptorBytesMax} bytes`)
  if (Object.keys(entry).length !== 2) throw new TypeError(`target ${path} has more than a hash and a length`)
  return version
}

/**
 * Reads the delegations, which must be exactly the halt and admission roles with their fixed path patterns. An extra delegation is refused,
 * because Instar would ignore it while other TUF clients would follow it (§5). Both roles are required, because they are needed to halt
 * versions and to admit peers.
 */
function readDelegations(json: Json | undefined): Delegations {
  const listed = jsonField(json, 'keys')
  const named = jsonField(json, 'roles')
  if (!isJsonObject(listed) || !isJsonArray(named) || Object.keys(json as JsonObject).length !== 2) {
    throw new TypeError('its delegations are malformed')
  }
  const table = readKeyTable(listed)
  const roles: Partial<Record<DelegatedRole, RoleKeys>> = {}
  for (const each of named) {
    const role = isJsonObject(each) ? delegatedRoles.find(name => name === jsonField(each, 'name')) : undefined
    if (role === undefined || roles[role] !== undefined) throw new TypeError('it delegates to a role that is not known')
    assertStandardDelegation(role, each as JsonObject)
    roles[role] = readRoleKeys(role, each, table)
  }
  const { halt, admission } = roles
  if (halt === undefined || admission === undefined) {
    throw new TypeError(`it names no keys for the role ${halt === undefined ? 'halt' : 'admission'}`)
  }
  return { keys: table.keys, roles: { halt, admission } }
}

function assertStandardDelegation(role: DelegatedRole, json: JsonObject): void {
  const fixed =
    Object.keys(json).length === 5 &&
    jsonField(json, 'terminating') === true &&
    isDeepStrictEqual(jsonField(json, 'paths'), [delegatedPathPattern(role)])
  if (!fixed)
    throw new TypeError(
      `the role ${role} has to be terminating and delegated for exactly ${delegatedPathPattern(role)}`
    )
}
