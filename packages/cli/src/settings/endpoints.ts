// The operator's choices for an endpoint are stored as the values `endpoint.<name>=[public:]<address>` and `port.<name>=<port>`. The peer
// validates the address and the port.

import { endpointsOf, InstarError, mainEndpointName, type Program } from '@instar/formats'
import type { ConfigChange } from '@instar/node/control'
import {
  assertNameDeclared,
  collectDeclaredNames,
  type ProgramRelease,
  type ReleasesToValidateAgainst
} from './releases.js'
import { listNamesWithKeyPrefix, toSettingKey, type SettingValues } from './setting-keys.js'

interface ListedEndpoint {
  readonly name: string
  /** The kind of the endpoint, such as `http`. Undefined if no release declares the endpoint. */
  readonly kind: string | undefined
  readonly declaredBy: readonly number[]
  /** The address to which the operator has bound the endpoint. */
  readonly address: string | undefined
  readonly isPublic: boolean
  readonly pinnedPort: number | undefined
}

const publicPrefix = 'public:'
const listEndpointNames = (program: Program): string[] => endpointsOf(program).map(each => each.name)

/** Lists the endpoints that the releases declare, and then those that appear only in the operator's settings. */
export function listEndpoints(releases: readonly ProgramRelease[], values: SettingValues): ListedEndpoint[] {
  return [
    ...new Set([
      ...collectDeclaredNames(releases, listEndpointNames),
      ...listNamesWithKeyPrefix(['endpoint', 'port'], values)
    ])
  ].map(name => {
    const { [`endpoint.${name}`]: binding, [`port.${name}`]: port } = values
    return {
      name,
      kind: releases.flatMap(each => endpointsOf(each.program)).find(each => each.name === name)?.kind,
      declaredBy: releases.filter(each => listEndpointNames(each.program).includes(name)).map(each => each.version),
      address: binding?.replace(publicPrefix, '').replace(/^\d+$/, '127.0.0.1:$&'),
      isPublic: binding?.startsWith(publicPrefix) === true,
      pinnedPort: port === undefined ? undefined : Number(port)
    }
  })
}

/** Returns the configuration change that binds an endpoint to an address for callers. @throws InstarError BadInput */
export function planEndpointBinding(
  releases: ReleasesToValidateAgainst,
  name: string,
  address: string,
  isPublic: boolean
): ConfigChange {
  assertNameDeclared(releases, listEndpointNames, name, `The program has no endpoint ${name}`)
  if (name === mainEndpointName)
    throw new InstarError(
      'BadInput',
      'The main endpoint has options of its own: stop the peer, and run instar peer start --http <address>, or --tcp for a tcp endpoint.'
    )
  if (address.startsWith(publicPrefix))
    throw new InstarError(
      'BadInput',
      `${address} is not an address: write ${address.slice(publicPrefix.length)} --public.`
    )
  return { set: { [toSettingKey('endpoint', name)]: isPublic ? publicPrefix + address : address } }
}

/** Returns the configuration change that pins the port on which the program listens. @throws InstarError BadInput */
export function planPinnedPortSetting(releases: ReleasesToValidateAgainst, name: string, port: string): ConfigChange {
  assertNameDeclared(releases, listEndpointNames, name, `The program has no endpoint ${name}`)
  return { set: { [toSettingKey('port', name)]: port } }
}

/** Returns the configuration change that removes the address or the pinned port of an endpoint. @throws InstarError BadInput */
export function planEndpointReset(values: SettingValues, name: string, what: 'address' | 'port'): ConfigChange {
  const key = `${what === 'port' ? what : 'endpoint'}.${name}`
  if (key in values) return { unset: [key] }
  throw new InstarError(
    'BadInput',
    `This peer stores no ${what} for the endpoint ${name}: instar service endpoint list shows your choices.`
  )
}
