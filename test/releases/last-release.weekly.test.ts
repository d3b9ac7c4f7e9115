// Variants of `last-release.long.test.ts`, which run the real last release beside this build.

import { existsSync } from 'node:fs'
import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { instarVersion } from '@instar/formats'
import type { PeerStatus } from '@instar/node/control'
import { describe, expect, test } from 'vitest'
import { sampleCases } from '../draw.js'
import { reserveFreePort } from '../fixtures/free-port.js'
import { needs } from '../fixtures/needs.js'
import type { Installation } from './installation.js'
import { expectNoBans, startNetwork } from './last-release-network.js'
import { archiveWithUnknownFields, createInstallations, install, lastRelease } from './last-release.js'
import { newFeatures } from './new-features.js'
import { createNewerAuthor } from './newer-author.js'
import { atOnce, createNotes, notesExample, notesFolder } from './notes.js'
import { unknownFieldOptions } from './novelty.js'
import { keepWriting, linesStack, notesProgram } from './services.js'
import { selfUpdateOptions } from './updates.js'

const [a, b, c] = ['peer-1', 'peer-2', 'peer-3'] as const
const runsPrograms = ['--allow-programs']
/** The patch crashes only in a host that serves calls. Builds and rehearsals use Node's permission model. */
const crashingPatch = `export { default } from './tally.js'
if (!('permission' in process)) setTimeout(() => process.exit(7), 1000)`

describe('a peer of the last release loses no write in a halted and a committed update', () => {
  test('a program runs each step once, and the trial stores nothing that the last release cannot read', async () => {
    const network = await startNetwork(notesProgram, [a], archiveWithUnknownFields)
    const { home, last, current } = network
    const novel = await install(await archiveWithUnknownFields(), home)
    const checkWrites = keepWriting(notesProgram, network.ports)
    const readSteps = () => readFile(join(home, a, 'state/data/ran'), 'utf8')

    await releaseSteps(last, 2, ['1-a', '2-b'])
    await network.allReach(2, 'committed', lastRelease)
    await network.haltUpdate(3, checkWrites, async () => {
      await expect(releaseSteps(novel, 9, ['1-a', '2-b'], ...unknownFieldOptions.version)).rejects.toThrow(
        'still on trial'
      )
      await last.run(a, 'peer', 'stop')
      await expect(last.start(a, undefined, unknownFieldOptions.setting)).rejects.toThrow('may still return')
      await last.start(a)
    })
    await network.commitUpdate(4, checkWrites)
    expect(await readSteps()).toBe('1-a\n2-b\n')

    await releaseSteps(last, 5, ['1-a', '2-b', '3-c'])
    await network.allReach(5, 'committed', instarVersion)
    await releaseSteps(current, 6, ['1-a', '2-b', '3-c', '4-d'])
    await network.allReach(6, 'committed', instarVersion)
    expect(await readSteps()).toBe('1-a\n2-b\n3-c\n4-d\n')
    await checkWrites()
    await network.expectHealthy()
  })

  const containers = needs('bubblewrap', 'busybox', 'crun', 'pasta', 'docker-compose')
  test('a compose file keeps its volume', containers, async () => {
    const network = await startNetwork(linesStack, [a])
    const { last, current } = network
    const checkWrites = keepWriting(linesStack, network.ports)

    await linesStack.patch(last, a, 2)
    await network.allReach(2, 'committed', lastRelease)
    await network.haltUpdate(3, checkWrites)
    await network.commitUpdate(4, checkWrites)

    await linesStack.patch(last, a, 5)
    await network.allReach(5, 'committed', instarVersion)
    await linesStack.patch(current, a, 6)
    await network.allReach(6, 'committed', instarVersion)
    await network.expectHealthy()
    await checkWrites()
  })
})

describe('a member of the last release', () => {
  test.for(Object.entries(newFeatures))('loads a release of this build with %s', async ([, feature]) => {
    const { last, current } = await createInstallations()
    await feature.create(current, a)
    await last.start(b, await current.ticket(a), runsPrograms)
    await feature.release(current, a)
    const status = await last.reaches(b, 2, 'waiting', lastRelease)
    expect(status.problems.join()).not.toContain('needs Instar')
    await expectNoBans(last, [a, b])
  })
})

describe('a member of the last release beside a version that it cannot read', () => {
  test('the plan names it, it bans no peer, obeys halts, and takes an update behind that version', async () => {
    const { home, last } = await createInstallations()
    const current = await install(await archiveWithUnknownFields(), home)
    const [author, late, staying] = [a, b, c]
    await notesProgram.create(current, author)
    const port = await reserveFreePort()
    await last.start(late, await current.ticket(author), [...runsPrograms, ...selfUpdateOptions])
    await last.start(staying, await current.ticket(author), [...runsPrograms, '--http', `${port}`])
    await current.until(author, 'knows both members', ({ peerCounts }) => peerCounts.admitted === 2)
    const checkWrites = keepWriting(notesProgram, [port])

    // The command ends although no member can fetch the code or follow.
    const output = await current
      .sign(
        author,
        'release',
        await notesFolder(current, 2),
        ...atOnce,
        ...unknownFieldOptions.version,
        '--timeout',
        '15s'
      )
      .catch((error: unknown) => `${(error as { stdout: string }).stdout}${String(error)}`)
    expect(output).toMatch(RegExp(`update first at ${late}: .*instar release --instar`))
    expect(output).toMatch(RegExp(`update first at ${staying}: .*by hand`))
    expect(output).toContain('because the live ones need a newer Instar')
    expect(output).toMatch(/Version 2 waits at peer .*Instar/)
    await current.committed(author, 2)
    for (const peer of [late, staying])
      await last.until(peer, 'asks for an update', ({ problems }) => problems.join().includes('Version 2 needs Instar'))
    await expect(notesProgram.patch(last, staying, 3)).rejects.toThrow('install the newer Instar here')

    // The trial of version 3 lasts until it is halted, and that of version 4 is short.
    await last.run(late, 'peer', 'stop')
    const update = ['release', '--instar', await archiveWithUnknownFields(), '--schedule', 'eager', '--no-wait']
    for (const stable of ['1h', '1s']) await current.sign(author, ...update, '--stable', stable)

    // The returning member finds a halt for each version, in a document with data that it does not know.
    const order = (word: string, version: number) => current.sign(author, word, `${version}`, '--wait', '0s')
    for (const version of [2, 3, 4]) await order('halt', version)
    await (await createNewerAuthor(home, author)).extend('halt')
    await current.run(author, 'network', 'renew', '--keys', 'keys')
    await last.start(late)
    await last.reaches(late, 4, 'halted', lastRelease)

    // In its trial, this build stores nothing that would keep the last release from starting again.
    await order('resume', 3)
    await last.reaches(late, 3, 'trial', instarVersion)
    await order('halt', 3)
    await last.reaches(late, 3, 'halted', lastRelease)

    // After the commit, the member reads the version, and obeys the halt that it has kept.
    await order('resume', 4)
    await last.reaches(late, 4, 'committed', instarVersion)
    await last.reaches(late, 2, 'halted', instarVersion)
    await order('resume', 2)
    await last.until(late, 'has committed version 2', ({ floor }) => floor >= 2)

    await checkWrites()
    const status = await last.until(staying, 'knows all versions', ({ newest }) => newest === 4)
    expect(status).toMatchObject({ instar: lastRelease, running: { version: 1 } })
    for (const line of ['status', 'why', 'peer policy']) await last.run(late, ...line.split(' '))
    await expectNoBans(last, [author, late, staying])
  })
})

describe('the last release and this build, installed by hand', () => {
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

  const canaries = [
    ['the last release', 'old-2'],
    ['this build', 'new-2']
  ] as const
  test.for(sampleCases('the first peer to fail', canaries))(
    'complete a good release, and stop a bad one that fails first at a peer of %s',
    async ([, canary]) => {
      const { home, last, current } = await createInstallations()
      const peers = Object.entries({ 'old-1': last, 'new-1': current, 'old-2': last, 'new-2': current })
      await last.create('old-1')
      for (const [peer, instar] of peers.slice(1))
        await instar.start(peer, await last.ticket('old-1'), ['--label', `host=${peer}`])
      async function allReach(what: string, holds: (status: PeerStatus, peer: string) => boolean): Promise<void> {
        for (const [peer, instar] of peers) await instar.until(peer, what, status => holds(status, peer))
      }
      await allReach('knows all members', ({ peerCounts }) => peerCounts.admitted === 3)

      // Each wave has one peer, so peers of both kinds wait for each other.
      const schedule = `canary:host=${canary} and waves`
      await last.release('old-1', 2, undefined, schedule)
      await allReach(
        'hears all commits',
        status => [status, ...status.peers].filter(each => each.floor === 2).length === 4
      )

      await last.release('old-1', 3, crashingPatch, schedule, '--stable', '1h')
      await allReach('stops version 3', ({ running, versions }, peer) => {
        const { phase = '', reason = '' } = versions.find(({ version }) => version === 3) ?? {}
        return (
          running.version === 2 && (peer === canary ? /rolledBack|failed/.test(phase) : /paused.*failed/.test(reason))
        )
      })
      for (const [peer, instar] of peers) {
        const log = await readFile(join(home, peer, 'log'), 'utf8')
        expect(/"version":3,.*"preparing"/.test(log), peer).toBe(peer === canary)
        expect(await instar.call(peer, 'add', '1')).toBe(1)
      }
      await expectNoBans(
        last,
        peers.map(([peer]) => peer)
      )
    }
  )

  test('a peer of the last release joins a private network of this build, and takes its release', async () => {
    const { last, current } = await createInstallations()
    await current.create(a, undefined, [], ['--private'])
    await last.start(b, await current.ticket(a))
    await current.release(a, 2)
    expect(await last.committed(b, 2)).toMatchObject({ instar: lastRelease, problems: [] })
    await expectNoBans(last, [a, b])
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

  test('this build keeps both versions equal in a twin that the last release has built', async () => {
    const { last, current } = await createInstallations()
    await last.create(a, "export { default } from './courier.js'")
    await last.release(a, 2, "export { default } from './courier-twin.js'")
    const self = JSON.stringify((await last.committed(a, 2)).peer)
    expect(await last.call(a, 'post', self, '--at-version', '2')).toBe(1)
    await last.run(a, 'peer', 'stop')
    await current.start(a)
    expect(await current.call(a, 'send', self, '--at-version', '1')).toBe(2)
    expect(await current.call(a, 'post', self, '--at-version', '2')).toBe(3)
    for (const version of ['1', '2'])
      await expect
        .poll(() => current.call(a, 'received', self, '--at-version', version), { timeout: 240_000, interval: 1000 })
        .toEqual([1, 2, 3])
  })

  test("take over each other's program, even during a trial", async () => {
    const { home, last, current } = await createInstallations()
    const port = await reserveFreePort()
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
    await last.sign(a, 'release', await notesFolder(last, 2), '--on-upgrade', 'touch {media}/migrated', ...onTrial)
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

/** Releases the notes program with these steps. Each step appends its name to the file `ran` in the data. */
async function releaseSteps(by: Installation, version: number, steps: string[], ...words: string[]): Promise<void> {
  const folder = join(by.home, await notesFolder(by, version))
  await mkdir(join(folder, 'steps'))
  for (const step of steps)
    await writeFile(join(folder, 'steps', step), `#!/bin/sh\necho ${step} >> "$INSTAR_DATA/ran"`, { mode: 0o755 })
  await by.sign(a, 'release', folder, '--migrations', 'steps', ...atOnce, '--no-wait', ...words)
}
