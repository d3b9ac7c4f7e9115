import { globSync, mkdtempSync, readFileSync } from 'node:fs'
import { rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { encodeTicket, instarVersion, parseTicket } from '@instar/core'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { createFakedClock } from '../faults/faked-clock.js'
import { needs } from '../fixtures/needs.js'
import { createHome, refusedReleases, releases, run, vectors } from './home.js'
import { clone, Installation } from './installation.js'
import { contentOf, type Message } from './messages.js'

interface Facts {
  readonly writtenAt: string
  readonly network: string
  readonly ticket: string
  readonly messages: ReadonlyArray<Message & { readonly content: object }>
}

const jsonOf = (...path: string[]): unknown => JSON.parse(readFileSync(join(...path), 'utf8'))

// This build writes vectors too, so that the tests of data directories also cover a format that is not released yet.
const thisBuild = mkdtempSync(join(tmpdir(), 'instar-'))
beforeAll(() => run(process.execPath, [join(clone, 'scripts/write-vectors.mjs'), thisBuild]), 240_000)
afterAll(() => rm(thisBuild, { recursive: true, force: true }))

const folderOf = (release: string) => (release === 'this build' ? thisBuild : join(vectors, release))
const factsOf = (release: string) => jsonOf(folderOf(release), 'messages.json') as Facts

async function unpack(release: string): Promise<string> {
  const home = await createHome()
  await run('tar', ['-xzf', join(folderOf(release), 'home.tar.gz')], { cwd: home })
  return home
}

test('every package has the number of this release', () => {
  for (const file of globSync(['package.json', 'packages/*/package.json'], { cwd: clone }))
    expect(jsonOf(clone, file)).toMatchObject({ version: instarVersion })
})

describe.each(releases.filter(each => !refusedReleases.includes(each)))('the messages of Instar %s', release => {
  const { network, messages } = factsOf(release)

  test.each(messages)('a message of the kind $kind keeps its meaning', async message => {
    expect(await contentOf(message, network)).toMatchObject(message.content)
  })
})

test.each(refusedReleases)('a data directory of Instar %s is refused, and stays unchanged', async release => {
  const home = await unpack(release)
  const instar = new Installation(clone, home)
  const refusal = `cannot read: use the Instar that wrote it (${release})`
  await expect(instar.start('one')).rejects.toThrow(refusal)
  await expect(instar.run('two', 'peer', 'reset', '--yes')).rejects.toThrow(refusal)
  await expect(run('diff', ['-r', home, await unpack(release)])).resolves.toMatchObject({ stdout: '' })
})

const readable = [...releases.filter(each => !refusedReleases.includes(each)), 'this build']

describe.each(readable)('the data directories of %s', release => {
  /** Documents and tickets expire, so the clock counts from the day on which the vectors were written. */
  async function daysLater(days: number): Promise<Installation> {
    const home = await unpack(release)
    const clock = await createFakedClock(join(home, 'clock'))
    await clock.setDays(Number((days + (Date.parse(factsOf(release).writtenAt) - Date.now()) / 86_400_000).toFixed(4)))
    return new Installation(clone, home, clock.env)
  }

  test('the ticket admits a peer, and the keys sign a release that keeps the state', needs('faketime'), async () => {
    const { network, ticket } = factsOf(release)
    const instar = await daysLater(0.01)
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

  test('a peer serves its state with its old code twenty years later', needs('faketime'), async () => {
    const instar = await daysLater(20 * 365)
    await instar.start('one')
    expect(await instar.call('one', 'add', '1')).toBe(43)
  })
})

test('a directory of a newer release starts if it is readable, and otherwise asks for an update', async () => {
  const home = await unpack('this build')
  const instar = new Installation(clone, home)
  const write = (name: string, value: object) => writeFile(join(home, 'one', name), JSON.stringify(value))
  const mark = jsonOf(home, 'one/release.json') as object
  const update = /Instar 99\.0\.0 has used .* update Instar\..*OtherRelease|OtherRelease.*update Instar/
  await write('release.json', { format: 99, instar: '99.0.0' })
  await expect(instar.start('one')).rejects.toThrow(update)
  await write('release.json', { ...mark, instar: '99.0.0' })
  await instar.start('one')
  await instar.run('one', 'peer', 'stop')
  await write('config.json', { ...(jsonOf(home, 'one/config.json') as object), newOption: true })
  await expect(instar.start('one')).rejects.toThrow(update)
})
