import { mkdir, mkdtemp, readdir, readFile, symlink } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { notesApiV1, notesApiV2 } from '@instar/examples'
import { createLocalNetwork, runInstar, type LocalNetwork, type LocalPeer } from '@instar/local-network'
import { afterEach, expect, test } from 'vitest'
import { exampleModule } from '../fixtures/modules.js'
import { hostsOf, killNow } from '../fixtures/processes.js'
import { runsEverything } from '../fixtures/selection.js'

let network: LocalNetwork
afterEach(() => network.stop())

/** Creates a network that adopts a database with one note, and returns the folder of that database. */
async function adoptNotes(link?: string): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), 'instar-'))
  const adopt = join(directory, 'existing')
  await mkdir(adopt)
  const db = new DatabaseSync(join(adopt, 'notes.db'))
  db.exec(`CREATE TABLE notes (id INTEGER PRIMARY KEY, text TEXT NOT NULL, done INTEGER NOT NULL DEFAULT 0);
    INSERT INTO notes VALUES (1, 'adopted', 1)`)
  db.close()
  if (link !== undefined) await symlink('notes.db', join(adopt, link))
  network = await createLocalNetwork({ classes: [exampleModule('notes/v1')], directory, adopt, copy: true })
  return adopt
}

/** Finds the child processes of a peer whose command line contains a text. */
async function processesOf(peer: LocalPeer, text: string): Promise<number[]> {
  const children = await hostsOf(peer.pid!)
  const lines = await Promise.all(children.map(pid => readFile(`/proc/${pid}/cmdline`, 'utf8').catch(() => '')))
  return children.filter((_, i) => lines[i]!.includes(text))
}

test('a program is adopted, upgraded and rolled back while both versions are called, and loses no note', async () => {
  const original = await adoptNotes('latest')
  const peer = network.addPeer('one')
  await peer.start({ words: ['--allow-programs'] })
  const client = await network.client()
  const old = client.object(notesApiV1, peer.id, { version: 1, deadlineMs: 60_000 })
  const next = client.object(notesApiV2, peer.id, { version: 2, deadlineMs: 60_000 })
  const notes = [{ id: 1, text: 'adopted', done: true }]
  expect(await old.list({})).toEqual(notes)
  const [program] = await processesOf(peer, 'notes.mjs')

  await network.upgrade(peer, { modules: [exampleModule('notes/v2')], schedule: 'manual', stable: '1h' })
  await peer.until('serves version 2', status => status.served?.[1] === 2)
  // Starting to serve version 2 replaces the host process, but not the program.
  expect(await processesOf(peer, 'notes.mjs')).toContain(program)
  await expect(next.move({ id: 1, body: 'doing' })).rejects.toMatchObject({ code: 'Disallowed' })
  await expect(next.move({ id: 0, body: 'done' })).rejects.toThrow('HTTP status 404')

  const done = new AbortController()
  const calling = [old, next].map(async (api, caller) => {
    while (!done.signal.aborted) {
      const text = `note ${notes.length} of caller ${caller}`
      notes.push({ id: (await api.add({ body: { text } })).id, text, done: false })
    }
  })
  await peer.control.approve(2)
  await peer.until('runs version 2', status => status.running.version === 2)
  done.abort()
  await Promise.all(calling)
  notes.sort((a, b) => a.id - b.id)
  expect(await next.move({ id: 2, body: 'doing' })).toMatchObject({ status: 'doing' })
  notes.push(await old.add({ body: { text: 'written during the trial' } }))
  expect(await old.list({})).toEqual(notes)

  expect(await runInstar(['upgrade', 'back', '2', '--yes', '--data', peer.dataDirectory])).toMatchObject({ code: 0 })
  await peer.until('runs version 1', status => status.running.version === 1)
  expect(await old.list({})).toEqual(notes)
  expect(await readdir(original)).toEqual(['latest', 'notes.db'])
})

test.runIf(runsEverything)(
  'a joining peer with confined hosts adopts data, restarts its program, and rolls back to a copy if the new one keeps dying',
  async () => {
    const original = await adoptNotes()
    const [first] = await network.startPeers(['one'], { words: ['--allow-programs'] })
    const peer = network.addPeer('two')
    await peer.start({ words: ['--allow-programs', '--adopt', original] })
    await peer.until('serves version 1', status => status.served?.[0] === 1)
    await peer.kill()
    await peer.start({ words: ['--confine-hosts'] })
    const list = async () => (await runInstar(['call', 'list', '--at-version', '1', '--data', peer.dataDirectory])).out
    const isServing = () => expect.poll(list, { timeout: 60_000 }).toContain('adopted')
    await isServing()
    const programs = await processesOf(peer, 'notes.mjs')
    expect(programs).toHaveLength(1)
    killNow(programs)
    await isServing()

    await network.upgrade(first!, {
      modules: [exampleModule('notes/v2')],
      schedule: 'manual',
      stable: '1h',
      back: 'copy'
    })
    await peer.until('serves version 2', status => status.served?.[1] === 2)
    await peer.control.approve(2)
    await peer.until('runs version 2', status => status.running.version === 2)
    const afterKill = async () => {
      await isServing()
      const running = await processesOf(peer, 'notes.mjs')
      const { versions, problems } = await peer.status()
      if (versions.at(-1)?.phase === 'trial') killNow(running)
      return problems.join()
    }
    await expect.poll(afterKill, { timeout: 60_000 }).toMatch(/rolledBack.*program of version 2 ended/)
    await isServing()
  }
)
