// Runs the real last release beside this build. Two of its peers take this build from the old command, while callers check each response.
// The first update is halted in its trial, and the second one commits. A third peer keeps the last release. `last-release.weekly.test.ts`
// has the variants.

import { spawn } from 'node:child_process'
import { readFile, readlink } from 'node:fs/promises'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { instarVersion } from '@instar/formats'
import { expect, onTestFinished, test, vi } from 'vitest'
import type { Installation } from './installation.js'
import { expectNoBans, listenOption, startNetwork } from './last-release-network.js'
import { lastRelease } from './last-release.js'
import { atOnce } from './notes.js'
import { keepWriting } from './services.js'

const peers = ['peer-1', 'peer-2'] as const
const [first] = peers
const patiently = { timeout: 240_000, interval: 1000 }

/** The name of a letter's text, by the version that introduces it. */
const textFields = { 1: 'text', 2: 'body', 7: 'message' }
type LettersVersion = keyof typeof textFields

/** An update leaves the installed command as it is. So these commands of the last release must work with this build. */
const dailyCommands = [
  'status',
  'status newest',
  'status --check',
  'why',
  'log --audit',
  'network show',
  'service config',
  'peer policy',
  'peer policy keep-out on',
  'peer policy --remove keep-out',
  'peer gc --dry-run',
  'network renew --keys keys',
  'ticket --keys keys'
]

test('a class loses nothing in a halted and a committed update, and serves a member of the last release', async ({
  annotate
}) => {
  const network = await startNetwork(
    {
      create: (by, peer, options) => by.create(peer, "export { default } from './letters.js'", options)
    },
    peers
  )
  const { last, current, ports } = network
  // This member has not opted in to updates. The letters to it wait in the outboxes while it is away.
  const [away, awayOptions] = ['peer-3', await listenOption()]
  await last.start(away, await last.ticket(first), awayOptions)
  const findId = async (peer: string) =>
    (await last.until(peer, 'knows all members', status => status.peerCounts.admitted === 2)).peer
  const [awayId, ...ids] = (await Promise.all([away, ...peers].map(findId))) as [string, string, ...string[]]

  // Each peer sends letters to the next one. The callers alternate between version 1 and `newest`, which must count alike.
  let newest: LettersVersion = 1
  const checkWrites = keepWriting(
    {
      write(i, count) {
        const version = count % 2 === 0 ? newest : 1
        return [
          '/send',
          [ids[(i + 1) % peers.length], toLetter(count + 1, version)],
          { 'instar-version': `${version}` }
        ]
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
  // The peer runs on the Node of the update.
  const pid = Number(await readFile(join(network.home, first, 'pid'), 'utf8'))
  expect(await readlink(`/proc/${pid}/exe`)).toContain(join(first, 'bundles'))
  await queueForAway(2)

  // This build reverts with the reverse transform that the last release has derived. Both releases have queued letters of version 2.
  newest = 1
  await checkCallers()
  await current.sign(first, 'revert', ...atOnce, '--no-wait')
  await network.allReach(2, 'superseded', instarVersion)
  await checkCallers()
  await queueForAway(3)

  // The member of the last release reverts too, and gets all letters.
  await last.start(away, undefined, awayOptions)
  await last.reaches(away, 5, 'committed', lastRelease)
  await expectLettersAtAway(1)
  await network.allReach(5, 'committed', instarVersion)

  // Each command releases through a peer of the other release.
  await last.release(first, 6, "export { adopted as default } from './letters-collections.js'")
  await network.allReach(6, 'committed', instarVersion)
  await last.reaches(away, 6, 'committed', lastRelease)
  await checkCallers()
  await current.release(away, 7, "export { default } from './letters-collections.js'")
  await network.allReach(7, 'committed', instarVersion)
  newest = 7
  await checkCallers()

  // The member of the last release converts its collection with the code that this build has built.
  await last.reaches(away, 7, 'committed', lastRelease)
  expect(await post(ports[0]!, 7, 'send', awayId, toLetter(queuedCount + 1, 7))).toBe(queuedCount + 1)
  await expect
    .poll(() => last.call(away, 'received', JSON.stringify(ids[0])), patiently)
    .toEqual(listLetters(queuedCount + 1, 7))

  const counts = await checkWrites()
  for (const [i, id] of ids.entries())
    for (const version of [1, 7] as const) {
      const read = async () => (await post(ports[(i + 1) % peers.length]!, version, 'received', id)) as unknown[]
      await expect.poll(async () => (await read()).length, patiently).toBeGreaterThanOrEqual(counts[i]!)
      const letters = await read()
      expect(letters).toEqual(listLetters(letters.length, version))
    }
  const seen = readTab()
  const numbers = seen.map(each => each.number)
  expect(seen).toEqual(numbers.toSorted((a, b) => a - b).map(number => toLetter(number, 1)))
  await network.expectHealthy()
  await expectNoBans(last, [away])
  for (const line of dailyCommands) await last.run(first, ...line.split(' '))
  await annotate(`checked writes: ${counts.join(', ')}; letters in the tab: ${seen.length}`)
})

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
