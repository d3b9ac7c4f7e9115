// Runs the real last release beside this build. The last release is installed from its server archive, and its own command drives it.

import { existsSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { instarVersion } from '@instar/core'
import { describe, expect, test, type TestOptions } from 'vitest'
import { freePort } from '../fixtures/free-port.js'
import { busybox, writeImage } from '../fixtures/images.js'
import { needs } from '../fixtures/needs.js'
import type { Installation } from './installation.js'
import { createInstallations, currentArchive, lastRelease } from './last-release.js'
import { createNewerAuthor } from './newer-author.js'
import { atOnce, createNotes, notesExample, notesFolder, writeGrpcRelease } from './notes.js'
import { keepWriting, notesProgram, tallyClass } from './services.js'
import { archiveOf, optedIn } from './updates.js'

const timeout = 1_200_000
/** The lean archive of `archiveOf` logs its starts beside peers with such names. */
const [a, b, c] = ['peer-1', 'peer-2', 'peer-3'] as const
const runsPrograms = ['--allow-programs']

async function expectNoBans({ home }: Installation, peers: readonly string[]): Promise<void> {
  for (const peer of peers) expect(await readFile(join(home, peer, 'log'), 'utf8')).not.toContain('banned')
}

/** An update leaves the installed command as it is. So these commands of the last release must work with this build. */
const dailyCommands = [
  ...['status', 'status newest', 'status --check', 'why', 'log --audit', 'network show', 'service config'],
  ...['peer policy', 'peer policy keep-out on', 'peer policy --remove keep-out', 'peer gc --dry-run'],
  ...['network renew --keys keys', 'ticket --keys keys']
]

describe('the last release delivers this build', { timeout }, () => {
  test.for([
    ['a class', tallyClass],
    ['a program', notesProgram]
  ] as const)('three peers of %s lose no write through a halted and a committed update', async ([, service]) => {
    const { last, current } = await createInstallations()
    const ports = [await freePort(), await freePort(), await freePort()]
    const listening = ports.map(port => ['--http', `${port}`, ...runsPrograms])
    await service.create(last, a, [...listening[0]!, ...optedIn])
    await last.start(b, await last.ticket(a), [...listening[1]!, ...optedIn])
    await last.start(c, await last.ticket(a), listening[2])
    await last.until(a, 'knows both members', ({ peerCounts }) => peerCounts.admitted === 2)
    const checkWrites = keepWriting(service, ports)
    await checkWrites()
    const update = ['release', '--instar', await currentArchive()]

    // This build takes writes in its trial. It refuses a version and a setting with which 0.2.0 would not start again.
    await last.sign(a, ...update, '--schedule', 'eager', '--stable', '1h', '--no-wait')
    for (const peer of [a, b]) await last.reaches(peer, 2, 'trial', instarVersion)
    await checkWrites()
    if (lastRelease === '0.2.0') {
      await expect(service.patch(current, b, 3, '--channel', 'beta')).rejects.toThrow('still on trial')
      await last.run(b, 'peer', 'stop')
      await expect(last.start(b, undefined, ['--set', 'notify=true'])).rejects.toThrow('may still return')
      await last.start(b)
      await last.reaches(b, 2, 'trial', instarVersion)
    }

    // The last release returns, and counts on from there.
    await last.sign(a, 'halt', '2')
    for (const peer of [a, b]) await last.reaches(peer, 2, 'halted', lastRelease)
    await checkWrites()

    const output = await last.sign(a, ...update, '--stable', '1s')
    expect(output).toMatch(RegExp(`Not opted in.*${c}[^]*is committed at 2 of 3 peers`))
    for (const peer of [a, b]) await last.reaches(peer, 3, 'committed', instarVersion)
    await checkWrites()

    // Each command releases through a peer of the other release.
    await service.patch(last, a, 4)
    for (const peer of [a, b, c]) await last.committed(peer, 4)
    await service.patch(current, c, 5)
    for (const peer of [a, b, c]) {
      const status = await last.committed(peer, 5)
      expect(status).toMatchObject({ instar: peer === c ? lastRelease : instarVersion, problems: [] })
    }
    await checkWrites()
    for (const line of dailyCommands) await last.run(a, ...line.split(' '))
    await expectNoBans(last, [a, b, c])
  })
})

/** Something that only this build can release. `write` returns the words that release it after the notes program. */
interface Novelty {
  readonly name: string
  readonly channel: string
  readonly options?: TestOptions
  readonly write: (by: Installation) => Promise<string[]>
}

const novelties: readonly Novelty[] = [
  { name: 'a channel', channel: 'beta', write: async by => [await notesFolder(by, 2), '--channel', 'beta'] },
  {
    name: 'an image',
    channel: 'stable',
    options: needs('bubblewrap', 'busybox', 'pasta'),
    async write({ home }) {
      const config = { Cmd: ['httpd', '-f', '-p', '80', '-h', '/www'], ExposedPorts: { '80/tcp': {} } }
      await writeImage(join(home, 'image.tar'), { layers: [busybox(), { 'www/healthz': 'ok' }], config })
      return ['image.tar', '--', ...config.Cmd]
    }
  },
  { name: 'gRPC', channel: 'stable', write: writeGrpcRelease }
]

// This block and the last one concern 0.2.0 alone. Replace them when 0.3.0 becomes the last release.
describe('a member of 0.2.0 beside a version that it cannot read', { timeout }, () => {
  for (const { name, channel, options = {}, write } of novelties)
    test(`${name}: the plan names it, it bans no peer, obeys halts, and then updates itself`, options, async () => {
      const { home, last, current } = await createInstallations()
      const [author, late, staying] = [a, b, c]
      await notesProgram.create(current, author)
      const port = await freePort()
      await last.start(late, await current.ticket(author), [...runsPrograms, ...optedIn])
      await last.start(staying, await current.ticket(author), [...runsPrograms, '--http', `${port}`])
      await current.until(author, 'knows both members', ({ peerCounts }) => peerCounts.admitted === 2)
      const checkWrites = keepWriting(notesProgram, [port])
      await last.run(late, 'peer', 'stop')
      await current.run(author, 'peer', 'policy', 'channel', channel)
      const words = [...atOnce, '--back', 'copy', ...(await write(current))]
      const releaseAt = (peer: string, ...more: string[]) => current.sign(peer, 'release', ...more, ...words)

      // An update must come first. The trial of version 2 lasts until it is halted, and that of version 3 is short.
      await expect(releaseAt(author)).rejects.toThrow(/Nothing was published.*--instar <archive> BEFORE/)
      const update = ['release', '--instar', await archiveOf(instarVersion), '--schedule', 'eager', '--no-wait']
      for (const stable of ['1h', '1s']) await current.sign(author, ...update, '--stable', stable)
      await expect(releaseAt(staying)).rejects.toThrow(/Nothing was published.*this peer does not run/)

      // The command does not wait for a member that cannot follow.
      const output = await releaseAt(author).catch(
        (error: unknown) => `${(error as { stdout: string }).stdout}${String(error)}`
      )
      expect(output).toMatch(RegExp(`update first at ${late}: .*The update in version 3 is on its way`))
      expect(output).toMatch(RegExp(`update first at ${staying}: .*by hand`))
      expect(output).toContain(channel === 'stable' ? `${staying} stays behind` : 'is committed at 1 of 1')
      await current.committed(author, 4)
      await last.until(staying, 'asks for an update', ({ problems }) => problems.join().includes('update Instar'))
      await expect(notesProgram.patch(last, staying, 5)).rejects.toThrow('Command failed')

      // The returning member finds a halt for each version, in a document with data that it does not know.
      const order = (word: string, version: number) => current.sign(author, word, `${version}`, '--wait', '0s')
      for (const version of [2, 3, 4]) await order('halt', version)
      await (await createNewerAuthor(home, author)).extend('halt')
      await current.run(author, 'network', 'renew', '--keys', 'keys')
      await last.start(late)
      await last.reaches(late, 3, 'halted', lastRelease)

      // In its trial, this build syncs, but stores nothing that would keep 0.2.0 from starting again.
      await order('resume', 2)
      await last.reaches(late, 2, 'trial', instarVersion)
      await order('halt', 2)
      await last.reaches(late, 2, 'halted', lastRelease)

      // After the commit, the member reads the version, and obeys the halt that it has kept.
      await order('resume', 3)
      await last.until(late, 'knows version 4', ({ newest }) => newest === 4)
      await current.run(late, 'peer', 'policy', 'channel', channel)
      await last.reaches(late, 4, 'halted', instarVersion)
      await order('resume', 4)
      await last.committed(late, 4)

      await checkWrites()
      expect(await last.until(staying, 'answers', () => true)).toMatchObject({ instar: lastRelease, newest: 3 })
      for (const line of ['status', 'why', 'peer policy']) await last.run(late, ...line.split(' '))
      await expectNoBans(last, [author, late, staying])
    })

  test('it learns nothing in a private network, and asks for an update', async () => {
    const { last, current } = await createInstallations()
    await current.create(a, undefined, [], ['--private'])
    await last.launch(b, await current.ticket(a))
    const status = await last.until(b, 'asks for an update', ({ problems }) => /update Instar/i.test(problems.join()))
    expect(status).toMatchObject({ joined: false, peers: [] })
    expect((await current.until(a, 'runs', () => true)).peers).toEqual([])
  })
})

describe('the last release and this build, installed by hand', { timeout }, () => {
  test('share a network, and replace each other in both directions', async () => {
    const { last, current } = await createInstallations()
    const runs = { one: last, two: current }
    let total = 0

    async function swap(peer: 'one' | 'two', to: Installation): Promise<void> {
      await to.run(peer, 'peer', 'stop')
      await to.start(peer)
      runs[peer] = to
      await to.until(peer, 'is connected again', ({ peerCounts }) => peerCounts.connected === 1)
    }

    async function expectBothAt(version: number): Promise<void> {
      total += version
      for (const [peer, instar] of Object.entries(runs)) {
        const other = peer === 'one' ? 'two' : 'one'
        await instar.committed(peer, version)
        const status = await instar.until(peer, 'hears the commit', ({ peers }) => peers[0]?.floor === version)
        const peers = [{ admitted: true, instar: runs[other] === last ? lastRelease : instarVersion }]
        expect(status).toMatchObject({ problems: [], peers })
        expect(await instar.call(peer, 'add', String(version), '--peer', other)).toBe(total)
      }
    }

    await last.create('one')
    await current.start('two', await last.ticket('one'))
    await last.release('one', 2)
    await expectBothAt(2)

    await swap('one', current)
    await swap('two', last)
    await last.release('two', 3)
    await expectBothAt(3)

    await current.release('one', 4)
    await expectBothAt(4)
    await expectNoBans(current, ['one', 'two'])
  })

  test('a peer of the last release joins through a member without a service, passes a peer that asks, and obeys a revocation', async () => {
    const { last, current } = await createInstallations()
    await current.create('one', undefined, ['--set', 'policy.ask=true'])
    await current.launch('vendor', await current.ticket('one', '--class', 'none'))
    const vendor = await current.until('vendor', 'has joined', ({ joined }) => joined)
    await last.start('old', await current.ticket('vendor'))
    await current.release('vendor', 2, undefined, 'waves')
    const { banned, problems, peerCounts } = await last.committed('old', 2)
    expect([banned, problems, peerCounts.admitted]).toEqual([undefined, [], 2])
    await current.until(
      'one',
      'still asks',
      ({ floor, versions }) => floor === 1 && versions.some(each => each.approval)
    )
    // The document also has the mark of the first peer.
    await current.sign('one', 'member', 'revoke', vendor.peer)
    await last.until('old', 'obeys', status => status.peerCounts.admitted === 1)
  })

  test("take over each other's program, even during a trial", async () => {
    const { home, last, current } = await createInstallations()
    const port = await freePort()
    async function notes(version?: number, text?: string): Promise<unknown> {
      const headers = { 'content-type': 'application/json', ...(version && { 'instar-version': `${version}` }) }
      const posted = text === undefined ? {} : { method: 'POST', body: JSON.stringify({ text }) }
      return (await fetch(`http://127.0.0.1:${port}/notes`, { headers, ...posted })).json()
    }
    const onTrial = ['--schedule', 'eager', '--probation', '0s', '--stable', '1h', '--no-wait']
    const swap = (to: Installation) => to.run(a, 'peer', 'stop').then(() => to.start(a))

    await createNotes(last, a, '--volume', 'media:folder')
    await last.start(a, undefined, ['--http', `${port}`])
    await notes(1, 'milk')
    await last.sign(a, 'release', await notesFolder(last, 2), '--migrate', 'touch {media}/migrated', ...onTrial)
    await last.reaches(a, 2, 'trial')
    await notes(2, 'tea')

    // This build rolls back to the snapshots that the last release has taken.
    await swap(current)
    expect(await notes()).toMatchObject([{ text: 'milk' }, { text: 'tea' }])
    const migrated = join(home, a, 'volumes/media/data/migrated')
    expect(existsSync(migrated)).toBe(true)
    await current.sign(a, 'halt', '2')
    await current.until(a, 'runs version 1', ({ running }) => running.version === 1)
    expect([await notes(), existsSync(migrated)]).toMatchObject([[{ text: 'milk' }], false])

    // The last release serves the translators of a trial that this build has begun, and runs the reverse migration.
    await current.sign(a, 'release', join(notesExample, 'v2.ts'), ...onTrial)
    await current.reaches(a, 3, 'trial')
    await notes(3, 'jam')
    await swap(last)
    const old = ['milk', 'jam'].map(text => ({ text, done: false }))
    expect([await notes(1), await notes(3)]).toMatchObject([old, [{ status: 'open' }, { status: 'open' }]])
    await last.sign(a, 'halt', '3')
    await last.until(a, 'runs version 1', ({ running }) => running.version === 1)
    expect(await notes(1)).toMatchObject(old)
  })
})

/** Classes that only Instar 0.2.0 can build and run. */
const withFiles = `
import { readFileSync, writeFileSync } from 'node:fs'
import { defineClass, defineUpgrade } from '@instar/simulator-runtime'
import managed, { tally } from './tally.js'
const read = folder => Number(readFileSync(folder + '/total', 'utf8'))
const write = (folder, total) => (writeFileSync(folder + '/total', String(total)), total)
class Files {
  constructor(ctx) { this.ctx = ctx }
  add(amount) { return write(this.ctx.directory, this.total() + amount) }
  total() { return read(this.ctx.directory) }
}
const files = defineClass(tally, Files, { state: 'directory', initialize: folder => void write(folder, 0) })
const fromFiles = ({ oldDirectory, newState }) => newState.put('total', read(oldDirectory))
const toFiles = async ({ oldState, newDirectory }) => void write(newDirectory, (await oldState.get('total')) ?? 0)
export default `

describe('a class with files, which 0.3.0 has removed', { timeout }, () => {
  test('only a peer that still needs it refuses the update, and it pauses no other peer', async () => {
    const { home, last, current } = await createInstallations()
    const [behind, ahead] = [a, b]
    await last.create(behind, `${withFiles}files`, optedIn)
    await last.start(ahead, await last.ticket(behind), optedIn)
    for (const peer of [behind, ahead]) await last.call(peer, 'add', '7')
    const toManaged = `${withFiles}defineUpgrade({ from: tally, to: managed, transform: fromFiles })`
    await last.release(ahead, 2, toManaged, 'manual')
    await last.run(ahead, 'peer', 'approve', '2')
    await last.committed(ahead, 2)

    const refusal = /does not support a class with files of its own.*until this peer has committed version 2/
    const stored = () =>
      Promise.all(['release.json', 'journal', 'config.json'].map(name => readFile(join(home, behind, name))))
    await last.run(behind, 'peer', 'stop')
    const before = await stored()
    await expect(current.start(behind)).rejects.toThrow(refusal)
    expect(await stored()).toEqual(before)
    await last.start(behind)

    // The refusing peer is the canary, so a failure there would pause the other peer. An approval would let that peer pass a pause.
    const { peer: canary } = await last.until(behind, 'is connected', ({ peerCounts }) => peerCounts.connected === 1)
    const terms = ['--schedule', `canary:${canary}`, '--stable', '1s', '--no-wait']
    await last.sign(ahead, 'release', '--instar', await archiveOf(instarVersion), ...terms)
    const { versions } = await last.reaches(behind, 3, 'failed', lastRelease)
    expect(versions.find(each => each.version === 3)?.reason).toMatch(refusal)
    expect(await last.call(behind, 'add', '1')).toBe(8)
    await last.reaches(ahead, 3, 'committed', instarVersion)
    expect(await last.call(ahead, 'total')).toBe(7)

    await last.run(behind, 'peer', 'approve', '2')
    await last.committed(behind, 2)
    await last.run(behind, 'resume', '--local', '3')
    await last.reaches(behind, 3, 'committed', instarVersion)

    await expect(current.release(ahead, 5, `${withFiles}files`)).rejects.toThrow('run it as a program')
    await last.release(ahead, 4, `${withFiles}defineUpgrade({ from: tally, to: files, transform: toFiles })`)
    const { problems } = await current.until(behind, 'has a problem', status => status.problems.length > 0)
    expect(problems.join()).toMatch(/Version 4 cannot run here.*files of its own.*supersede the version/)
    expect(await last.call(behind, 'add', '1')).toBe(9)
  })
})
