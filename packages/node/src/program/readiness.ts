import { once } from 'node:events'
import { get } from 'node:http'
import { createServer, type AddressInfo } from 'node:net'
import { setTimeout as delay } from 'node:timers/promises'
import { InstarError, messageOf } from '@instar/core'

const host = '127.0.0.1'
/** The time limit for one check. A server may accept a connection while it starts, and never answer on it. */
const checkMs = 5000

/**
 * Returns a free port. If the port is fixed, checks that it is free, so that another server cannot be mistaken for the program.
 *
 * @throws InstarError ProcessNotStarted
 */
export async function freePort(fixed = 0): Promise<number> {
  const server = createServer(socket => socket.destroy())
  try {
    await once(server.listen(fixed, host), 'listening')
    const { port } = server.address() as AddressInfo
    await once(server.close(), 'close')
    return port
  } catch (cause) {
    throw new InstarError('ProcessNotStarted', `The program cannot get its port: ${messageOf(cause)}.`, { cause })
  }
}

/**
 * Polls the path until it responds with a 2xx status, and then returns undefined. If `signal` aborts first, returns a description of the
 * last response.
 */
export async function untilReady(port: number, path: string, signal: AbortSignal): Promise<string | undefined> {
  const begun = performance.now()
  let last = 'no answer'
  while (!signal.aborted) {
    const status = await statusOf(port, path, signal)
    if (status !== undefined && status < 300) return undefined
    if (status !== undefined) last = `the status ${status}`
    // Poll often, because callers are waiting. This interval adds only about 5 % to the program's start time.
    await delay(Math.min(250, 5 + (performance.now() - begun) / 20))
  }
  return last
}

function statusOf(port: number, path: string, signal: AbortSignal): Promise<number | undefined> {
  return new Promise(resolve => {
    const request = get({ host, port, path, signal, agent: false, timeout: checkMs }, response => {
      resolve(response.resume().statusCode)
    })
    request.on('timeout', () => request.destroy())
    for (const event of ['error', 'close']) request.on(event, () => resolve(undefined))
  })
}
