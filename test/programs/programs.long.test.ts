import { readdir } from 'node:fs/promises'
import { notesApiV1, notesApiV2 } from '@instar/examples'
import { runInstar } from '@instar/cli/testing'
import { expect, test } from 'vitest'
import { exampleModule } from '../fixtures/modules.js'
import { network } from '../fixtures/network.js'
import { adoptNotes, findChildPids } from './programs.js'

test('a program is adopted, upgraded and rolled back while both versions are called, and loses no note', async () => {
  const original = await adoptNotes('latest')
  const peer = network.addPeer('one')
  await peer.start({ words: ['--allow-programs'] })
  const client = await network.client()
  const old = client.object(notesApiV1, peer.id, { version: 1, deadlineMs: 60_000 })
  const next = client.object(notesApiV2, peer.id, { version: 2, deadlineMs: 60_000 })
  const notes = [{ id: 1, text: 'adopted', done: true }]
  expect(await old.list({})).toEqual(notes)
  const [program] = await findChildPids(peer, 'notes.mjs')

  await network.upgrade(peer, { modules: [exampleModule('notes/v2')], schedule: 'manual', stable: '1h' })
  await peer.until('serves version 2', status => status.served?.[1] === 2)
  // Starting to serve version 2 replaces the host process, but not the program.
  expect(await findChildPids(peer, 'notes.mjs')).toContain(program)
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

  expect(await runInstar(['halt', '--local', '2', '--yes', '--data', peer.dataDirectory])).toMatchObject({ code: 0 })
  await peer.until('runs version 1', status => status.running.version === 1)
  expect(await old.list({})).toEqual(notes)
  expect(await readdir(original)).toEqual(['latest', 'notes.db'])
})
