// Three peers from the server archive of the last release take this build from the old command, while callers check each response. The
// first update is halted in its trial, and the second one commits.

import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { instarVersion } from '@instar/formats'
import { describe, expect, test } from 'vitest'
import { reserveFreePort } from '../fixtures/free-port.js'
import { needs } from '../fixtures/needs.js'
import type { Installation } from './installation.js'
import { createInstallations, currentArchive, lastRelease } from './last-release.js'
import { atOnce, notesFolder } from './notes.js'
import { keepWriting, linesStack, notesProgram } from './services.js'
import { selfUpdateOptions } from './updates.js'

const peers = ['peer-1', 'peer-2', 'peer-3'] as const
const [first] = peers
const patiently = { timeout: 240_000, interval: 1000 }

describe(
  'three peers of the last release lose nothing in a halted and a committed update',
  { timeout: 2_400_000 },
  () => {
    test('a twin keeps both versions equal, and each queued call arrives once', async ({ annotate }) => {
      const network = await startNetwork({
        create: (by, peer, options) => by.create(peer, "export { default } from './courier.js'", options)
      })
      const { last, current, ports } = network
      // This member stays on the last release. The calls to it wait in the outboxes while it is away.
      const [away, awayOptions] = ['peer-4', await listenOption()]
      await last.start(away, await last.ticket(first), awayOptions)
      const findId = async (peer: string) =>
        (await last.until(peer, 'knows all members', status => status.peerCounts.admitted === 3)).peer
      const [awayId, ...ids] = await Promise.all([away, ...peers].map(findId))

      // Each write queues a call to the next peer. After the twin, the writes alternate between both versions, which must count alike.
      let hasTwin = false
      const checkWrites = keepWriting(
        {
          write(i, count) {
            const [path, version] = hasTwin && count % 2 === 0 ? ['/post', '2'] : ['/send', '1']
            return [path, [ids[(i + 1) % 3]], { 'instar-version': version }]
          },
          countIn: response => response
        },
        ports
      )
      let queuedCount = 0
      async function queueForAway(pendingCount: number): Promise<void> {
        queuedCount++
        for (const [i, peer] of peers.entries()) {
          expect(await callAtVersion1(ports[i]!, 'send', awayId!)).toBe(queuedCount)
          const listed = await last.run(peer, 'service', 'outbox', '--to', awayId!, '--json')
          expect((JSON.parse(listed) as { calls: unknown[] }).calls).toHaveLength(pendingCount)
        }
      }
      async function deliverToAway(): Promise<void> {
        await last.start(away, undefined, awayOptions)
        for (const id of ids)
          await expect
            .poll(() => last.call(away, 'received', JSON.stringify(id)), patiently)
            .toEqual(numbersUpTo(queuedCount))
      }

      await checkWrites()
      await last.release(first, 2, "export { default } from './courier-twin.js'")
      await network.allReach(2, 'committed', lastRelease)
      hasTwin = true
      await last.committed(away, 2)
      await last.run(away, 'peer', 'stop')
      await queueForAway(1)
      await checkWrites()

      // The last release delivers the calls that this build has kept or queued, and then the other way round.
      await network.haltUpdate(3, checkWrites, () => queueForAway(2))
      await deliverToAway()
      await last.run(away, 'peer', 'stop')
      await queueForAway(1)
      await network.commitUpdate(4, checkWrites)
      await queueForAway(2)
      await deliverToAway()

      await current.release(first, 5, "export { posterClass as default } from './courier-twin.js'")
      await network.allReach(5, 'committed', instarVersion)
      const counts = await checkWrites()
      for (const [i, id] of ids.entries()) {
        const read = async () => (await callAtVersion1(ports[(i + 1) % 3]!, 'received', id)) as number[]
        await expect.poll(async () => (await read()).length, patiently).toBeGreaterThanOrEqual(counts[i]!)
        const numbers = await read()
        expect(numbers).toEqual(numbersUpTo(numbers.length))
      }
      await network.expectHealthy()
      await annotate(`checked writes: ${counts.join(', ')}`)
    })

    test('a program runs each step once', async ({ annotate }) => {
      const network = await startNetwork(notesProgram)
      const { home, last, current } = network
      const checkWrites = keepWriting(notesProgram, network.ports)
      async function expectSteps(...steps: string[]): Promise<void> {
        for (const peer of peers)
          expect(await readFile(join(home, peer, 'state/data/ran'), 'utf8')).toBe(`${steps.join('\n')}\n`)
      }

      await releaseSteps(last, 2, '1-a', '2-b')
      await network.allReach(2, 'committed', lastRelease)
      await network.haltUpdate(3, checkWrites, () => expectSteps('1-a', '2-b'))
      await network.commitUpdate(4, checkWrites)
      await expectSteps('1-a', '2-b')

      await releaseSteps(last, 5, '1-a', '2-b', '3-c')
      await network.allReach(5, 'committed', instarVersion)
      await releaseSteps(current, 6, '1-a', '2-b', '3-c', '4-d')
      await network.allReach(6, 'committed', instarVersion)
      await expectSteps('1-a', '2-b', '3-c', '4-d')
      await network.expectHealthy()
      await annotate(`checked writes: ${(await checkWrites()).join(', ')}`)
    })

    const containers = needs('bubblewrap', 'busybox', 'crun', 'pasta', 'docker-compose')
    test('a compose file keeps its volume', containers, async ({ annotate }) => {
      const network = await startNetwork(linesStack)
      const { last, current } = network
      const checkWrites = keepWriting(linesStack, network.ports)

      await linesStack.patch(last, first, 2)
      await network.allReach(2, 'committed', lastRelease)
      await network.haltUpdate(3, checkWrites)
      await network.commitUpdate(4, checkWrites)

      await linesStack.patch(last, first, 5)
      await network.allReach(5, 'committed', instarVersion)
      await linesStack.patch(current, first, 6)
      await network.allReach(6, 'committed', instarVersion)
      await network.expectHealthy()
      await annotate(`checked writes: ${(await checkWrites()).join(', ')}`)
    })
  }
)

/** Starts three peers of the last release, which have opted in to updates. `ports` are their HTTP ports. */
async function startNetwork(service: Pick<typeof notesProgram, 'create'>) {
  const { home, last, current } = await createInstallations()
  const update = ['release', '--instar', await currentArchive(), '--schedule', 'eager', '--no-wait']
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

  async function expectHealthy(): Promise<void> {
    for (const peer of peers) {
      await last.until(peer, 'has no problem', ({ problems }) => problems.length === 0)
      expect(await readFile(join(home, peer, 'log'), 'utf8')).not.toContain('banned')
    }
  }

  return { home, last, current, ports, allReach, haltUpdate, commitUpdate, expectHealthy }
}

/** With a fixed port, the members find a peer again after each restart. */
async function listenOption(): Promise<string[]> {
  return ['--listen', `/ip4/127.0.0.1/tcp/${await reserveFreePort()}`]
}

/** Releases the notes program with these steps. Each step appends its name to the file `ran` in the data. */
async function releaseSteps(by: Installation, version: number, ...steps: string[]): Promise<void> {
  const folder = join(by.home, await notesFolder(by, version))
  await mkdir(join(folder, 'steps'))
  for (const step of steps)
    await writeFile(join(folder, 'steps', step), `#!/bin/sh\necho ${step} >> "$INSTAR_DATA/ran"`, { mode: 0o755 })
  await by.sign(first, 'release', folder, '--migrations', 'steps', ...atOnce, '--no-wait')
}

async function callAtVersion1(port: number, method: string, argument: string): Promise<unknown> {
  const headers = { 'content-type': 'application/json', 'instar-version': '1' }
  const request = { method: 'POST', headers, body: JSON.stringify([argument]) }
  return (await fetch(`http://127.0.0.1:${port}/${method}`, request)).json()
}

function numbersUpTo(last: number): number[] {
  return Array.from({ length: last }, (_, i) => i + 1)
}
