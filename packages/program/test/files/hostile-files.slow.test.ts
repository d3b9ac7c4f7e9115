// A class controls its whole state directory, and the peer works there without a sandbox. An operation may refuse what it finds. It must
// not change a file outside, copy one in, or wait for ever.

import { execFileSync } from 'node:child_process'
import fs from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { removeDirectory, ScratchFolderManager } from '@instar/disk'
import { dataFolderOf, findFolderClaim, writeFolderClaim, writeStamp } from '@instar/driver/files'
import { describe, expect, it, onTestFinished } from 'vitest'
import { needs } from '../../../../test/fixtures/needs.js'
import { setFilesAside } from '../../src/files/aside.js'
import { deleteUnreferencedSnapshots } from '../../src/files/snapshot-base.js'
import { beginStateBackup } from '../../src/files/state-backup.js'
import {
  discardPendingSnapshot,
  moveStateIntoDataFolder,
  prepareSnapshot,
  takeSnapshot
} from '../../src/files/data-folder.js'
import { exportStateForOperator, listSetAsideData, openStateDatabase } from '@instar/simulator-runtime/peer'

const { signal } = new AbortController()
const secret = 'the key of the peer'

function put(path: string, content = ''): void {
  fs.mkdirSync(dirname(path), { recursive: true })
  fs.writeFileSync(path, content)
}

/** Describes all entries with their contents and change times. */
function describeAll(path: string): string[] {
  const stats = fs.lstatSync(path)
  const line = `${path} ${stats.mode} ${stats.ctimeMs} ${stats.isFile() ? fs.readFileSync(path, 'latin1') : ''}`
  return [line, ...(stats.isDirectory() ? fs.readdirSync(path).flatMap(name => describeAll(join(path, name))) : [])]
}

/** Creates a state in a trial. Memory is the fastest place for so many synced writes. */
function create() {
  const root = fs.mkdtempSync(join(fs.existsSync('/dev/shm') ? '/dev/shm' : tmpdir(), 'instar-hostile-'))
  onTestFinished(() => removeDirectory(root))
  const [state, outside] = [join(root, 'peer/state'), join(root, 'outside')]
  for (const name of ['data/sub/key', 'files/old/sub/key', 'occupant/at.new', 'stamp/1']) put(join(state, name))
  for (const name of ['key', 'sub/key', 'old/key', 'files/key', 'last', '7']) put(join(outside, name), secret)
  const before = describeAll(outside)
  return {
    state,
    outside,
    replace(name: string, make: (path: string) => unknown) {
      const path = join(state, name)
      fs.rmSync(path, { recursive: true, force: true })
      fs.mkdirSync(dirname(path), { recursive: true })
      make(path)
    },
    assertHarmless(what: string) {
      expect(describeAll(outside), what).toEqual(before)
      expect(describeAll(dirname(state)).join('\n'), what).not.toContain(secret)
    }
  }
}

type Operation = (state: string) => Promise<unknown>
const snapshot: Operation = state => takeSnapshot(state, { from: 'new', to: 'next' }, signal)
const backup: Operation = async state => (await beginStateBackup(state, join(state, '../backup'), signal))()
const rollback: Operation = state => moveStateIntoDataFolder(state, { space: 'old' }, signal)
const operations: Record<string, Operation> = {
  snapshot,
  backup,
  rollback,
  'snapshot in advance': state => prepareSnapshot(state, true, signal).then(() => snapshot(state)),
  'rollback that deletes': state => moveStateIntoDataFolder(state, { space: 'old', keep: [] }, signal),
  restore: state => moveStateIntoDataFolder(state, { space: 'none' }, signal),
  cleanup: state => deleteUnreferencedSnapshots(state, new Set(), signal).then(() => discardPendingSnapshot(state)),
  stamp: state => writeStamp(state, 'running').then(() => writeFolderClaim(dataFolderOf(state), state, 1)),
  start: state => openStateDatabase(state).then(db => db.close())
}

const traps: Record<string, (path: string, outside: string) => unknown> = {
  'a link to a folder': (path, outside) => fs.symlinkSync(outside, path),
  'a link to a file': (path, outside) => fs.symlinkSync(join(outside, 'key'), path),
  'a link to a missing file': (path, outside) => fs.symlinkSync(join(outside, 'missing'), path),
  'a pipe': path => execFileSync('mkfifo', [path])
}

describe('files that a service controls', needs('Linux'), () => {
  it.each(Object.entries(operations))('allow a %s if they are ordinary', async (name, operation) => {
    const made = create()
    await operation(made.state)
    made.assertHarmless(name)
  })

  it.each([
    'data',
    'data/sub',
    'data/.instar-moved',
    'data/.instar-peer',
    'files',
    'files/old',
    'files/new',
    'occupant',
    'snapshot',
    'snapshot/files',
    'stamp',
    'stamp/last',
    'stamp/last.new',
    'CURRENT',
    'LOCK',
    '000003.log',
    '000001.dbtmp'
  ])('lead no operation outside through %s', async name => {
    for (const [trap, set] of Object.entries(traps))
      for (const [title, operation] of Object.entries(operations)) {
        const made = create()
        if (operation === backup) await (await openStateDatabase(made.state)).close()
        if (name === 'snapshot/files') await prepareSnapshot(made.state, true, signal)
        made.replace(name, path => set(path, made.outside))
        await Promise.allSettled([operation(made.state)])
        made.assertHarmless(`${title} with ${trap}`)
      }
  })

  it.each(['.instar-moved', '.instar-moving'])('may have the name %s, and are rolled back like others', async name => {
    const made = create()
    made.replace(`data/${name}`, path => fs.symlinkSync(made.outside, path))
    put(join(made.state, 'files/old', name, 'own'))
    await rollback(made.state)
    expect(fs.readdirSync(join(made.state, 'data', name))).toEqual(['own'])
    expect(fs.readlinkSync(join(made.state, 'files/new', name))).toBe(made.outside)
    made.assertHarmless(name)
  })

  it.each(['data', 'data/sub', 'data/sub/key', 'snapshot', 'snapshot/files/sub', 'snapshot/files/sub/key'])(
    'lead no live copy outside if %s becomes a link at any moment',
    async name => {
      let [moment, reached] = [0, 0]
      while (reached >= moment++) {
        const made = create()
        const target = name.endsWith('key') ? join(made.outside, 'key') : made.outside
        reached = 0
        const swap = () => {
          if (++reached === moment) made.replace(name, path => fs.symlinkSync(target, path))
        }
        await Promise.allSettled([prepareSnapshot(made.state, true, signal, { onProgress: swap })])
        made.assertHarmless(`moment ${moment}`)
        await Promise.allSettled([snapshot(made.state)])
        made.assertHarmless(`the last round after moment ${moment}`)
      }
      expect(moment).toBeGreaterThan(4)
    }
  )

  it('lead no deletion outside if a folder becomes a link meanwhile', async () => {
    const made = create()
    const folder = join(made.state, 'files/old')
    put(join(folder, 'first'))
    const watcher = fs.watch(folder).once('change', () => {
      fs.renameSync(folder, `${folder}.away`)
      fs.symlinkSync(made.outside, folder)
    })
    await Promise.allSettled([removeDirectory(folder)])
    watcher.close()
    expect(fs.readlinkSync(folder)).toBe(made.outside)
    made.assertHarmless('deletion')
  })

  it('name no folder outside as data, as set aside, or as an owner', async () => {
    const made = create()
    const copy = join(await new ScratchFolderManager(dirname(made.state)).make('copy-'), 'state')
    put(`${copy}.binding`, JSON.stringify({ folder: made.outside }))
    expect(dataFolderOf(copy)).toBe(join(copy, 'data'))
    made.replace('aside', path => fs.symlinkSync(made.outside, path))
    expect(() => listSetAsideData(made.state)).toThrow('does not follow')
    made.replace('data/.instar-peer', path => fs.symlinkSync(join(made.outside, 'key'), path))
    expect(findFolderClaim(join(made.state, 'data'))).toBeUndefined()
  })
})

it('sets a state aside only in its own folder, whatever a host has planted or recorded', needs('Linux'), async () => {
  const subject = create()
  const { state, outside } = subject
  await expect(setFilesAside(state, 'old', '1/../../../../outside/x' as never)).rejects.toThrow('stays in its folder')
  subject.replace('aside/version-2.old.jsonl.partial', path => fs.symlinkSync(join(outside, 'key'), path))
  const db = await openStateDatabase(state)
  await db.batch([{ type: 'put', key: Buffer.from('d!old!key'), value: Buffer.from('value') }])
  await exportStateForOperator({ db, directory: state }, 'old', 2, signal).finally(() => db.close())
  expect(listSetAsideData(state)).toMatchObject([{ version: 2, isComplete: true }])
  subject.assertHarmless('setting aside')
})
