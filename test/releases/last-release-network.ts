// A network of the last release, which takes this build as an update from the old command.

import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { instarVersion } from '@instar/formats'
import { expect } from 'vitest'
import { reserveFreePort } from '../fixtures/free-port.js'
import type { Installation } from './installation.js'
import { createInstallations, currentArchive, lastRelease } from './last-release.js'
import type { notesProgram } from './services.js'
import { selfUpdateOptions } from './updates.js'

/** Starts peers of the last release, which have opted in to updates. `ports` are their HTTP ports. */
export async function startNetwork(
  service: Pick<typeof notesProgram, 'create'>,
  peers: readonly [string, ...string[]],
  makeArchive = currentArchive
) {
  const [first] = peers
  const { home, last, current } = await createInstallations()
  const update = ['release', '--instar', await makeArchive(), '--schedule', 'eager', '--no-wait']
  const ports: number[] = []
  for (const peer of peers) {
    const port = await reserveFreePort()
    const options = ['--http', `${port}`, '--allow-programs', ...selfUpdateOptions, ...(await listenOption())]
    if (peer === first) await service.create(last, peer, options)
    else await last.start(peer, await last.ticket(first), options)
    ports.push(port)
  }

  async function allReach(version: number, phase: string, release: string): Promise<void> {
    for (const peer of peers) await last.reaches(peer, version, phase, release)
  }

  /** Publishes an update, and halts it when this build has taken writes at each peer, and `inTrial` has ended. */
  async function haltUpdate(version: number, checkWrites: () => Promise<unknown>, inTrial?: () => Promise<void>) {
    await last.sign(first, ...update, '--stable', '1h')
    await allReach(version, 'trial', instarVersion)
    await checkWrites()
    await inTrial?.()
    await allReach(version, 'trial', instarVersion)
    await last.sign(first, 'halt', `${version}`, '--wait', '0s')
    await allReach(version, 'halted', lastRelease)
    await checkWrites()
  }

  async function commitUpdate(version: number, checkWrites: () => Promise<unknown>): Promise<void> {
    await last.sign(first, ...update, '--stable', '1s')
    await allReach(version, 'committed', instarVersion)
    await checkWrites()
  }

  /** Expects that no peer has banned another, and that no peer has a problem. */
  async function expectHealthy(): Promise<void> {
    for (const peer of peers) await last.until(peer, 'has no problem', ({ problems }) => problems.length === 0)
    await expectNoBans(last, peers)
  }

  return { home, last, current, ports, allReach, haltUpdate, commitUpdate, expectHealthy }
}

/** With a fixed port, the members find a peer again after each restart. */
export async function listenOption(): Promise<string[]> {
  return ['--listen', `/ip4/127.0.0.1/tcp/${await reserveFreePort()}`]
}

export async function expectNoBans({ home }: Installation, peers: readonly string[]): Promise<void> {
  for (const peer of peers) expect(await readFile(join(home, peer, 'log'), 'utf8')).not.toContain('banned')
}
