// Restores the backups in a folder that scripts/write-vectors.mjs has written. `backup-kinds.ts` says what each one contains.

import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { runCliCaptured } from '@instar/cli'
import { expect, test } from 'vitest'
import { needs } from '../fixtures/needs.js'
import { absentPeer, hasSteps, listBackupKinds } from './backup-kinds.js'
import { counterImageNeeds } from './stored-bundles.js'
import { writeCounterImage } from './counter-image.js'
import { atOnce, notesFolderWithSteps } from './notes.js'
import { installDaysLater, unpackKind } from './stored-vectors.js'
import { peer, request, startWithHttp } from './vector-peer.js'

const readText = (home: string, path: string) => readFile(join(home, peer, path), 'utf8')

function runRestore(home: string, ...words: string[]) {
  return runCliCaptured(['peer', 'restore', 'peer.backup', '--data', peer, '--yes', '--json', ...words], { cwd: home })
}

async function restore(folder: string, kind: string) {
  const unpacked = await unpackKind(folder, 'backups', kind)
  const { out, err } = await runRestore(unpacked.home, '--queued-calls', 'send')
  expect(err).toBe('')
  expect(JSON.parse(out)).toMatchObject({ restored: true, version: 2 })
  return unpacked
}

/** Declares the tests that restore each backup of a release, and start no peer. */
export function testBackupFiles(folder: string, release: string): void {
  test('the backup of a class is restored with its settings, and its state has a queued call', async () => {
    const { home } = await restore(folder, 'class')
    expect(JSON.parse(await readText(home, 'config.json'))).toMatchObject({ labels: { zone: 'north' } })
    const { out, err } = await runRestore(home)
    expect(out + err).toContain('has 1 queued call')
  })

  test('the backup of a program is restored with its database and its volume', async () => {
    const { home } = await restore(folder, 'program')
    using database = new DatabaseSync(join(home, peer, 'state/data/notes.db'))
    expect(database.prepare('SELECT text FROM notes').all()).toEqual([{ text: 'milk' }, { text: 'tea' }])
    expect(await readText(home, 'volumes/media/data/ran')).toBe('1-old\n')
  })

  if (!listBackupKinds(release).includes('image')) return
  test('the backup of an image is restored with its volume', async () => {
    const { home } = await restore(folder, 'image')
    expect(await readText(home, 'state/data/count')).toBe('++')
  })
}

/** Declares the tests that start a peer from each backup of a release, and give it a release of this build. */
export function testRestoredPeers(folder: string, release: string): void {
  async function start(kind: string) {
    const { home, writtenAt } = await restore(folder, kind)
    const instar = await installDaysLater(home, writtenAt)
    const port = await startWithHttp(instar)
    expect(await instar.committed(peer, 2)).toMatchObject({ running: { version: 2 } })
    return { home, instar, port }
  }

  test('a restored class has its entries, its queued call and its timer', needs('faketime'), async () => {
    const { instar, port } = await start('class')
    const received = (sender: string) => request(port, '/received', { body: [sender] })
    const letters = [1, 2].map(number => ({ number, text: `letter ${number}` }))
    expect(await received('friend')).toEqual(letters)
    const outbox = await instar.run(peer, 'service', 'outbox', '--to', absentPeer, '--json')
    expect(JSON.parse(outbox)).toMatchObject({ calls: [{ method: 'receive' }] })
    // The host does not inherit the fake clock. So the timer of vectors that this build has just written may not be due yet.
    await expect
      .poll(() => received('timer'), { timeout: 240_000, interval: 500 })
      .toEqual([{ number: 1, text: 'due' }])

    instar.validators = './zod-stand-in.js'
    await instar.release(peer, 3, "export { default } from './letters.js'", 'eager', '--no-check')
    await instar.committed(peer, 3)
    expect(await received('friend')).toEqual(letters)
    expect(await request(port, '/send', { body: [absentPeer, letters[1]] })).toBe(2)
  })

  test('a restored program has its data and its configuration, and runs no step twice', needs('faketime'), async () => {
    const { home, instar, port } = await start('program')
    const notes = [{ text: 'milk' }, { text: 'tea' }]
    expect(await request(port, '/notes')).toMatchObject(notes)
    expect(await instar.run(peer, 'exec', '--', 'sh', '-c', 'echo "$GREETING"')).toBe('hello')

    const next = [
      'release',
      await notesFolderWithSteps(instar, 3, '1-old', '2-new'),
      '--migrations',
      'steps',
      ...atOnce
    ]
    if (!hasSteps(release))
      await expect(instar.sign(peer, ...next)).rejects.toThrow(/Version 2 converted the data.*--had <file-of-2>=2/s)
    await instar.sign(peer, ...next, ...(hasSteps(release) ? [] : ['--had', '1-old=2']))
    expect(await readText(home, 'volumes/media/data/ran')).toBe('1-old\n2-new\n')
    expect(await request(port, '/notes')).toMatchObject(notes)
  })

  if (!listBackupKinds(release).includes('image')) return
  test('a restored image has its volume, also after a new release', needs(...counterImageNeeds, 'cc'), async () => {
    const { instar, port } = await start('image')
    expect(await request(port, '/', { body: {} })).toBe(3)
    await instar.sign(peer, 'release', await writeCounterImage(instar, 3), ...atOnce)
    expect(await request(port, '/', { body: {} })).toBe(4)
  })
}
