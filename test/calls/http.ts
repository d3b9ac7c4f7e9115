// Shared set-up and helpers for the tests of the HTTP port.

import type { LocalPeer } from '@instar/local-network'
import { fixtureModule } from '../fixtures/modules.js'
import { createNetwork, network } from '../fixtures/network.js'

export let peer: LocalPeer

export async function start(module: string, faults = ''): Promise<void> {
  await createNetwork({ classes: [fixtureModule(module)] })
  peer = network.addPeer('one')
  await peer.start({ words: ['--allow-programs', '--http', '0'], faults })
  await serves(1)
}

export const serves = (version: number) => peer.until(`serves ${version}`, ({ served }) => served?.[1] === version)
export const runs = (version: number) => peer.until(`runs ${version}`, ({ running }) => running.version === version)

export const at = (version: number) => ({ 'instar-version': `${version}` })
export const key = (name: string) => ({ 'idempotency-key': name })

export async function ask(line: string, headers: Record<string, string> = {}, body: string | null = null) {
  const [method = '', path = ''] = line.split(' ')
  const answer = await fetch(peer.httpUrl + path, { method, headers, body })
  return {
    status: answer.status,
    headers: Object.fromEntries(answer.headers),
    cookies: answer.headers.getSetCookie(),
    body: JSON.parse((await answer.text()) || 'null') as Record<string, unknown>
  }
}
