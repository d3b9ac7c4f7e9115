// These tests inject faults into the upgrade of a program, while HTTP callers use both versions. Afterwards the notes must equal a model of
// the acknowledged calls, and exactly one process of the program must run.

import { cp, readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { decodeJournal } from '@instar/formats'
import { runInstar } from '@instar/cli/testing'
import { describe, expect, it, onTestFinished } from 'vitest'
import { sampleCases } from '../draw.js'
import { needs } from '../fixtures/needs.js'
import { killNow } from '../fixtures/processes.js'
import { mountSmallDisk } from '../fixtures/small-disk.js'
import { NotesCallers } from './notes/callers.js'
import { startPeerWithAdoptedNotes } from './notes/stage.js'
import { planFault } from './planned-fault.js'
import { beginTestCase, callers, notesFixture, peer, upgradeUnderLoad, useNotes } from './programs.js'
import { isServing, phaseOf } from './recover.js'

const languages = sampleCases('languages of the notes service', ['Node', 'Python'])

const hang = 'struck; exec sleep 600'
const misbehaviours = [
  ['the migration fails after it has changed the data', 'migrate2', '"$@"; struck; exit 1'],
  ['the migration hangs', 'migrate2', hang],
  ['the new program never gets ready', 'notes2', hang],
  ['the new program exits at its start', 'notes2', 'struck; exit 1'],
  ['the old program ignores SIGTERM', 'notes1', `trap '' TERM; struck; "$@"; exec sleep 600`],
  ['the old program forks children', 'notes1', 'sleep 600 & (setsid sleep 600 &); struck']
] as const
const steps = [
  ['the old program stops', 'notes1', `trap '${hang}' TERM; "$@" & wait`],
  ['the migration runs', 'migrate2', `"$@"; ${hang}`],
  ['the new program starts', 'notes2', hang]
] as const

describe.each(languages)('the notes service in %s', needs('python3'), language => {
  useNotes(language)

  it('upgrades and rolls back without an error', async () => {
    await beginTestCase()
    await upgradeUnderLoad()
    await callers.round(2)
    // A peer that has rolled back no longer serves version 2.
    await callers.during(async () => {
      expect(await runInstar(['halt', '--local', '2', '--yes', '--data', peer.dataDirectory])).toMatchObject({
        code: 0
      })
      await peer.until('runs version 1', status => status.running.version === 1 && isServing(status))
    }, [1])
    expect(callers.errors).toEqual([])
  })

  it('fails the model check if acknowledged notes are lost (negative control)', async () => {
    await beginTestCase()
    await peer.stop()
    await notesFixture.restore()
    await expect(callers.check(1)).rejects.toThrow('differ from the model')
  })

  it.each(misbehaviours)('loses nothing if %s', async (_, command, code) => {
    await notesFixture.inject(command, code)
    await beginTestCase()
    await upgradeUnderLoad(notesFixture.struck)
    // Calls of version 2 may fail, because a peer stops serving a version that has failed.
    expect(callers.errors).not.toContain(1)
  })

  it.each(steps)('loses nothing if the peer is killed while %s', async (_, command, code) => {
    await notesFixture.inject(command, code)
    await beginTestCase()
    await upgradeUnderLoad(() => notesFixture.struck().then(() => peer.kill()))
  })

  it.each(['after:draining', 'before:running'])('loses nothing if the peer is killed at %s', async moment => {
    const fault = planFault(peer, `kill:${moment}@2`)
    await beginTestCase(fault.options)
    await upgradeUnderLoad(() => fault.within(30_000))
  })

  it('loses nothing if the program dies on trial', async () => {
    await beginTestCase()
    await upgradeUnderLoad()
    await callers.during(async () => {
      killNow(await notesFixture.processes())
      await peer.until('has restarted the program', status => status.host.restarts > 0 && isServing(status))
    })
  })

  describe('a migration that fills the disk (R24)', needs('root'), () => {
    async function beginOnSmallDisk(words: string[] = []): Promise<void> {
      const disk = await mountSmallDisk(peer.dataDirectory, 64)
      onTestFinished(() => disk.unmount())
      await cp(`${peer.dataDirectory}.template`, peer.dataDirectory, { recursive: true })
      await notesFixture.inject('migrate2', 'shift $(($# - 2)); cat /dev/zero > "$1.ballast"; exit 1')
      await beginTestCase({}, () => peer.start({ words }))
    }

    it('loses nothing, and needs no operator', async () => {
      await beginOnSmallDisk(['--set', 'sandbox.write=', '--set', `sandbox.read=${notesFixture.faults}`])
      await upgradeUnderLoad(async () => {
        await peer.until('has failed', ({ host }) => host.lastError?.includes('No space left') === true)
        await rm(join(notesFixture.faults, 'migrate2'))
      })
      expect(await peer.status()).not.toHaveProperty('setAside')
    })

    it('leaves its files to the operator if it can write outside its data', async () => {
      await beginOnSmallDisk()
      await upgradeUnderLoad(async () => {
        const { setAside } = await peer.until('has set the files aside', status => status.setAside !== undefined)
        await rm(join(setAside![0]!.path, 'notes.db.ballast'))
      })
    })
  })
})

it.each(languages)(
  'a peer that is behind upgrades the %s service one version at a time',
  needs('python3'),
  async language => {
    const { network, peer, source, adopt } = await startPeerWithAdoptedNotes(language)
    onTestFinished(() => network.stop())
    const other = network.addPeer('other')
    await other.start({
      words: ['--allow-programs', '--adopt', adopt],
      timing: { introduceGraceMs: 500, lookEveryMs: 500 }
    })
    await other.until('serves', isServing)
    const callers = new NotesCallers(peer)
    await callers.round(1)
    await peer.stop()
    // A peer that reaches no other member upgrades only with an approval.
    await other.control.changePolicy({ set: { approve: true } })

    // Version 3 is a patch that runs the same release of the program as version 2.
    const first = await readFile(join(source, 'v1.ts'), 'utf8')
    await writeFile(join(source, 'v3.ts'), first.replace(/\bv1\b/g, 'v2').replace("'1'", "'2'"))
    for (const version of [2, 3]) {
      const kind = version === 3 ? {} : { probation: '300ms', retireAfter: '1h' }
      await network.upgrade(other, {
        ...kind,
        modules: [join(source, `v${version}.ts`)],
        schedule: 'eager',
        stable: '300ms'
      })
      await other.until(`commits version ${version}`, status => phaseOf(status, version) === 'committed')
    }
    await peer.start()
    await callers.during(() => peer.until('commits version 3', status => phaseOf(status, 3) === 'committed'))
    const journal = decodeJournal(await readFile(join(peer.dataDirectory, 'journal')))
    const runs = journal.outcome === 'damaged' ? [] : journal.records.filter(({ type }) => type === 'running')
    expect(runs.map(({ body }) => (body as { version: number }).version).filter(version => version > 1)).toEqual([2, 3])
    console.log(`${language}, late peer: longest call ${Math.round(callers.longestMs)} ms`)
  }
)
