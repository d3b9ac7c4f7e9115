// A class, a program and an image that any release of Instar can run, and callers that check each of their answers.

import { randomUUID } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { expect, onTestFinished, vi } from 'vitest'
import { busybox, node, writeImage } from '../fixtures/images.js'
import type { Installation } from './installation.js'
import { atOnce, createNotes, notesFolder } from './notes.js'

/** A service that counts its writes. */
interface Service {
  /** Creates a network, and starts its first peer with these options. */
  create(by: Installation, peer: string, options?: readonly string[]): Promise<void>
  /** Publishes a patch, which all peers install at once. */
  patch(by: Installation, peer: string, version: number, ...words: readonly string[]): Promise<unknown>
  /** The path and the body of a write. */
  readonly write: readonly [path: string, body: unknown]
  /** Reads the number of all writes so far from the answer to a write. */
  countIn(answer: unknown): unknown
}

export const tallyClass: Service = {
  create: (by, peer, options) => by.create(peer, undefined, options),
  patch: (by, peer, version, ...words) => by.release(peer, version, undefined, 'eager', ...words),
  write: ['/add', [1]],
  countIn: answer => answer
}

export const notesProgram: Service = {
  create: (by, peer, options) => createNotes(by, peer).then(() => by.start(peer, undefined, options)),
  patch: async (by, peer, version, ...words) =>
    by.sign(peer, 'release', await notesFolder(by, version), ...atOnce, '--no-wait', ...words),
  write: ['/notes', { text: 'milk' }],
  countIn: answer => (answer as { id: number }).id
}

/** Each patch has the same step, which creates the folder `migrated` in the data. A second run of that step would fail. */
export const notesWithStep: Service = {
  ...notesProgram,
  async patch(by, peer, version, ...words) {
    const steps = join(by.home, await notesFolder(by, version), 'steps')
    await mkdir(steps)
    await writeFile(join(steps, '1-mark'), '#!/bin/sh\nmkdir "$INSTAR_DATA/migrated"', { mode: 0o755 })
    return by.sign(peer, 'release', join(steps, '..'), '--migrations', 'steps', ...atOnce, '--no-wait', ...words)
  }
}

export const notesImage: Service = {
  ...notesProgram,
  async create(by, peer, options) {
    const program = ['--program', await writeNotesImage(by, 1), '--ready', '/healthz']
    await by.run(peer, 'network', 'create', ...program, '--keys', 'keys', '--no-passphrase')
    await by.start(peer, undefined, options)
  },
  patch: async (by, peer, version, ...words) =>
    by.sign(peer, 'release', await writeNotesImage(by, version), ...atOnce, '--no-wait', ...words)
}

async function writeNotesImage(by: Installation, version: number): Promise<string> {
  const folder = join(by.home, await notesFolder(by, version))
  const code = readFileSync(join(folder, 'notes.mjs'), 'utf8').replace('127.0.0.1', '0.0.0.0')
  const Cmd = ['/bin/node', '/notes.mjs', '/data/notes.db', '8080']
  await writeImage(`${folder}.tar`, {
    layers: [busybox(), node(), { 'notes.mjs': code }],
    config: { Cmd, ExposedPorts: { '8080/tcp': {} }, Volumes: { '/data': {} } }
  })
  return `${folder}.tar`
}

/**
 * Keeps writing to each of these HTTP ports. Each answer must count exactly the writes that were acknowledged there, so a lost or a
 * repeated write fails. A caller repeats a request only while its peer restarts.
 *
 * @returns a function that waits for further acknowledged writes at each port, and rejects if any answer so far was wrong
 */
export function keepWriting(service: Service, ports: readonly number[]): () => Promise<void> {
  const ended = new AbortController()
  onTestFinished(() => ended.abort())
  const counts = ports.map(() => 0)
  const callers = Promise.all(
    ports.map(async (port, i) => {
      while (!ended.signal.aborted) {
        const answer = await write(service, port, ended.signal)
        expect(service.countIn(answer), `the count at port ${port}`).toBe(counts[i]! + 1)
        counts[i]!++
        await pause(100)
      }
    })
  )
  // The returned function reports the error.
  callers.catch(() => undefined)
  return async () => {
    const before = [...counts]
    const haveGoneOn = () => counts.every((count, i) => count > before[i]! + 2)
    await Promise.race([callers, vi.waitUntil(haveGoneOn, { timeout: 240_000, interval: 100 })])
  }
}

async function write({ write: [path, body] }: Service, port: number, signal: AbortSignal): Promise<unknown> {
  const headers = { 'content-type': 'application/json', 'idempotency-key': randomUUID() }
  const request = { method: 'POST', headers, body: JSON.stringify(body) }
  for (;;) {
    // The port is closed while the peer restarts.
    const response = await fetch(`http://127.0.0.1:${port}${path}`, request).catch(() => undefined)
    if (response?.ok) return response.json()
    if (response !== undefined) expect(response.status, await response.text()).toBe(503)
    await pause(100, undefined, { signal })
  }
}
