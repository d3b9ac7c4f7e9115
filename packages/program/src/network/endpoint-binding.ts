// The operator binds an endpoint with two values of the service's configuration:
//
//   endpoint.<name>=[public:][host:]port   the address for callers
//   port.<name>=port                       the port on which the program listens

import { isIP } from 'node:net'
import { InstarError } from '@instar/core'
import type { ConfigValues } from '@instar/simulator-runtime'

/** The address at which callers reach an endpoint. */
export interface EndpointBinding {
  /** An IP address without brackets. */
  readonly host: string
  /** With port 0, the peer chooses a free port. */
  readonly port: number
  /** Whether the peer lets callers in without a token. */
  readonly isPublic: boolean
}

const bindingPattern = /^(public:)?(?:(?:\[(.+)\]|([\d.]+)):)?(\d{1,5})$/

/** Returns the endpoint in a configuration name such as `endpoint.<name>` or `port.<name>`. Undefined for other names. */
export function extractEndpointName(valueName: string): string | undefined {
  return /^(?:endpoint|port)\.(.*)/.exec(valueName)?.[1]
}

/**
 * Returns the operator's settings for one endpoint: the address for callers, and the program's own port.
 * @throws InstarError BadInput if a value is malformed
 */
export function resolveEndpointSettings(
  name: string,
  values: ConfigValues
): { readonly binding: EndpointBinding | undefined; readonly port: number | undefined } {
  const { [`endpoint.${name}`]: address, [`port.${name}`]: port } = values
  if (port !== undefined && (!/^[1-9]\d*$/.test(port) || Number(port) > 65_535))
    throw new InstarError('BadInput', `The port of the endpoint ${name} must be a number from 1 to 65535.`)
  return {
    binding: address === undefined ? undefined : toBinding(name, address),
    port: port === undefined ? undefined : Number(port)
  }
}

function toBinding(name: string, text: string): EndpointBinding {
  const [, prefix, bracketed, host = bracketed ?? '127.0.0.1', digits] = bindingPattern.exec(text) ?? []
  const port = Number(digits)
  if (isIP(host) !== 0 && port <= 65_535) return { host, port, isPublic: prefix !== undefined }
  throw new InstarError(
    'BadInput',
    `The address of the endpoint ${name} must be a port with an optional IP address, such as 8333, 0.0.0.0:8333 or [::]:8333.`
  )
}
