import * as z from 'zod'
import { plural } from '@instar/core'
import { field, isArray, isObject, type JsonObject } from '../../metadata/canonical.js'
import { topLevelRoles, type TopLevelRole } from '../../metadata/document.js'
import { verifyThreshold } from '../../metadata/role-keys.js'
import { readRootKeys } from '../../metadata/root.js'
import { digest } from '../../metadata/target-entry.js'
import { titleOf } from '../../trust/reading.js'
import type { TrustState } from '../../trust/state.js'
import { baseMissing, cannotPropose, type BodyRules, type Frame } from '../register.js'
import {
  changeRole,
  describeRoleChange,
  keysInUse,
  rawRole,
  roleChangesSchema,
  sameHolders,
  type RawKeys,
  type RoleChange
} from './role-change.js'

/**
 * Resolves a fork, which is a version with two signed descriptors (§6). `keep` is the sha-256 of the winning descriptor. If `keep` is
 * `none`, both descriptors are invalid, and the network's history ends at the previous version.
 */
type Decision = Readonly<z.infer<typeof decisionSchema>>

/** A change of the root document: its keys, its thresholds, and its decisions on forks. An empty change only renews the document. */
export interface RootChange {
  readonly roles: Readonly<Partial<Record<TopLevelRole, RoleChange>>>
  readonly decisions: readonly Decision[]
}

const versionsMax = 1_000_000

const decisionSchema = z.strictObject({
  version: z.int().min(1).max(versionsMax),
  keep: z.union([z.literal('none'), digest])
})
const changeSchema = z.strictObject({
  roles: roleChangesSchema(topLevelRoles),
  decisions: z.array(decisionSchema).max(64)
})

export const rootKind: BodyRules<RootChange> = {
  role: 'root',
  next: nextRoot,
  describe: describeRoot,
  parse: value => changeSchema.parse(value)
}

function nextRoot(_trusted: TrustState, change: RootChange, { base, version, expires }: Frame): JsonObject {
  if (base === undefined) throw baseMissing('root')
  const roles = new Map(topLevelRoles.map(role => [role, changed(base.signed, role, change.roles[role])]))
  const listed = [...roles].map(([role, { keyIds, threshold }]) => [role, { keyids: keyIds, threshold }] as const)
  return {
    ...base.signed,
    version,
    expires,
    keys: keysInUse([...roles.values()]),
    roles: Object.fromEntries(listed),
    ...withDecisions(base.signed, change.decisions)
  }
}

function changed(signed: JsonObject, role: TopLevelRole, change: RoleChange | undefined): RawKeys {
  const before = rootRoleOf(signed, role)
  return change === undefined ? before : changeRole(role, before, change)
}

function rootRoleOf(signed: JsonObject, role: TopLevelRole): RawKeys {
  const roles = field(signed, 'roles')
  return rawRole(field(signed, 'keys'), field(roles, role))
}

/** Merges new fork decisions with the earlier decisions. Each root must list all decisions, because peers read only the newest root. */
function withDecisions(signed: JsonObject, added: readonly Decision[]): JsonObject {
  if (added.length === 0) return {}
  if (new Set(added.map(each => each.version)).size !== added.length) throw cannotPropose('it decides a version twice')
  const ours = field(signed, 'instar')
  const listed = field(ours, 'decisions')
  const before = isArray(listed) ? (listed as unknown as readonly Decision[]) : []
  const kept = before.filter(each => !added.some(({ version }) => version === each.version))
  const decisions = [...kept, ...added].sort((a, b) => a.version - b.version)
  return {
    instar: {
      ...(isObject(ours) ? ours : {}),
      decisions: decisions.map(({ version, keep }) => ({ version, keep }))
    }
  }
}

/** Describes the changes in a proposed root document, and which other documents it would invalidate. */
function describeRoot(trusted: TrustState, change: RootChange, body: JsonObject): readonly string[] {
  const before = trusted.roots.at(-1)?.signed ?? {}
  const lines = [
    ...topLevelRoles.flatMap(role => {
      const [held, next] = [rootRoleOf(before, role), rootRoleOf(body, role)]
      return sameHolders(held, next) ? [] : describeRoleChange(role, held, next)
    }),
    ...change.decisions.flatMap(each => describeDecision(trusted, each))
  ]
  return [
    ...(lines.length === 0 ? ['renews the root: keys and thresholds stay'] : lines),
    ...(['targets', 'snapshot', 'timestamp'] as const).flatMap(role => describeLapse(trusted, role, body))
  ]
}

function describeDecision(trusted: TrustState, { version, keep }: Decision): readonly string[] {
  const fork = trusted.named.forks.find(each => each.version === version)
  const rejected = (fork?.hashes ?? []).filter(each => each !== keep)
  const head =
    keep === 'none'
      ? `decides: version ${version} has no valid descriptor; the network ends at version ${version - 1} until a later root decides otherwise`
      : `decides: version ${version} is descriptor ${keep}${titleOf(trusted, keep)}`
  return [head, ...rejected.map(each => `  rejects: descriptor ${each}${titleOf(trusted, each)}`)]
}

/** Warns if the new root would invalidate a trusted document by removing keys that signed the document (§5). */
function describeLapse(
  trusted: TrustState,
  role: 'targets' | 'snapshot' | 'timestamp',
  body: JsonObject
): readonly string[] {
  const held = trusted[role]
  if (held === undefined || verifyThreshold(held, role, readRootKeys(body)).verdict === 'accept') return []
  const next =
    role === 'targets'
      ? `Until the new keys sign the next ones (instar network renew --role targets), no valid document lists the ${plural(trusted.named.run.length, 'version')} of the network, and no upgrade starts`
      : 'A holder of the online keys must sign the next one'
  return [`invalidates: ${role} ${held.version}. ${next}`]
}
