import * as z from 'zod'
import { formatCount } from '@instar/formats'
import { isJsonArray, isJsonObject, jsonField, type JsonObject } from '../../metadata/canonical-json.js'
import { topLevelRoles, type TopLevelRole } from '../../metadata/document.js'
import { verifySignatureThreshold } from '../../metadata/role-keys.js'
import { readRootKeys } from '../../metadata/root.js'
import { sha256HexSchema } from '../../metadata/target-entry.js'
import { formatVersionTitleSuffix } from '../../trust/trust-queries.js'
import type { TrustState } from '../../trust/state.js'
import {
  baseDocumentMissingError,
  invalidProposalChangeError,
  type NextDocumentHeader,
  type ProposalRules
} from '../proposal-rules.js'
import {
  applyRoleKeyChange,
  buildKeyTableForRoles,
  describeRoleChange,
  extractRawRoleKeys,
  hasSameKeysAndThreshold,
  roleChangesSchema,
  type RawRoleKeys,
  type RoleKeyChange
} from './role-change.js'

/**
 * Resolves a fork (§6). `keep` is the sha-256 of the winning descriptor. If `keep` is `none`, both descriptors are invalid, and the
 * network's history ends at the previous version.
 */
type ForkDecisionEntry = Readonly<z.infer<typeof decisionSchema>>

/** A change of the root document: its keys, its thresholds, and its decisions on forks. An empty change only renews the document. */
export interface RootChange {
  readonly roles: Readonly<Partial<Record<TopLevelRole, RoleKeyChange>>>
  readonly decisions: readonly ForkDecisionEntry[]
}

const versionsMax = 1_000_000

const decisionSchema = z.strictObject({
  version: z.int().min(1).max(versionsMax),
  keep: z.union([z.literal('none'), sha256HexSchema])
})
const changeSchema = z.strictObject({
  roles: roleChangesSchema(topLevelRoles),
  decisions: z.array(decisionSchema).max(64)
})

export const rootProposalRules: ProposalRules<RootChange> = {
  role: 'root',
  next: buildNextRootBody,
  describe: describeRoot,
  parse: value => changeSchema.parse(value)
}

function buildNextRootBody(
  _trusted: TrustState,
  change: RootChange,
  { base, version, expires }: NextDocumentHeader
): JsonObject {
  if (base === undefined) throw baseDocumentMissingError('root')
  const roles = new Map(topLevelRoles.map(role => [role, changeRootRole(base.signed, role, change.roles[role])]))
  const listed = [...roles].map(([role, { keyIds, threshold }]) => [role, { keyids: keyIds, threshold }] as const)
  return {
    ...base.signed,
    version,
    expires,
    keys: buildKeyTableForRoles([...roles.values()]),
    roles: Object.fromEntries(listed),
    ...withDecisions(base.signed, change.decisions)
  }
}

function changeRootRole(signed: JsonObject, role: TopLevelRole, change: RoleKeyChange | undefined): RawRoleKeys {
  const before = rootRoleOf(signed, role)
  return change === undefined ? before : applyRoleKeyChange(role, before, change)
}

function rootRoleOf(signed: JsonObject, role: TopLevelRole): RawRoleKeys {
  const roles = jsonField(signed, 'roles')
  return extractRawRoleKeys(jsonField(signed, 'keys'), jsonField(roles, role))
}

/** Merges new fork decisions with the earlier decisions. Each root must list all decisions, because peers read only the newest root. */
function withDecisions(signed: JsonObject, added: readonly ForkDecisionEntry[]): JsonObject {
  if (added.length === 0) return {}
  if (new Set(added.map(each => each.version)).size !== added.length)
    throw invalidProposalChangeError('it decides a version twice')
  const ours = jsonField(signed, 'instar')
  const listed = jsonField(ours, 'decisions')
  const before = isJsonArray(listed) ? (listed as unknown as readonly ForkDecisionEntry[]) : []
  const kept = before.filter(each => !added.some(({ version }) => version === each.version))
  const decisions = [...kept, ...added].sort((a, b) => a.version - b.version)
  return {
    instar: {
      ...(isJsonObject(ours) ? ours : {}),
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
      return hasSameKeysAndThreshold(held, next) ? [] : describeRoleChange(role, held, next)
    }),
    ...change.decisions.flatMap(each => describeDecision(trusted, each))
  ]
  return [
    ...(lines.length === 0 ? ['renews the root: keys and thresholds stay'] : lines),
    ...(['targets', 'snapshot', 'timestamp'] as const).flatMap(role => describeInvalidatedDocument(trusted, role, body))
  ]
}

function describeDecision(trusted: TrustState, { version, keep }: ForkDecisionEntry): readonly string[] {
  const fork = trusted.named.forks.find(each => each.version === version)
  const rejected = (fork?.hashes ?? []).filter(each => each !== keep)
  const head =
    keep === 'none'
      ? `decides: version ${version} has no valid descriptor; the network ends at version ${version - 1} until a later root decides otherwise`
      : `decides: version ${version} is descriptor ${keep}${formatVersionTitleSuffix(trusted, keep)}`
  return [head, ...rejected.map(each => `  rejects: descriptor ${each}${formatVersionTitleSuffix(trusted, each)}`)]
}

/** Warns if the new root would invalidate a trusted document by removing keys that signed the document (§5). */
function describeInvalidatedDocument(
  trusted: TrustState,
  role: 'targets' | 'snapshot' | 'timestamp',
  body: JsonObject
): readonly string[] {
  const held = trusted[role]
  if (held === undefined || verifySignatureThreshold(held, role, readRootKeys(body)).verdict === 'accept') return []
  const next =
    role === 'targets'
      ? `Until the new keys sign the next ones (instar network renew --role targets), no valid document lists the ${formatCount(trusted.named.run.length, 'version')} of the network, and no upgrade starts`
      : 'A holder of the online keys must sign the next one'
  return [`invalidates: ${role} ${held.version}. ${next}`]
}
