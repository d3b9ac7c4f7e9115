import { appendFile, mkdir, readdir, readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { useAndClose } from '@instar/formats'
import { createTemporaryFolder } from '@instar/disk'
import { openDataDirectory } from '@instar/network/store'
import { afterEach, beforeEach, expect, it } from 'vitest'
import { Journal } from '../../src/storage/journal.js'
import { resetPeer } from '../../src/peer/reset-peer.js'

const now = (): number => Date.parse('2026-02-01T10:20:30.000Z')
let root: string

beforeEach(async () => {
  root = createTemporaryFolder('instar-reset-')
})
afterEach(async () => {
  await rm(root, { recursive: true, force: true })
})

/** Creates the data directory of a peer that has run before and knows some others. */
async function make(others: number): Promise<string> {
  const dataDirectory = join(root, 'peer')
  const directory = await openDataDirectory(dataDirectory, { now })
  await directory.store.writeKnownPeers(
    Array.from({ length: others }, (_, i) => ({ peer: `peer${i}`, addresses: [], lastSeenMs: 0 }))
  )
  const journal = await Journal.open(directory.paths.journal)
  await journal.append([{ type: 'began', body: {} }])
  await journal.close()
  await mkdir(directory.paths.state)
  await writeFile(join(directory.paths.state, 'orders'), 'all of them')
  await directory.close()
  return dataDirectory
}

it('moves state and journal to another folder, keeps the identity, and lets the peer wait for others', async () => {
  const dataDirectory = await make(1)
  const key = await readFile(join(dataDirectory, 'identity.key'))
  const reset = await resetPeer({ dataDirectory, now })
  expect(reset).toMatchObject({
    aside: join(dataDirectory, 'aside', '2026-02-01T10-20-30.000Z'),
    moved: ['state', 'journal'],
    joinsAsNewcomer: true
  })
  expect(await readFile(join(reset.aside, 'state', 'orders'), 'utf8')).toBe('all of them')
  expect(await readFile(join(dataDirectory, 'identity.key'))).toEqual(key)
  expect(await readdir(dataDirectory)).not.toContain('state')
  const journal = await Journal.open(join(dataDirectory, 'journal'))
  expect(journal.records).toEqual([{ type: 'reset', body: { atMs: now() } }])
  await journal.close()
  // The first reset leaves only a new journal, so the second reset has only that journal to move.
  expect((await resetPeer({ dataDirectory, now: () => now() + 1000 })).moved).toEqual(['journal'])
})

it("keeps the operator's stops but not the approvals, even if the end of the journal is damaged", async () => {
  const dataDirectory = await make(1)
  const path = join(dataDirectory, 'journal')
  const hold = { type: 'operator', body: { word: 'hold', version: 4, chainId: 'd' } }
  await useAndClose(await Journal.open(path), journal =>
    journal.append([
      { type: 'running', body: { version: 3, chainId: 'c' } },
      hold,
      { type: 'policy', body: { set: { hold: 'unload', approve: true } } }
    ])
  )
  await appendFile(path, 'damage'.repeat(10))
  await resetPeer({ dataDirectory, now })
  expect(await useAndClose(await Journal.open(path), async ({ records }) => records)).toEqual([
    { type: 'reset', body: { atMs: now(), ran: 3 } },
    hold,
    { type: 'policy', body: { set: { hold: 'unload' } } }
  ])
})

it('closes public access, because the logins were part of the state, and names an adopted folder', async () => {
  const dataDirectory = await make(1)
  const [config, adopted] = [join(dataDirectory, 'config.json'), join(root, 'adopted')]
  const [http, tcp] = [{ address: '0.0.0.0:3000' }, { address: '0.0.0.0:6379', public: true }]
  await writeFile(config, JSON.stringify({ name: 'oslo', public: true, http: { ...http, public: true }, tcp }))
  await writeFile(join(dataDirectory, 'state.binding'), JSON.stringify({ folder: adopted }))
  const values = { 'endpoint.a': 'public:1', 'endpoint.b': '0.0.0.0:2', 'endpoint.c': '3' }
  await writeFile(join(dataDirectory, 'service-config.json'), JSON.stringify(values))
  const closed = ['--public', '--http-public', '--tcp-public', 'endpoint.a', 'endpoint.b']
  await expect(resetPeer({ dataDirectory, now })).rejects.toThrow('the driver for programs is missing')
  const drivers = [{ kind: 'program', load: () => Promise.reject(new Error('a reset only moves folders')) }] as const
  expect(await resetPeer({ dataDirectory, drivers, now })).toMatchObject({ adopted, closed })
  expect(JSON.parse(await readFile(config, 'utf8'))).toEqual({ name: 'oslo', http })
  expect(JSON.parse(await readFile(join(dataDirectory, 'service-config.json'), 'utf8'))).toEqual({ 'endpoint.c': '3' })
})

it('a peer that knows no other peer starts again with version 1', async () => {
  const dataDirectory = await make(0)
  expect((await resetPeer({ dataDirectory, now })).joinsAsNewcomer).toBe(false)
  expect(await readdir(dataDirectory)).not.toContain('journal')
})

it('refuses the reset of a running peer, and of a folder without a peer', async () => {
  const dataDirectory = await make(1)
  const running = await openDataDirectory(dataDirectory, { now })
  await expect(resetPeer({ dataDirectory, now })).rejects.toMatchObject({ code: 'DataDirectoryInUse' })
  await running.close()
  await expect(resetPeer({ dataDirectory: join(root, 'nothing'), now })).rejects.toMatchObject({ code: 'BadInput' })
  expect(await readdir(root)).toEqual(['peer'])
})
