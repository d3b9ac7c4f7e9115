import { InstarError, omitUndefined } from '@instar/formats'
import type { PeerOptions } from '@instar/node'
import type { CliCommand } from '../command.js'
import { collectOptionValues, convertNoneToFalse } from './values.js'

export interface ListenerOptions {
  readonly http?: string | false
  readonly httpPublic?: true
  readonly tcp?: string | false
  readonly tcpPublic?: true
}

/** Adds the options for the addresses at which other peers connect. */
export function addAddressOptions(command: CliCommand): CliCommand {
  return command
    .option(
      '--listen <multiaddr>',
      'address to listen on; may be repeated (default: as before, or a free port on all interfaces)',
      collectOptionValues
    )
    .option(
      '--announce <multiaddr>',
      'address at which other peers reach this peer, for example behind a router, or "none"; may be repeated (default: as before, or the addresses that it listens on)',
      collectOptionValues
    )
}

/** Adds the options of the HTTP and TCP listeners to a command that starts a peer. */
export function addListenerOptions(command: CliCommand): CliCommand {
  return command
    .option(
      '--http <[host:]port>',
      'accept HTTP or gRPC calls to the service at this address, or "none"; the default host is 127.0.0.1; cancels an earlier --http-public (default: as before, or none)',
      convertNoneToFalse
    )
    .option(
      '--http-public',
      "accept all HTTP callers without a token, so that only the service's own logins protect it"
    )
    .option(
      '--tcp <[host:]port>',
      'pass TCP connections at this address to a program that does not speak HTTP/1.1, or "none"; the default host is 127.0.0.1 (default: as before, or none)',
      convertNoneToFalse
    )
    .option(
      '--tcp-public',
      "allow a --tcp address that other machines can reach; only the service's own logins protect it"
    )
}

/**
 * Converts the command-line options into the settings of the HTTP and TCP listeners. Undefined means that a listener keeps its stored
 * settings.
 * @throws InstarError BadInput
 */
export function toListenerSettings(options: ListenerOptions): { http: PeerOptions['http']; tcp: PeerOptions['tcp'] } {
  return {
    http: toListenerSetting('http', options.http, options.httpPublic),
    tcp: toListenerSetting('tcp', options.tcp, options.tcpPublic)
  }
}

function toListenerSetting(kind: 'http' | 'tcp', address?: string | false, isPublic?: true): PeerOptions['tcp'] {
  if (typeof address === 'string') return { address, ...omitUndefined({ public: isPublic }) }
  if (isPublic === undefined) return address
  throw new InstarError(
    'BadInput',
    `--${kind}-public works only together with --${kind}: add it, for example --${kind} 0.0.0.0:8080.`
  )
}
