import { InstarError } from '@instar/formats'
import * as z from 'zod'
import { isJsonArray, isJsonObject, jsonField, type JsonObject } from '../../metadata/canonical-json.js'
import { delegatedRoles, type DelegatedRole } from '../../metadata/document.js'
import { verifySignatureThreshold } from '../../metadata/role-keys.js'
import {
  delegatedPathPattern,
  isUpgradeTargetPath,
  readTargetsMetadata,
  upgradeTargetPath,
  type TargetsMetadata
} from '../../metadata/targets.js'
import { listUpgradesInInvalidatedTargets } from '../../trust/list-upgrades.js'
import { formatVersionTitleSuffix } from '../../trust/trust-queries.js'
import type { TrustState } from '../../trust/state.js'
import { toUpgradeTargetsJson } from '../document-bodies.js'
import {
  baseDocumentMissingError,
  findBaseDocument,
  invalidProposalChangeError,
  type NextDocumentHeader,
  type ProposalRules
} from '../proposal-rules.js'
import {
  applyRoleKeyChange,
  buildKeyTableForRoles,
  describeRoleChange,
  describeUnchangedRole,
  extractRawRoleKeys,
  hasSameKeysAndThreshold,
  roleChangesSchema,
  type RawRoleKeys,
  type RoleKeyChange
} from './role-change.js'

/** Changes which keys may sign halt and admission documents. An empty change only renews the targets document. */
export interface TargetsChange {
  readonly roles: Readonly<Partial<Record<DelegatedRole, RoleKeyChange>>>
  /**
   * The highest version to keep in the new targets document. Use it to drop versions that were added with stolen author keys. This field is
   * allowed only after the authors' keys have been replaced.
   */
  readonly upTo?: number
}

const noKeys = { keys: {}, keyIds: [], threshold: 1 }

const changeSchema = z.strictObject({ roles: roleChangesSchema(delegatedRoles), upTo: z.int().min(1).exactOptional() })

export const targetsProposalRules: ProposalRules<TargetsChange> = {
  role: 'targets',
  next: buildNextTargetsBody,
  describe: describeTargets,
  parse: value => changeSchema.parse(value)
}

function buildNextTargetsBody(
  trusted: TrustState,
  change: TargetsChange,
  { base, version, expires }: NextDocumentHeader
): JsonObject {
  if (base === undefined) throw baseDocumentMissingError('targets')
  const isLapsed = trusted.targets === undefined
  if (!isLapsed && change.upTo !== undefined) {
    throw invalidProposalChangeError('versions are left out only after a rotation of the authors’ keys')
  }
  const targets = isLapsed
    ? collectTargetsToSignAgain(trusted, base.signed, change)
    : mergeKnownVersionsIntoTargets(trusted, base.signed)
  return { ...base.signed, version, expires, targets, ...buildChangedDelegations(base.signed, change) }
}

/**
 * Returns the versions that must be signed again after the authors' keys were replaced. These are the versions in the old targets document,
 * adjusted by the root key holders' decisions on forks.
 *
 * @throws InstarError ProposalConflict if there is a fork that the root has not decided
 */
function collectTargetsToSignAgain(
  trusted: TrustState,
  signed: JsonObject,
  { upTo = Infinity }: TargetsChange
): JsonObject {
  const { run, forks } = listUpgradesInInvalidatedTargets(trusted)
  const fork = forks.find(each => each.version <= upTo)
  if (fork !== undefined) {
    throw new InstarError(
      'ProposalConflict',
      `Two descriptors of version ${fork.version} are known: let the root decide first (instar network resolve ${fork.version}), or name the last version to keep.`
    )
  }
  const before = jsonField(signed, 'targets')
  const others = Object.entries(isJsonObject(before) ? before : {}).filter(([path]) => !isUpgradeTargetPath(path))
  const again = run.slice(0, upTo).map(each => [each.version, each] as const)
  return { ...Object.fromEntries(others), ...toUpgradeTargetsJson(again) }
}

function buildChangedDelegations(signed: JsonObject, { roles: changes }: TargetsChange): JsonObject {
  if (Object.keys(changes).length === 0) return {}
  const roles = delegatedRoles.flatMap(role => {
    const before = delegationOf(signed, role)
    const change = changes[role]
    if (change === undefined) return before === undefined ? [] : [[role, before] as const]
    return [[role, applyRoleKeyChange(role, before ?? noKeys, change)] as const]
  })
  const listed = roles.map(([name, { keyIds, threshold }]) => ({
    name,
    keyids: keyIds,
    threshold,
    terminating: true,
    paths: [delegatedPathPattern(name)]
  }))
  return { delegations: { keys: buildKeyTableForRoles(roles.map(([, each]) => each)), roles: listed } }
}

function delegationOf(signed: JsonObject, role: DelegatedRole): RawRoleKeys | undefined {
  const delegations = jsonField(signed, 'delegations')
  const listed = jsonField(delegations, 'roles')
  const found = isJsonArray(listed) ? listed.find(each => jsonField(each, 'name') === role) : undefined
  return found === undefined ? undefined : extractRawRoleKeys(jsonField(delegations, 'keys'), found)
}

/**
 * Returns a targets document's entries plus any other versions that this peer knows. Omits versions that the root key holders rejected when
 * they resolved a fork.
 */
export function mergeKnownVersionsIntoTargets({ named, targets }: TrustState, signed: JsonObject): JsonObject {
  const before = jsonField(signed, 'targets')
  const known = named.run.map(each => [each.version, each] as const)
  const { run, decisions } = named
  // The root key holders can resolve a fork by rejecting both of its descriptors. The forked version and all later versions then become
  // invalid.
  const end = Math.min(...[...decisions.keys()].filter(version => version > run.length))
  const versions = [...(targets?.model.upgrades.keys() ?? [])]
  const lost = new Set(versions.filter(version => decisions.has(version) || version >= end).map(upgradeTargetPath))
  const kept = Object.entries(isJsonObject(before) ? before : {}).filter(([path]) => !lost.has(path))
  return { ...Object.fromEntries(kept), ...toUpgradeTargetsJson(known) }
}

/**
 * Describes how a proposed targets document changes the versions, the halt keys and the admission keys. If the authors' keys have been
 * replaced, describes the whole document, because the new key holders have not approved the existing content.
 */
function describeTargets(trusted: TrustState, _change: TargetsChange, body: JsonObject): readonly string[] {
  const before = (trusted.targets ?? trusted.lapsed.targets[0])?.model.upgrades
  const signed = findBaseDocument(trusted, 'targets')?.signed ?? {}
  const lines = [
    ...describeVersionListChanges(trusted, before ?? new Map(), readTargetsMetadata(body).upgrades),
    ...delegatedRoles.flatMap(role => {
      const [held, next] = [delegationOf(signed, role) ?? noKeys, delegationOf(body, role) ?? noKeys]
      if (!hasSameKeysAndThreshold(held, next)) return describeRoleChange(role, held, next)
      return trusted.targets === undefined ? describeUnchangedRole(role, next) : []
    })
  ]
  return [
    ...(lines.length === 0 ? ['renews the targets: their content stays the same'] : lines),
    ...delegatedRoles.flatMap(role => describeInvalidatedDocument(trusted, role, body))
  ]
}

type Upgrades = TargetsMetadata['upgrades']

/** Describes the versions that were added, removed or given a different descriptor between two targets documents. */
export function describeVersionListChanges(trusted: TrustState, before: Upgrades, after: Upgrades): readonly string[] {
  const describe = (version: number, hash: string) =>
    `version ${version}, descriptor ${hash}${formatVersionTitleSuffix(trusted, hash)}`
  const named = [...after].flatMap(([version, { hash }]) => {
    if (trusted.targets === undefined) return [`names again: ${describe(version, hash)}`]
    return before.get(version)?.hash === hash ? [] : [`names: ${describe(version, hash)}`]
  })
  const gone = [...before].filter(([version, { hash }]) => after.get(version)?.hash !== hash)
  return [...named, ...gone.map(([version, { hash }]) => `leaves out: ${describe(version, hash)}`)]
}

const effectWhileInvalid: Readonly<Record<DelegatedRole, string>> = {
  halt: 'halted versions stay halted',
  admission: 'only peers with a certificate from a remaining key are admitted'
}

/** Warns if the new targets document removes keys that signed a halt or admission document, and so invalidates that document (§5). */
function describeInvalidatedDocument(trusted: TrustState, role: DelegatedRole, body: JsonObject): readonly string[] {
  const held = trusted[role]
  if (
    held === undefined ||
    verifySignatureThreshold(held, role, readTargetsMetadata(body).delegations).verdict === 'accept'
  )
    return []
  return [
    `invalidates: ${role} document ${held.version}. Until the new keys sign the next one (instar network renew --role ${role}), ${effectWhileInvalid[role]}, and no upgrade starts`
  ]
}
