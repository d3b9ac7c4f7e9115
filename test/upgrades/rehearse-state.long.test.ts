// Before an upgrade, a peer tries the transform on a copy of its real state (R13). If this rehearsal fails, the peer does not upgrade. If
// it succeeds, the peer announces how long calls will have to wait.

import { expect, it } from 'vitest'
import { modules } from '../fixtures/faulty/modules.js'
import { AuthorWorkspace, fetchJson, quickReleaseOptions } from '../fixtures/releases.js'
import { contains, insert, listScratchFolder, publish, startPeers, untilPhase } from './rehearse-state.js'

it('prevents a transform that fails on the state of this peer, and reports why', async () => {
  const [peer] = await startPeers('peer')
  for (const element of [1, 13]) await insert(peer!, element)
  await publish(peer!, modules.transformThrows)
  const { running, versions, host } = await untilPhase(peer!, 'failed')
  expect(running.version).toBe(1)
  expect(host.restarts).toBe(0)
  expect(versions.find(each => each.version === 2)?.reason).toMatch(
    /^its rehearsal on a copy of the state failed: .*planted: the transform stumbles over 13/
  )
  expect(await contains(peer!, 13)).toBe(true)
  expect(await listScratchFolder(peer!)).toEqual([])
})

it('holds a patch whose readEntry refuses a stored entry, until that entry is gone', async () => {
  const [peer] = await startPeers('peer')
  for (const element of [1, 13]) await insert(peer!, element)
  await publish(peer!, modules.patchRefusesEntry)
  const { running, versions } = await peer!.until('has replayed', status => status.replay !== undefined)
  const evidence = 'the new version refuses the entry "items/13": planted: 13 is unreadable'
  expect(running.version).toBe(1)
  expect(versions.find(each => each.version === 2)?.reason).toContain(evidence)
  expect(await listScratchFolder(peer!)).toEqual([])
  await expect(peer!.control.rehearse(2)).rejects.toThrow(evidence)

  await peer!.control.call({ method: 'delete', args: [13], version: 1, timeoutMs: 20_000 })
  expect((await peer!.control.rehearse(2)).replay).toEqual({
    isOfEntries: true,
    reads: 2,
    findings: [],
    differences: []
  })
  await untilPhase(peer!, 'committed')
})

const notes = `
import { defineClass, defineContract, defineUpgrade, query } from '@instar/simulator-runtime'
import * as z from 'zod'
const contract = defineContract('Notes', { count: query(z.tuple([z.string()]), z.int()) })
const initialize = async state => { for (let n = 0; n < 10; n++) await state.put((n < 3 ? 'drafts:' : 'notes:') + n, n) }
export const notes = check => defineClass(contract, class {
  constructor(ctx) { this.state = ctx.state }
  async count(password) { check?.(password); return (await this.state.keys().all()).length }
}, { initialize })
const entries = async ({ key, value }, { newState }) => { if (key.startsWith('notes')) await newState.put(key, value) }
export const purge = more => defineUpgrade({ from: contract, to: notes(), transform: { entries, startsEmpty: true }, ...more })`

it('stops a patch that fails a recent query, and a transform with an undeclared loss', async () => {
  const module = (code: string): string => `import { notes, purge } from './notes.ts'\nexport default ${code}`
  const author = await AuthorWorkspace.with({
    'notes.ts': notes,
    'first.ts': module('notes()'),
    'throws.ts': module('notes(password => { throw new Error(password) })'),
    'forgets.ts': module('purge()'),
    'drops.ts': module(`purge({ drops: ['drafts'] })`)
  })
  const [peer] = await author.start('--class first.ts', 1)
  await peer.until('serves', ({ served }) => served !== undefined)
  expect(await fetchJson(peer, '/count', ['hunter2'])).toBe(10)

  expect(await author.fail(1, `release throws.ts ${quickReleaseOptions}`)).toContain('count answers with status 500')
  expect(JSON.stringify(await peer.status())).not.toContain('hunter2')
  expect(await author.fail(1, `release forgets.ts --back copy ${quickReleaseOptions}`)).toContain(
    'entries: 3 entries before, 0 after'
  )
  expect(await fetchJson(peer, '/count', ['hunter2'], 1)).toBe(10)

  await author.succeed(`release drops.ts --back copy ${quickReleaseOptions}`)
  expect((await peer.status()).replay).toMatchObject({ version: 4, differences: [] })
  expect(await fetchJson(peer, '/count', ['hunter2'], 1)).toBe(7)
  expect(await listScratchFolder(peer)).toEqual([])
})

const rooms = `
import { defineClass, defineContract, defineUpgrade, query } from '@instar/simulator-runtime'
import * as z from 'zod'
const contract = name => defineContract('Rooms', { [name]: query(z.tuple([]), z.boolean()) })
const initialize = async state => { for (let n = 0; n < 10; n++) await state.put('rooms:' + n, { isArchived: n < 3 }) }
class Old { isOpen() { return true } }
class New { isReady() { return true } }
export const first = defineClass(contract('isOpen'), Old, { initialize })
const map = async ({ key, value }, { newState }) => { if (!value.isArchived) await newState.put(key + '/general', value) }
export const twin = more =>
  defineUpgrade({ from: first, to: defineClass(contract('isReady'), New, { initialize: false }), twin: { map, future: New, past: Old }, ...more })`

it('stops a twin whose `map` skips some entries, unless the authors declare that', async () => {
  const module = (code: string): string => `import { first, twin } from './rooms.ts'\nexport default ${code}`
  const author = await AuthorWorkspace.with({
    'rooms.ts': rooms,
    'first.ts': module('first'),
    'skips.ts': module('twin()'),
    'drops.ts': module(`twin({ drops: ['rooms'] })`)
  })
  const [peer] = await author.start('--class first.ts', 1)
  expect(await author.fail(1, `release skips.ts ${quickReleaseOptions}`)).toContain(
    'entries: 10 entries before, 7 after'
  )
  expect((await peer.status()).running).toMatchObject({ version: 1 })
  await author.succeed(`release drops.ts ${quickReleaseOptions}`)
  expect((await peer.status()).running).toMatchObject({ version: 3 })
})

const tags = `
import { change, collection, command, defineClass, defineContract, defineUpgrade, query } from '@instar/simulator-runtime'
import * as z from 'zod'
const define = Id => {
  const contract = defineContract('Tags', { put: command(z.tuple([Id, z.string()]), z.void()), get: query(z.tuple([Id]), z.string().nullable()) })
  return defineClass(contract, class {
    constructor(ctx) { this.tags = ctx.collections.tags }
    put(id, tag) { return this.tags.put(String(id), tag) }
    async get(id) { return (await this.tags.get(String(id))) ?? null }
  }, { collections: { tags: collection(z.string(), z.string()) } })
}
const [Old, New] = [z.int(), z.string().regex(/^n_-?\\d{1,15}$/)]
export const first = define(Old)
const changes = [change(Old, New, { up: n => 'n_' + n, down: id => Number(id.slice(2)) })]
export const upgrade = more => defineUpgrade({ from: first, to: define(New), changes, ...more })`

it('stops a conversion that hides records from a recent query, unless it declares that', async () => {
  const module = (code: string): string => `import { first, upgrade } from './tags.ts'\nexport default ${code}`
  const author = await AuthorWorkspace.with({
    'tags.ts': tags,
    'first.ts': module('first'),
    'hides.ts': module('upgrade()'),
    'declares.ts': module(`upgrade({ loses: { get: 'the old tags' } })`)
  })
  const [peer] = await author.start('--class first.ts', 1)
  await peer.until('serves', ({ served }) => served !== undefined)
  await peer.control.call({ method: 'put', args: [1, 'hunter2'], version: 1, timeoutMs: 20_000 })
  expect(await fetchJson(peer, '/get', [1])).toBe('hunter2')

  expect(await author.fail(1, `release hides.ts --no-check ${quickReleaseOptions}`)).toContain(
    'get has another result after the conversion'
  )
  expect(JSON.stringify(await peer.status())).not.toContain('hunter2')
  expect(await fetchJson(peer, '/get', [1], 1)).toBe('hunter2')

  await author.succeed(`release declares.ts --no-check ${quickReleaseOptions}`)
})

const items = `
import { change, collection, command, defineClass, defineContract, defineUpgrade, query } from '@instar/simulator-runtime'
import * as z from 'zod'
const [text, texts] = [z.string(), z.array(z.string())]
const contract = defineContract('Items', { add: command(z.tuple([text]), z.void()), search: query(z.tuple([text]), texts) })
const define = (Item, indexes) => defineClass(contract, class {
  constructor(ctx) { this.items = ctx.collections.items }
  add(title) { return this.items.put(title, { title }) }
  async search(word) { return indexes ? this.items.index('byWord').keys({ prefix: [word] }).all() : [] }
}, { collections: { items: collection(text, Item, { indexes: indexes ?? {} }) } })
const [Old, New] = [z.object({ title: text, words: texts.default([]) }), z.object({ title: text, words: texts })]
export const [first, second] = [define(z.object({ title: text })), define(Old, { byWord: ['words[]'] })]
const changes = [change(Old, New, { up: ({ title }) => ({ words: title.split(' ') }), down: ({ words }) => ({ words }) })]
export const backfill = () => defineUpgrade({ from: second, to: define(New, { byWord: ['words[]'] }), changes })`

it('commits a backfill that changes the result of a recent query, without a declaration', async () => {
  const module = (code: string): string => `import * as items from './items.ts'\nexport default items.${code}`
  const author = await AuthorWorkspace.with({
    'items.ts': items,
    'first.ts': module('first'),
    'second.ts': module('second'),
    'backfill.ts': module('backfill()')
  })
  const [peer] = await author.start('--class first.ts', 1)
  await peer.until('serves', ({ served }) => served !== undefined)
  await peer.control.call({ method: 'add', args: ['two words'], version: 1, timeoutMs: 20_000 })
  await author.succeed(`release second.ts --no-check ${quickReleaseOptions}`)
  expect(await fetchJson(peer, '/search', ['two'])).toEqual([])

  await author.succeed(`release backfill.ts --no-check ${quickReleaseOptions}`)
  expect((await peer.status()).replay).toMatchObject({ version: 3, reads: 1, findings: [] })
  expect(await fetchJson(peer, '/search', ['two'])).toEqual(['two words'])
})
