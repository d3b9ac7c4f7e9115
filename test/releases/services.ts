// A program and a compose file that any release of Instar can run, and callers that check each of their responses.

import { randomUUID } from 'node:crypto'
import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { expect, onTestFinished, vi } from 'vitest'
import { createBusyboxLayer, writeImage } from '../fixtures/images.js'
import type { Installation } from './installation.js'
import { atOnce, createNotes, notesFolder } from './notes.js'

/** The path, the body and further headers of a request. */
type Write = readonly [path: string, body: unknown, headers?: Readonly<Record<string, string>>]

/** A service that counts its writes. */
interface Service {
  /** Creates a network, and starts its first peer with these options. */
  create(by: Installation, peer: string, options?: readonly string[]): Promise<void>
  /** Publishes a patch, which all peers install at once. */
  patch(by: Installation, peer: string, version: number, ...words: readonly string[]): Promise<unknown>
  /** Returns a write. The port with this index has acknowledged `count` writes so far. */
  write(portIndex: number, count: number): Write
  /** Extracts the total number of writes so far from the response to a write. */
  countIn(answer: unknown): unknown
}

export const notesProgram: Service = {
  create: (by, peer, options) => createNotes(by, peer).then(() => by.start(peer, undefined, options)),
  patch: async (by, peer, version, ...words) =>
    by.sign(peer, 'release', await notesFolder(by, version), ...atOnce, '--no-wait', ...words),
  write: () => ['/notes', { text: 'milk' }],
  countIn: answer => (answer as { id: number }).id
}

/** Two services of a compose file. `web` passes each write to `store`, which appends a line to a file in its volume. */
export const linesStack: Service = {
  async create(by, peer, options) {
    const program = ['--program', await writeLinesStack(by, 1)]
    await by.run(peer, 'network', 'create', ...program, '--keys', 'keys', '--no-passphrase')
    await by.start(peer, undefined, options)
  },
  patch: async (by, peer, version, ...words) =>
    by.sign(peer, 'release', await writeLinesStack(by, version), ...atOnce, '--no-wait', ...words),
  write: () => ['/cgi-bin/web', {}],
  countIn: answer => answer
}

async function writeLinesStack({ home }: Installation, version: number): Promise<string> {
  const script = (body: string) => `#!/bin/sh\nprintf 'content-type: application/json\\r\\n\\r\\n'\n${body}`
  const files = {
    'www/version': `${version}`,
    'www/cgi-bin/web': script('cat > /dev/null; wget -qO- store/cgi-bin/store'),
    'www/cgi-bin/store': script('echo milk >> /lines/all; wc -l < /lines/all')
  }
  const folder = join(home, `stack-${version}`)
  await mkdir(folder)
  const config = { Cmd: ['httpd', '-f', '-h', '/www'] }
  await writeImage(join(folder, 'lines.tar'), { layers: [createBusyboxLayer(), files], config })
  const shared = { image: './lines.tar', healthcheck: { test: ['CMD', 'wget', '-qO-', '127.0.0.1/version'] } }
  const services = {
    store: { ...shared, volumes: ['lines:/lines'] },
    web: { ...shared, ports: ['80:80'], depends_on: ['store'] }
  }
  await writeFile(join(folder, 'compose.yaml'), JSON.stringify({ name: 'lines', services, volumes: { lines: {} } }))
  return join(folder, 'compose.yaml')
}

/**
 * Keeps writing to each of these HTTP ports. Each answer must count exactly the writes that were acknowledged there, so a lost or a
 * repeated write fails. A caller repeats a request only while its peer restarts. On a busy machine, a restart may interrupt one write,
 * whose outcome is then unknown.
 *
 * @returns a function that waits for further acknowledged writes at each port, and returns their counts. It rejects if any
 * response so far was wrong
 */
export function keepWriting(
  service: Pick<Service, 'write' | 'countIn'>,
  ports: readonly number[]
): () => Promise<number[]> {
  const ended = new AbortController()
  onTestFinished(() => ended.abort())
  const counts = ports.map(() => 0)
  const callers = Promise.all(
    ports.map(async (port, i) => {
      let mayHaveRun = false
      while (!ended.signal.aborted) {
        const answer = await write(service.write(i, counts[i]!), port, ended.signal)
        if (answer !== 'interrupted') {
          if (mayHaveRun && service.countIn(answer) === counts[i]! + 2) counts[i]!++
          expect(service.countIn(answer), `the count at port ${port}`).toBe(counts[i]! + 1)
          counts[i]!++
        }
        mayHaveRun = answer === 'interrupted'
        await pause(100)
      }
    })
  )
  // Avoid an unhandled rejection. The returned function reports the error.
  callers.catch(() => undefined)
  return async () => {
    const before = [...counts]
    const haveGoneOn = () => counts.every((count, i) => count > before[i]! + 2)
    await Promise.race([callers, vi.waitUntil(haveGoneOn, { timeout: 240_000, interval: 100 })])
    return [...counts]
  }
}

/** A peer that stops gives its open requests this long. */
const drainMs = 2000

/** Returns the response, or `interrupted`. Only a request that has outlasted the drain may be interrupted. */
async function write([path, body, more]: Write, port: number, signal: AbortSignal): Promise<unknown> {
  const headers = { 'content-type': 'application/json', 'idempotency-key': randomUUID(), ...more }
  const request = { method: 'POST', headers, body: JSON.stringify(body) }
  for (let longestMs = 0; ;) {
    const sentMs = performance.now()
    // The port is closed while the peer restarts.
    const response = await fetch(`http://127.0.0.1:${port}${path}`, request).catch(() => undefined)
    if (response?.ok) return response.json()
    if (response?.status === 409 && longestMs >= drainMs) return 'interrupted'
    longestMs = Math.max(longestMs, performance.now() - sentMs)
    if (response !== undefined) expect(response.status, await response.text()).toBe(503)
    await pause(100, undefined, { signal })
  }
}
