import { defined, InstarError } from '@instar/core'
import type { PeerOptions } from '@instar/node'
import { InvalidArgumentError } from 'commander'
import type { Command } from '../command.js'
import { orNone, parseVersion } from './values.js'

export interface ListenerOptions {
  readonly http?: string | false
  readonly httpVersion?: number
  readonly httpOrigin?: string[]
  readonly httpRequireToken?: true
  readonly httpPublic?: true
  readonly tcp?: string | false
  readonly tcpPublic?: true
}

/** Adds the options of the HTTP and TCP listeners to a command that starts a peer. */
export function addListenerOptions(command: Command): Command {
  return command
    .option(
      '--http <[host:]port>',
      'accept HTTP calls to the service at this address, or "none"; the default host is 127.0.0.1; also resets the --http-* options of earlier starts (default: as before, or none)',
      orNone
    )
    .option(
      '--http-version <version>',
      'the version that answers requests without an Instar-Version header (default: the oldest served version)',
      parseVersion
    )
    .option('--http-origin <origin>', 'let web pages of this origin call the service; may be repeated', collectOrigin)
    .option('--http-require-token', 'require an access token even from callers on this machine')
    .option('--http-public', "let all HTTP callers in without a token, so that the service's own logins decide")
    .option(
      '--tcp <[host:]port>',
      'pass TCP connections at this address to a program that does not speak HTTP/1.1, or "none"; the default host is 127.0.0.1 (default: as before, or none)',
      orNone
    )
    .option(
      '--tcp-public',
      "allow a --tcp address that other machines can reach; only the service's own logins protect it"
    )
}

/** Returns the settings of both listeners. An undefined one keeps its stored settings. @throws InstarError BadInput */
export function listenersOf(options: ListenerOptions): { http: PeerOptions['http']; tcp: PeerOptions['tcp'] } {
  return { http: httpOf(options), tcp: tcpOf(options) }
}

function tcpOf({ tcp, tcpPublic }: ListenerOptions): PeerOptions['tcp'] {
  if (typeof tcp === 'string') return { address: tcp, ...defined({ public: tcpPublic }) }
  if (tcpPublic === undefined) return tcp
  throw new InstarError(
    'BadInput',
    '--tcp-public works only together with --tcp: add it, for example --tcp 0.0.0.0:6379.'
  )
}

function httpOf({ http, httpVersion, httpOrigin, httpRequireToken, httpPublic }: ListenerOptions): PeerOptions['http'] {
  const details = defined({
    version: httpVersion,
    origins: httpOrigin,
    requireToken: httpRequireToken,
    public: httpPublic
  })
  if (typeof http === 'string') return { address: http, ...details }
  if (Object.keys(details).length === 0) return http
  throw new InstarError(
    'BadInput',
    '--http-version, --http-origin, --http-public and --http-require-token work only together with --http: add it.'
  )
}

function collectOrigin(text: string, before: readonly string[] = []): string[] {
  const url = URL.parse(text)
  if (url === null || url.href !== `${url.origin}/` || text.includes('*'))
    throw new InvalidArgumentError('An origin has a scheme, one host and no path, for example https://app.example.org.')
  return [...before, url.origin]
}
