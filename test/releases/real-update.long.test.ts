// Three peers from the server archive of the last release take this build from the old command, while callers check each response. The
// first update is halted in its trial, and the second one commits.

import { spawn } from 'node:child_process'
import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { instarVersion } from '@instar/formats'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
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

/** The name of a letter's text, by the version that introduces it. */
const textFields = { 1: 'text', 2: 'body', 8: 'message' }
type LettersVersion = keyof typeof textFields

describe(
  'three peers of the last release lose nothing in a halted and a committed update',
  { timeout: 2_400_000 },
  () => {
    test('a class keeps its letters and an open tab, and then uses the new features', async ({ annotate }) => {
      const network = await startNetwork({
        create: (by, peer, options) => by.create(peer, "export { default } from './letters.js'", options)
      })
      const { last, current, ports } = network
      // This member has not opted in to updates. The letters to it wait in the outboxes while it is away.
      const [away, awayOptions] = ['peer-4', await listenOption()]
      await last.start(away, await last.ticket(first), awayOptions)
      const findId = async (peer: string) =>
        (await last.until(peer, 'knows all members', status => status.peerCounts.admitted === 3)).peer
      const [awayId, ...ids] = (await Promise.all([away, ...peers].map(findId))) as [string, string, ...string[]]

      // Each peer sends letters to the next one. The callers alternate between version 1 and `newest`, which must count alike.
      let newest: LettersVersion = 1
      const checkWrites = keepWriting(
        {
          write(i, count) {
            const version = count % 2 === 0 ? newest : 1
            return ['/send', [ids[(i + 1) % 3], toLetter(count + 1, version)], { 'instar-version': `${version}` }]
          },
          countIn: response => response
        },
        ports
      )
      const readTab = openTab(last, ports[1]!, ids[0])
      async function checkCallers(): Promise<void> {
        const [count] = await checkWrites()
        await vi.waitUntil(() => (readTab().at(-1)?.number ?? 0) >= count!, patiently)
      }

      let queuedCount = 0
      async function queueForAway(pendingCount: number): Promise<void> {
        const letter = toLetter(++queuedCount, newest)
        for (const port of ports) expect(await post(port, newest, 'send', awayId, letter)).toBe(queuedCount)
        for (const peer of peers) {
          const listed = await last.run(peer, 'service', 'outbox', '--to', awayId, '--json')
          expect((JSON.parse(listed) as { calls: unknown[] }).calls).toHaveLength(pendingCount)
        }
      }
      async function expectLettersAtAway(version: LettersVersion): Promise<void> {
        for (const id of ids)
          await expect
            .poll(() => last.call(away, 'received', JSON.stringify(id)), patiently)
            .toEqual(listLetters(queuedCount, version))
      }

      await checkCallers()
      await last.release(first, 2, "export { default } from './letters-stored.js'")
      await network.allReach(2, 'committed', lastRelease)
      await last.committed(away, 2)
      newest = 2
      await last.run(away, 'peer', 'stop')
      await queueForAway(1)
      await checkCallers()

      // The last release delivers the letters that this build has kept or queued in its trial.
      await network.haltUpdate(3, checkCallers, () => queueForAway(2))
      await last.start(away, undefined, awayOptions)
      await expectLettersAtAway(2)
      await last.run(away, 'peer', 'stop')
      await queueForAway(1)
      await network.commitUpdate(4, checkCallers)
      await queueForAway(2)

      // This build reverts with the reverse transform that the last release has derived. Both releases have queued letters of version 2.
      newest = 1
      await checkCallers()
      await current.sign(first, 'revert', ...atOnce, '--no-wait')
      await network.allReach(2, 'superseded', instarVersion)
      await checkCallers()
      await queueForAway(3)

      // The member of the last release reverts too, and gets all letters. It then takes an update.
      await last.start(away, undefined, awayOptions)
      await last.reaches(away, 5, 'committed', lastRelease)
      await expectLettersAtAway(1)
      await network.allReach(5, 'committed', instarVersion)
      await last.run(away, 'peer', 'stop')
      await last.start(away, undefined, [...awayOptions, ...selfUpdateOptions])
      await network.commitUpdate(6, checkCallers)
      await last.reaches(away, 5, 'committed', instarVersion)
      await expectLettersAtAway(1)

      const late = 'peer-5'
      await last.start(late, await last.ticket(first))
      await current.release(first, 7, "export { adopted as default } from './letters-collections.js'")
      await network.allReach(7, 'committed', instarVersion)
      await checkCallers()
      await current.release(first, 8, "export { default } from './letters-collections.js'")
      await network.allReach(8, 'committed', instarVersion)
      newest = 8
      await checkCallers()

      // A member of the last release installs the collections that this build has built, and converts them.
      const { peer: lateId } = await last.reaches(late, 8, 'committed', lastRelease)
      await post(ports[0]!, 8, 'send', lateId, toLetter(1, 8))
      await expect.poll(() => last.call(late, 'received', JSON.stringify(ids[0])), patiently).toEqual(listLetters(1, 8))

      const counts = await checkWrites()
      for (const [i, id] of ids.entries())
        for (const version of [1, 8] as const) {
          const read = async () => (await post(ports[(i + 1) % 3]!, version, 'received', id)) as unknown[]
          await expect.poll(async () => (await read()).length, patiently).toBeGreaterThanOrEqual(counts[i]!)
          const letters = await read()
          expect(letters).toEqual(listLetters(letters.length, version))
        }
      const seen = readTab()
      const numbers = seen.map(each => each.number)
      expect(seen).toEqual(numbers.toSorted((a, b) => a - b).map(number => toLetter(number, 1)))
      await network.expectHealthy()
      for (const peer of [away, late])
        expect(await readFile(join(network.home, peer, 'log'), 'utf8')).not.toContain('banned')
      await annotate(`checked writes: ${counts.join(', ')}; letters in the tab: ${seen.length}`)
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

  /** Expects that no peer has banned another, and that no peer has a problem. */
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

async function post(port: number, version: number, method: string, ...args: unknown[]): Promise<unknown> {
  const headers = { 'content-type': 'application/json', 'instar-version': `${version}` }
  const request = { method: 'POST', headers, body: JSON.stringify(args) }
  return (await fetch(`http://127.0.0.1:${port}/${method}`, request)).json()
}

function toLetter(number: number, version: LettersVersion): object {
  return { number, [textFields[version]]: `letter ${number}` }
}

function listLetters(count: number, version: LettersVersion): object[] {
  return Array.from({ length: count }, (_, i) => toLetter(i + 1, version))
}

/**
 * Watches the newest letter from `sender` as a page of version 1 does: with the web client of the installation that has built version 1,
 * over server-sent events. The page is never reloaded, and names its contract only by the methods and types.
 *
 * @returns a function that lists the letters which the page has shown. It throws once the subscription has ended
 */
function openTab({ home }: Installation, port: number, sender: string): () => Array<{ number: number }> {
  const page = `import { createClient } from '@instar/client/fetch'
    import { contract } from './letters.ts'
    const letters = createClient(contract, { url: 'http://127.0.0.1:${port}' })
    for await (const { value } of letters.newest.watch(['${sender}'])) if (value) console.log(JSON.stringify(value))`
  const tab = spawn(process.execPath, ['--input-type=module', '--eval', page], { cwd: join(home, 'source-1') })
  onTestFinished(() => void tab.kill())
  const seen: Array<{ number: number }> = []
  let errors = ''
  createInterface(tab.stdout).on('line', line => seen.push(JSON.parse(line) as { number: number }))
  tab.stderr.on('data', data => (errors += String(data)))
  return () => {
    if (tab.exitCode !== null) throw new Error(`The tab's subscription has ended: ${errors}`)
    return [...seen]
  }
}
