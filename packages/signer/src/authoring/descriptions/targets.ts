import type { JsonObject } from '../../metadata/canonical.js'
import { delegatedRoles, type DelegatedRole } from '../../metadata/document.js'
import { readTargets, type TargetsMetadata } from '../../metadata/targets.js'
import { verifyThreshold } from '../../metadata/threshold.js'
import type { TrustState } from '../../trust/state.js'
import { delegationOf, type TargetsChange } from '../kinds/targets.js'
import { baseOf } from '../register.js'
import { describeSameRole, describeRoleChange, sameHolders } from './roles.js'
import { titleOf } from './title.js'

const noKeys = { keys: {}, keyIds: [], threshold: 1 }

/**
 * Describes how a proposed targets document changes the versions, the halt keys and the admission keys. If the authors' keys have been
 * replaced, describes the whole document, because the new key holders have not approved the existing content.
 */
export function describeTargets(trusted: TrustState, _change: TargetsChange, body: JsonObject): readonly string[] {
  const before = (trusted.targets ?? trusted.lapsed.targets[0])?.model.upgrades
  const signed = baseOf(trusted, 'targets')?.signed ?? {}
  const lines = [
    ...describeVersions(trusted, before ?? new Map(), readTargets(body).upgrades),
    ...delegatedRoles.flatMap(role => {
      const [held, next] = [delegationOf(signed, role) ?? noKeys, delegationOf(body, role) ?? noKeys]
      if (!sameHolders(held, next)) return describeRoleChange(role, held, next)
      return trusted.targets === undefined ? describeSameRole(role, next) : []
    })
  ]
  return [
    ...(lines.length === 0 ? ['renews the targets: their content stays the same'] : lines),
    ...delegatedRoles.flatMap(role => describeLapse(trusted, role, body))
  ]
}

type Upgrades = TargetsMetadata['upgrades']

/** Describes the versions that were added, removed or given a different descriptor between two targets documents. */
export function describeVersions(trusted: TrustState, before: Upgrades, after: Upgrades): readonly string[] {
  const describe = (version: number, hash: string) => `version ${version}, descriptor ${hash}${titleOf(trusted, hash)}`
  const named = [...after].flatMap(([version, { hash }]) => {
    if (trusted.targets === undefined) return [`names again: ${describe(version, hash)}`]
    return before.get(version)?.hash === hash ? [] : [`names: ${describe(version, hash)}`]
  })
  const gone = [...before].filter(([version, { hash }]) => after.get(version)?.hash !== hash)
  return [...named, ...gone.map(([version, { hash }]) => `leaves out: ${describe(version, hash)}`)]
}

const meanwhile: Readonly<Record<DelegatedRole, string>> = {
  halt: 'halted versions stay halted',
  admission: 'only peers with a certificate from a remaining key are admitted'
}

/** Warns if the new targets document removes keys that signed a halt or admission document, and so invalidates that document (§5). */
function describeLapse(trusted: TrustState, role: DelegatedRole, body: JsonObject): readonly string[] {
  const held = trusted[role]
  if (held === undefined || verifyThreshold(held, role, readTargets(body).delegations).verdict === 'accept') return []
  return [
    `invalidates: ${role} document ${held.version}. Until the new keys sign the next one (instar network renew --role ${role}), ${meanwhile[role]}, and no upgrade starts`
  ]
}
