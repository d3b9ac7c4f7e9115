// Reads a folder that scripts/write-vectors.mjs has written, and runs its data directories with this build.

import { execFileSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import { zstdDecompressSync } from 'node:zlib'
import { encodeTicket, parseTicket } from '@instar/formats'
import type { PeerStatus } from '@instar/node/control'
import { expect, test } from 'vitest'
import { createFakedClock } from '../faults/faked-clock.js'
import { needs } from '../fixtures/needs.js'
import { createHome, run } from './home.js'
import { clone, Installation } from './installation.js'
import { contentOf, type Message } from './messages.js'
import { atOnce } from './notes.js'

interface VectorMetadata {
  readonly writtenAt: string
  readonly network: string
  readonly ticket: string
  /** The id of the network in the folder `private`. The vectors of 0.2.0 have no private network. */
  readonly privateNetwork?: string
  /** The ids of the network in the folder `letters`, and of its peer `sender`. Absent before 0.6.0. */
  readonly letters?: { readonly network: string; readonly sender: string }
  readonly messages: ReadonlyArray<Message & { readonly content: object }>
}

/** Reads a JSON file. */
export const readJsonFile = (...path: string[]): unknown => JSON.parse(readFileSync(join(...path), 'utf8'))

/** Reads the metadata and the messages that scripts/write-vectors.mjs has recorded. */
const readVectorMetadata = (folder: string) => readJsonFile(folder, 'messages.json') as VectorMetadata

/** Unpacks the data directories and keys into a new folder, which is removed after the test. */
export async function unpackVectorHome(folder: string): Promise<string> {
  const home = await createHome()
  await run('tar', ['-xzf', join(folder, 'home.tar.gz')], { cwd: home })
  return home
}

/** Lists the kinds in a release's archive of backups or bundles. */
export function listStoredKinds(folder: string, name: 'backups' | 'bundles'): string[] {
  const paths = execFileSync('tar', ['-t'], { input: readArchive(folder, name), encoding: 'utf8' })
  return [...new Set(paths.match(/^[\w-]+(?=\/)/gm))]
}

/** Unpacks the backup or the data directory of one kind into a new folder, which is removed after the test. */
export async function unpackKind(folder: string, name: 'backups' | 'bundles', kind: string) {
  const root = await createHome()
  execFileSync('tar', ['-x', 'written-at', kind], { cwd: root, input: readArchive(folder, name) })
  return { home: join(root, kind), writtenAt: readFileSync(join(root, 'written-at'), 'utf8') }
}

function readArchive(folder: string, name: string): Buffer {
  return zstdDecompressSync(readFileSync(join(folder, `${name}.tar.zst`)))
}

/** Returns this build with a fake clock that is `days` after `writtenAt`. A real clock would not do, because documents and invitations expire. */
export async function installDaysLater(home: string, writtenAt: string, days = 0.01): Promise<Installation> {
  const clock = await createFakedClock(join(home, 'clock'))
  await clock.setDays(Number((days + (Date.parse(writtenAt) - Date.now()) / 86_400_000).toFixed(4)))
  // The offset never changes, so libfaketime need not read its file at each look at the clock.
  return new Installation(clone, home, { ...clock.env, FAKETIME_NO_CACHE: undefined })
}

/** Declares the test that reads the messages. */
export function testMessages(folder: string): void {
  test('each message keeps its meaning', async () => {
    const { network, messages } = readVectorMetadata(folder)
    for (const message of messages)
      expect(await contentOf(message, network), message.kind).toMatchObject(message.content)
  })
}

async function daysLater(folder: string, days: number, subfolder = ''): Promise<Installation> {
  const home = await unpackVectorHome(folder)
  return installDaysLater(join(home, subfolder), readVectorMetadata(folder).writtenAt, days)
}

/** Declares the test that adds a peer and a release to the first network. */
export function testTicketAndKeys(folder: string): void {
  test('the ticket admits a peer, and the keys sign a release that keeps the state', needs('faketime'), async () => {
    const { network, ticket } = readVectorMetadata(folder)
    const instar = await daysLater(folder, 0.01)
    await instar.start('one')
    const { addresses } = await instar.committed('one', 2)
    await instar.start('two', encodeTicket({ network, addresses }))
    await instar.start('three', encodeTicket({ ...parseTicket(ticket), addresses }))
    await instar.until('one', 'knows two members', ({ peerCounts }) => peerCounts.admitted === 2)
    await instar.release('one', 3)
    for (const [peer, total] of Object.entries({ one: 42, two: 7, three: 0 })) {
      await instar.committed(peer, 3)
      expect(await instar.call(peer, 'total')).toBe(total)
    }
  })
}

/** Declares the tests that start peers from the data directories. */
export function testDirectories(folder: string): void {
  test('a peer serves its state with its old code twenty years later', needs('faketime'), async () => {
    const instar = await daysLater(folder, 20 * 365)
    await instar.start('one')
    expect(await instar.call('one', 'add', '1')).toBe(43)
  })

  // Instar 0.2.0 has no private networks.
  if (basename(folder) === '0.2.0') return
  test('a private network keeps its marks, its channels and the data of its program', needs('faketime'), async () => {
    const network = readVectorMetadata(folder).privateNetwork!
    const instar = await daysLater(folder, 0.01, 'private')
    await instar.start('vendor')
    const { addresses } = await instar.until('vendor', 'runs', () => true)
    await instar.start('customer', encodeTicket({ network, addresses }), ['--http', '0'])
    const hasMet = ({ peers }: PeerStatus) => peers.some(each => each.admitted && each.reachable)
    const [vendor, customer] = [
      await instar.until('vendor', 'meets', hasMet),
      await instar.until('customer', 'meets', hasMet)
    ]
    expect(vendor).toMatchObject({ admission: { isMarked: true }, running: { version: 1 }, newest: 4, problems: [] })
    expect(customer).toMatchObject({ channel: 'beta', running: { version: 2 }, newest: 4, problems: [] })
    expect(await (await fetch(new URL('/notes', customer.endpoints?.[0]?.listeners[0]))).json()).toMatchObject([
      { text: 'milk' }
    ])
  })

  // Collections are new in Instar 0.6.0.
  if (/^0\.[345]\./.test(basename(folder))) return
  test('an unfinished conversion keeps its entries, its timer and its queued call', needs('faketime'), async () => {
    const { network, sender } = readVectorMetadata(folder).letters!
    const instar = await daysLater(folder, 0.01, 'letters')
    // The host does not inherit the fake clock. So the timer of vectors that this build has just written may not be due yet.
    const patiently = { timeout: 150_000, interval: 1000 }
    const received = (peer: string, from: string, version: number) =>
      instar.call(peer, 'received', JSON.stringify(from), '--at-version', `${version}`)
    await instar.start('sender')
    expect(await received('sender', 'friend', 2)).toMatchObject([{ message: 'old form' }, { message: 'new form' }])
    await expect.poll(() => received('sender', 'timer', 2), patiently).toEqual([{ number: 1, message: 'due' }])

    const { addresses } = await instar.committed('sender', 2)
    await instar.start('receiver', encodeTicket({ network, addresses }))
    await instar.committed('receiver', 2)
    await expect.poll(() => received('receiver', sender, 2), patiently).toEqual([{ number: 1, message: 'queued' }])

    await instar.sign('sender', 'revert', ...atOnce, '--no-wait')
    await instar.committed('sender', 3)
    expect(await received('sender', 'friend', 3)).toMatchObject([{ text: 'old form' }, { text: 'new form' }])
  })
}
