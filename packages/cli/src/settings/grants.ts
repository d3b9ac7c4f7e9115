// A grant is stored as the configuration value `grant.<process>.<permission>=yes`.

import {
  describeGrant,
  InstarError,
  listRequiredGrants,
  splitGrantName,
  type ContainerGrant,
  type Program
} from '@instar/formats'
import type { ConfigChange } from '@instar/node/control'
import {
  assertNameDeclared,
  assertProcessDeclared,
  collectDeclaredNames,
  type ProgramRelease,
  type ReleasesToValidateAgainst
} from './releases.js'
import type { SettingValues } from './setting-keys.js'

interface ListedGrant extends ContainerGrant {
  readonly isGranted: boolean
  /** The versions that request this permission, and do not start until the operator grants it. */
  readonly requestedBy: readonly number[]
  readonly effect: string | undefined
}

/** Lists the permissions that releases request, and then any other permissions that the operator has granted. */
export function listGrants(releases: readonly ProgramRelease[], values: SettingValues): ListedGrant[] {
  return [...new Set([...collectDeclaredNames(releases, listRequiredGrants), ...Object.keys(values)])].flatMap(name => {
    const grant = splitGrantName(name)
    if (grant === undefined) return []
    const requestedBy = releases
      .filter(each => listRequiredGrants(each.program).includes(name))
      .map(each => each.version)
    return { ...grant, isGranted: name in values, requestedBy, effect: describeGrant(name) }
  })
}

/** Returns the configuration change that grants permissions to a process. @throws InstarError BadInput */
export function planGrant(
  releases: ReleasesToValidateAgainst,
  process: string,
  permissions: readonly string[]
): ConfigChange {
  assertProcessDeclared(releases, process)
  const requestsIn = (program: Program): string[] =>
    listRequiredGrants(program)
      .map(splitGrantName)
      .flatMap(each => (each?.process === process ? each.permission : []))
  for (const permission of permissions) {
    assertNameDeclared(releases, requestsIn, permission, `No release requests ${permission} for ${process}`)
    if (splitGrantName(`grant.${process}.${permission}`)?.permission !== permission)
      throw new InstarError(
        'BadInput',
        `${permission} is not a permission: write network, a capability such as NET_ADMIN, or a device such as /dev/dri.`
      )
  }
  return { set: Object.fromEntries(permissions.map(each => [`grant.${process}.${each}`, 'yes'])) }
}

/** Returns the configuration change that withdraws permissions from a process. @throws InstarError BadInput */
export function planGrantWithdrawal(
  values: SettingValues,
  process: string,
  permissions: readonly string[]
): ConfigChange {
  const missing = permissions.find(each => !(`grant.${process}.${each}` in values))
  if (missing === undefined) return { unset: permissions.map(each => `grant.${process}.${each}`) }
  throw new InstarError(
    'BadInput',
    `This peer has not granted ${missing} to ${process}: instar service grant list shows the grants.`
  )
}
