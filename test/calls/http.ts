// Shared set-up and helpers for the tests of the HTTP port.

import type { LocalPeer } from '@instar/cli/testing'
import { fixtureModule } from '../fixtures/modules.js'
import { createNetwork, network } from '../fixtures/network.js'

export let peer: LocalPeer

export async function startHttpPeer(module: string, faults = ''): Promise<void> {
  await createNetwork({ classes: [fixtureModule(module)] })
  peer = network.addPeer('one')
  await peer.start({ words: ['--allow-programs', '--http', '0'], faults })
  await untilServes(1)
}

export const untilServes = (version: number) => peer.until(`serves ${version}`, ({ served }) => served?.[1] === version)
export const untilRuns = (version: number) =>
  peer.until(`runs ${version}`, ({ running }) => running.version === version)

export const versionHeader = (version: number) => ({ 'instar-version': `${version}` })
export const idempotencyHeader = (name: string) => ({ 'idempotency-key': name })

export async function sendRequest(line: string, headers: Record<string, string> = {}, body: string | null = null) {
  const [method = '', path = ''] = line.split(' ')
  const response = await fetch(peer.httpUrl + path, { method, headers, body })
  return {
    status: response.status,
    headers: Object.fromEntries(response.headers),
    cookies: response.headers.getSetCookie(),
    body: JSON.parse((await response.text()) || 'null') as Record<string, unknown>
  }
}
