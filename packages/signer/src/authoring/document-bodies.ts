import type { Json } from '@instar/formats'
import { toKeyJson, type PublicKey } from '../metadata/public-key.js'
import type { Signer } from '../keys/signer.js'
import { encodeCanonicalJson, type JsonObject, nativeSha256Hex } from '../metadata/canonical-json.js'
import {
  delegatedRoles,
  encodeDocument,
  topLevelRoles,
  type DelegatedRole,
  type Signature,
  type TopLevelRole
} from '../metadata/document.js'
import type { TargetEntry } from '../metadata/target-entry.js'
import { delegatedPathPattern, upgradeTargetPath } from '../metadata/targets.js'

const specVersion = '1.0.31'

export interface RoleKeysInit {
  readonly keys: readonly PublicKey[]
  readonly threshold: number
}

export function buildRootBody(
  version: number,
  roles: Readonly<Record<TopLevelRole, RoleKeysInit>>,
  expires: string
): JsonObject {
  return {
    ...buildCommonFields('root', version, expires),
    consistent_snapshot: true,
    keys: buildKeyTable(topLevelRoles.map(role => roles[role])),
    roles: Object.fromEntries(topLevelRoles.map(role => [role, toRoleKeysJson(roles[role])]))
  }
}

function buildKeyTable(roles: readonly RoleKeysInit[]): JsonObject {
  return Object.fromEntries(roles.flatMap(({ keys }) => keys).map(key => [key.keyId, toKeyJson(key)]))
}

function toRoleKeysJson({ keys, threshold }: RoleKeysInit): JsonObject {
  return { keyids: keys.map(key => key.keyId), threshold }
}

/** Builds the `delegations` of a targets document: the keys that are allowed to sign halt and admission documents (§5). */
export function buildDelegationsJson(roles: Readonly<Record<DelegatedRole, RoleKeysInit>>): JsonObject {
  return {
    keys: buildKeyTable(delegatedRoles.map(name => roles[name])),
    roles: delegatedRoles.map(name => ({
      name,
      ...toRoleKeysJson(roles[name]),
      terminating: true,
      paths: [delegatedPathPattern(name)]
    }))
  }
}

export function buildTargetsBody(
  version: number,
  upgrades: Iterable<readonly [number, TargetEntry]>,
  expires: string,
  delegations: JsonObject
): JsonObject {
  return { ...buildCommonFields('targets', version, expires), targets: toUpgradeTargetsJson(upgrades), delegations }
}

/** Builds the body of a halt or admission document. Each value is embedded in a TUF target entry, so peers need no second file. */
export function buildDelegatedRoleBody(
  role: DelegatedRole,
  version: number,
  values: Iterable<readonly [path: string, value: JsonObject]>,
  expires: string
): JsonObject {
  const targets = [...values].map(([path, custom]) => {
    const bytes = encodeCanonicalJson(custom)
    return [path, { length: bytes.byteLength, hashes: { sha256: nativeSha256Hex(bytes) }, custom }] as const
  })
  return { ...buildCommonFields('targets', version, expires), instar: { role }, targets: Object.fromEntries(targets) }
}

/** Adds the support members to the body of an admission document. Without any, the body has no list. */
export function withSupportMembers(body: JsonObject, peers: Iterable<string>): JsonObject {
  const marked = [...new Set(peers)].sort()
  return marked.length === 0 ? body : { ...body, instar: { role: 'admission', marked } }
}

export function toUpgradeTargetsJson(upgrades: Iterable<readonly [number, TargetEntry]>): JsonObject {
  return Object.fromEntries(
    [...upgrades].map(([version, { hash, byteLength }]) => [
      upgradeTargetPath(version),
      { length: byteLength, hashes: { sha256: hash } }
    ])
  )
}

export type SnapshotDocumentNumbers = Readonly<Record<'targets' | DelegatedRole, number>>

/** Builds the body of a snapshot, which refers to other documents by number and not by hash (see `MetaEntry`). */
export function buildSnapshotBody(version: number, numbers: SnapshotDocumentNumbers, expires: string): JsonObject {
  const named = ['targets', ...delegatedRoles] as const
  const meta = Object.fromEntries(named.map(role => [`${role}.json`, { version: numbers[role] }]))
  return { ...buildCommonFields('snapshot', version, expires), meta }
}

export function buildTimestampBody(version: number, snapshotVersion: number, expires: string): JsonObject {
  return {
    ...buildCommonFields('timestamp', version, expires),
    meta: { 'snapshot.json': { version: snapshotVersion } }
  }
}

function buildCommonFields(role: TopLevelRole, version: number, expires: string): { readonly [key: string]: Json } {
  return { _type: role, spec_version: specVersion, version, expires }
}

/** Formats a time as TUF requires: UTC, in whole seconds. */
export function formatTufTime(ms: number): string {
  return new Date(ms).toISOString().replace(/\.\d+Z$/, 'Z')
}

export async function signBody(body: Uint8Array, signer: Signer): Promise<Signature> {
  return { keyId: signer.key.keyId, sig: Buffer.from(await signer.sign(body)).toString('hex') }
}

export async function signDocument(signed: JsonObject, signers: readonly Signer[]): Promise<Uint8Array> {
  const body = encodeCanonicalJson(signed)
  const signatures = await Promise.all(signers.map(signer => signBody(body, signer)))
  return encodeDocument(body, sortSignatures(signatures))
}

export function sortSignatures(signatures: readonly Signature[]): readonly Signature[] {
  return [...signatures].sort((a, b) => (a.keyId < b.keyId ? -1 : 1))
}
