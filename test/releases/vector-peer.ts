// The only peer of a network whose backup or bundles are test vectors. `scripts/write-vectors.mjs` imports this file without compiling it.

import { reserveFreePort } from '../fixtures/free-port.ts'
import type { Installation } from './installation.js'

/** The name of the peer and of its data directory. */
export const peer = 'peer'

/** Starts the peer, and returns its HTTP port when it serves calls. */
export async function startWithHttp(by: Installation): Promise<number> {
  const port = await reserveFreePort()
  await by.start(peer, undefined, ['--http', `${port}`, '--allow-programs'])
  return port
}

/** Sends a POST if there is a body, and otherwise a GET. Returns the JSON of the response, and rejects if its status is an error. */
export async function request(
  port: number,
  path: string,
  { body, version }: { readonly body?: unknown; readonly version?: number } = {}
): Promise<unknown> {
  const headers = {
    'content-type': 'application/json',
    ...(version !== undefined && { 'instar-version': `${version}` })
  }
  const posted = body === undefined ? {} : { method: 'POST', body: JSON.stringify(body) }
  const response = await fetch(`http://127.0.0.1:${port}${path}`, { headers, ...posted })
  const text = await response.text()
  if (!response.ok) throw new Error(`${path} has responded with status ${response.status}: ${text}`)
  return text === '' ? undefined : JSON.parse(text)
}
