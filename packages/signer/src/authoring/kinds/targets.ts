import { InstarError } from '@instar/core'
import * as z from 'zod'
import { field, isArray, isObject, type JsonObject } from '../../metadata/canonical.js'
import { delegatedRoles, type DelegatedRole } from '../../metadata/document.js'
import { delegatedPath, isUpgradePath } from '../../metadata/targets.js'
import { lapsedUpgrades } from '../../trust/list-upgrades.js'
import type { TrustState } from '../../trust/state.js'
import { upgradeTargets } from '../bodies.js'
import { baseMissing, cannotPropose, type BodyRules, type Frame } from '../register.js'
import { changeRole, keysInUse, rawRole, roleChangesSchema, type RawKeys, type RoleChange } from './role-change.js'
import { knownTargets } from './upgrade.js'

/** Changes which keys may sign halt and admission documents. An empty change only renews the targets document. */
export interface TargetsChange {
  readonly roles: Readonly<Partial<Record<DelegatedRole, RoleChange>>>
  /**
   * The highest version to keep in the new targets document. Use it to drop versions that were added with stolen author keys. Allowed only
   * after the author keys have been replaced.
   */
  readonly upTo?: number
}

const changeSchema = z.strictObject({ roles: roleChangesSchema(delegatedRoles), upTo: z.int().min(1).exactOptional() })

export const targetsKind: BodyRules<TargetsChange> = {
  role: 'targets',
  next: nextTargets,
  parse: value => changeSchema.parse(value)
}

function nextTargets(trusted: TrustState, change: TargetsChange, { base, version, expires }: Frame): JsonObject {
  if (base === undefined) throw baseMissing('targets')
  const isLapsed = trusted.targets === undefined
  if (!isLapsed && change.upTo !== undefined) {
    throw cannotPropose('versions are left out only after a rotation of the authors’ keys')
  }
  const targets = isLapsed ? targetsAgain(trusted, base.signed, change) : knownTargets(trusted, base.signed)
  return { ...base.signed, version, expires, targets, ...delegationsOf(base.signed, change) }
}

/**
 * Returns the versions that must be signed again after the authors' keys were replaced. These are the versions in the old targets document,
 * with the root's fork decisions applied.
 *
 * @throws InstarError ProposalConflict if there is a fork that the root has not decided
 */
function targetsAgain(trusted: TrustState, signed: JsonObject, { upTo = Infinity }: TargetsChange): JsonObject {
  const { run, forks } = lapsedUpgrades(trusted)
  const fork = forks.find(each => each.version <= upTo)
  if (fork !== undefined) {
    throw new InstarError(
      'ProposalConflict',
      `Two descriptors of version ${fork.version} are known: let the root decide first (instar network resolve ${fork.version}), or name the last version to keep.`
    )
  }
  const before = field(signed, 'targets')
  const others = Object.entries(isObject(before) ? before : {}).filter(([path]) => !isUpgradePath(path))
  const again = run.slice(0, upTo).map(each => [each.version, each] as const)
  return { ...Object.fromEntries(others), ...upgradeTargets(again) }
}

function delegationsOf(signed: JsonObject, { roles: changes }: TargetsChange): JsonObject {
  if (Object.keys(changes).length === 0) return {}
  const roles = delegatedRoles.flatMap(role => {
    const before = delegationOf(signed, role)
    const change = changes[role]
    if (change === undefined) return before === undefined ? [] : [[role, before] as const]
    return [[role, changeRole(role, before ?? { keys: {}, keyIds: [], threshold: 1 }, change)] as const]
  })
  const listed = roles.map(([name, { keyIds, threshold }]) => ({
    name,
    keyids: keyIds,
    threshold,
    terminating: true,
    paths: [delegatedPath(name)]
  }))
  return { delegations: { keys: keysInUse(roles.map(([, each]) => each)), roles: listed } }
}

export function delegationOf(signed: JsonObject, role: DelegatedRole): RawKeys | undefined {
  const delegations = field(signed, 'delegations')
  const listed = field(delegations, 'roles')
  const found = isArray(listed) ? listed.find(each => field(each, 'name') === role) : undefined
  return found === undefined ? undefined : rawRole(field(delegations, 'keys'), found)
}
