import { defined, InstarError } from '@instar/core'
import type { PeerOptions } from '@instar/node'
import { InvalidArgumentError } from 'commander'
import type { Command } from '../command.js'
import { parseVersion } from './numbers.js'

export interface HttpOptions {
  readonly http?: string | false
  readonly httpVersion?: number
  readonly httpOrigin?: string[]
  readonly httpRequireToken?: true
}

/** Adds the options of the HTTP listener to a command that starts a peer. */
export function addHttpOptions(command: Command): Command {
  return command
    .option(
      '--http <[host:]port>',
      'accept HTTP calls to the service at this address; the default host is 127.0.0.1; also resets the --http-* options of earlier starts (default: as before, or off)'
    )
    .option('--no-http', 'do not accept HTTP calls to the service')
    .option(
      '--http-version <version>',
      'the version that answers requests without an Instar-Version header (default: the oldest served version)',
      parseVersion
    )
    .option('--http-origin <origin>', 'let web pages of this origin call the service; may be repeated', collectOrigin)
    .option('--http-require-token', 'require an access token even from callers on this machine')
}

/** @throws InstarError BadInput */
export function httpOf({ http, httpVersion, httpOrigin, httpRequireToken }: HttpOptions): PeerOptions['http'] {
  const details = defined({ version: httpVersion, origins: httpOrigin, requireToken: httpRequireToken })
  if (typeof http === 'string') return { address: http, ...details }
  if (Object.keys(details).length === 0) return http
  throw new InstarError(
    'BadInput',
    '--http-version, --http-origin and --http-require-token work only together with --http: add it.'
  )
}

function collectOrigin(text: string, before: readonly string[] = []): string[] {
  const url = URL.parse(text)
  if (url === null || url.href !== `${url.origin}/` || text.includes('*'))
    throw new InvalidArgumentError('An origin has a scheme, one host and no path, for example https://app.example.org.')
  return [...before, url.origin]
}
