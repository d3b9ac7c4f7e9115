// Runs the real last release beside this build. The last release is installed from its server archive, and its own command drives it.

import { existsSync } from 'node:fs'
import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { instarVersion, isLaterRelease } from '@instar/formats'
import type { PeerStatus } from '@instar/node/control'
import { describe, expect, test } from 'vitest'
import { reserveFreePort } from '../fixtures/free-port.js'
import { releases } from './home.js'
import type { Installation } from './installation.js'
import {
  archiveWithUnknownFields,
  createInstallations,
  currentArchive,
  install,
  lastRelease,
  releasedArchive
} from './last-release.js'
import { newFeatures } from './new-features.js'
import { createNewerAuthor } from './newer-author.js'
import { atOnce, createNotes, notesExample, notesFolder } from './notes.js'
import { unknownFieldOptions } from './novelty.js'
import { keepWriting, notesImage, notesProgram, notesWithStep, tallyClass } from './services.js'
import { selfUpdateOptions } from './updates.js'

const timeout = 2_400_000
const [a, b, c] = ['peer-1', 'peer-2', 'peer-3'] as const
const runsPrograms = ['--allow-programs']
/** The patch crashes only in a host that serves calls. Builds and rehearsals use Node's permission model. */
const crashingPatch = `export { default } from './tally.js'
if (!('permission' in process)) setTimeout(() => process.exit(7), 1000)`

async function expectNoBans({ home }: Installation, peers: readonly string[]): Promise<void> {
  for (const peer of peers) expect(await readFile(join(home, peer, 'log'), 'utf8')).not.toContain('banned')
}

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

describe('the last release delivers this build', { timeout }, () => {
  test.for([
    ['a class', tallyClass],
    ['a program', notesProgram]
  ] as const)('three peers of %s lose no write through a halted and a committed update', async ([, service]) => {
    const { home, last, current } = await createInstallations()
    const novel = await install(await archiveWithUnknownFields(), home)
    const ports = [await reserveFreePort(), await reserveFreePort(), await reserveFreePort()]
    const listening = ports.map(port => ['--http', `${port}`, ...runsPrograms])
    await service.create(last, a, [...listening[0]!, ...selfUpdateOptions])
    await last.start(b, await last.ticket(a), [...listening[1]!, ...selfUpdateOptions])
    await last.start(c, await last.ticket(a), listening[2])
    await last.until(a, 'knows both members', ({ peerCounts }) => peerCounts.admitted === 2)
    const checkWrites = keepWriting(service, ports)
    await checkWrites()
    const update = ['release', '--instar', await archiveWithUnknownFields()]

    // This build takes writes in its trial. It refuses a version and a setting with which the last release would not start again.
    await last.sign(a, ...update, '--schedule', 'eager', '--stable', '1h', '--no-wait')
    for (const peer of [a, b]) await last.reaches(peer, 2, 'trial', instarVersion)
    await checkWrites()
    await expect(service.patch(novel, b, 3, ...unknownFieldOptions.version)).rejects.toThrow('still on trial')
    await last.run(b, 'peer', 'stop')
    await expect(last.start(b, undefined, unknownFieldOptions.setting)).rejects.toThrow('may still return')
    await last.start(b)
    await last.reaches(b, 2, 'trial', instarVersion)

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

  test.for([
    ['a class', tallyClass],
    ['a program with a migration', notesWithStep],
    ['an image', notesImage]
  ] as const)('all peers of %s take the update, also one that was away', async ([, service]) => {
    const { home, last, current } = await createInstallations()
    const [away, ports] = [
      'peer-4',
      [await reserveFreePort(), await reserveFreePort(), await reserveFreePort(), await reserveFreePort()]
    ]
    const options = ports.map(port => ['--http', `${port}`, ...runsPrograms, ...selfUpdateOptions])
    await service.create(last, a, options[0])
    for (const [i, peer] of [b, c, away].entries()) await last.start(peer, await last.ticket(a), options[i + 1])
    const [checkWrites, checkAway] = [keepWriting(service, ports.slice(0, 3)), keepWriting(service, ports.slice(3))]
    const allReach = async (version: number, phase: string, release: string) => {
      for (const peer of [a, b, c]) await last.reaches(peer, version, phase, release)
      await checkWrites()
    }
    await checkAway()
    await last.run(away, 'peer', 'stop')
    await service.patch(last, a, 2)
    await allReach(2, 'committed', lastRelease)

    const update = ['release', '--instar', await currentArchive(), '--schedule', 'eager', '--no-wait']
    const plan = await current.sign(a, ...update, '--dry-run')
    const { node } = await last.committed(a, 2)
    expect(/changes? Node/.test(plan)).toBe(service === notesWithStep && node !== process.versions.node)
    await last.sign(a, ...update, '--stable', '1h')
    await allReach(3, 'trial', instarVersion)
    await last.sign(a, 'halt', '3', '--wait', '0s')
    await allReach(3, 'halted', lastRelease)
    await last.sign(a, ...update, '--stable', '1s')
    await allReach(4, 'committed', instarVersion)
    await service.patch(current, a, 5)
    await allReach(5, 'committed', instarVersion)

    // The others have restarted on other ports.
    await last.start(away, await last.ticket(a))
    await last.reaches(away, 5, 'committed', instarVersion)
    await checkAway()
    expect(await readFile(join(home, away, 'log'), 'utf8')).not.toMatch(/"update","version":3,.*"trial"/)
    expect(await readFile(join(home, away, 'log'), 'utf8')).toMatch(/"update","version":4,.*"trial"/)
    expect(existsSync(join(home, away, 'state/data/migrated'))).toBe(service === notesWithStep)
    await expectNoBans(last, [a, b, c, away])
  })

  test('the first release with steps asks which of them a --migrate of 0.3.0 has run', async () => {
    const { home, current } = await createInstallations()
    const old = await install(await releasedArchive('0.3.0'), home)
    async function folderWith(edition: number, ...steps: string[]): Promise<string> {
      const folder = await notesFolder(current, edition)
      await mkdir(join(home, folder, 'steps'))
      for (const step of steps) {
        const script = `#!/bin/sh\necho ${step} >> "\${1:-$INSTAR_MEDIA}/ran"`
        await writeFile(join(home, folder, 'steps', step), script, { mode: 0o755 })
      }
      return folder
    }
    await createNotes(old, a, '--volume', 'media:folder')
    await old.start(a, undefined, selfUpdateOptions)
    await old.sign(a, 'release', await folderWith(2, '1-old'), '--migrate', './steps/1-old {media}', ...atOnce)

    // An update cannot skip a series. The launcher and the command of 0.3.0 stay installed.
    const between = releases.filter(each => isLaterRelease(each, '0.3.0') && isLaterRelease(instarVersion, each))
    for (const [i, next] of [...between, instarVersion].entries()) {
      const archive = await (next === instarVersion ? currentArchive() : releasedArchive(next))
      await old.sign(a, 'release', '--instar', archive, '--stable', '1s')
      await old.reaches(a, 3 + i, 'committed', next)
    }

    const release = ['release', await folderWith(3, '1-old', '2-new'), '--migrations', 'steps', ...atOnce]
    await expect(current.sign(a, ...release)).rejects.toThrow(/Version 2 converted the data.*--had <file-of-2>=2/s)
    await current.sign(a, ...release, '--had', '1-old=2')
    const ran = () => readFile(join(home, a, 'volumes/media/data/ran'), 'utf8')
    expect(await ran()).toBe('1-old\n2-new\n')

    // Later releases inherit the folder and the answer.
    await current.sign(a, 'release', await folderWith(4, '1-old', '2-new', '3-next'), ...atOnce)
    expect(await ran()).toBe('1-old\n2-new\n3-next\n')
  })
})

describe('a member of the last release', { timeout }, () => {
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

describe('a member of the last release beside a version that it cannot read', { timeout }, () => {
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

  test.for([
    ['the last release', 'old-2'],
    ['this build', 'new-2']
  ] as const)('complete a good release, and stop a bad one that fails first at a peer of %s', async ([, canary]) => {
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
  })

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
