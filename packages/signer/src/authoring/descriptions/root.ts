import type { JsonObject } from '../../metadata/canonical.js'
import { topLevelRoles } from '../../metadata/document.js'
import { readRootKeys } from '../../metadata/root.js'
import { verifyThreshold } from '../../metadata/threshold.js'
import type { TrustState } from '../../trust/state.js'
import { rootRoleOf, type Decision, type RootChange } from '../kinds/root.js'
import { describeRoleChange, sameHolders } from './roles.js'
import { titleOf } from './title.js'
import { plural } from '@instar/core'

/** Describes the changes in a proposed root document, and which other documents it would invalidate. */
export function describeRoot(trusted: TrustState, change: RootChange, body: JsonObject): readonly string[] {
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
