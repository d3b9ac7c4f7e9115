import { expect, test } from 'vitest'
import { AuthorWorkspace, fetchJson, quickReleaseOptions } from '../fixtures/releases.js'

/** A note whose query is renamed by a twin. Each answer names the code that gave it. */
const note = `
import { command, defineClass, defineContract, defineUpgrade, query } from '@instar/simulator-runtime'
import * as z from 'zod'
const write = command(z.tuple([z.string()]), z.void())
const text = query(z.tuple([]), z.string())
export const v1 = defineContract('Note', { write, read: text })
export const v2 = defineContract('Note', { write, show: text, ask: query(z.tuple([z.string()]), z.string()) })
const named = name => class {
  constructor(ctx) { this.ctx = ctx }
  write(text) { return this.ctx.state.put('text', text) }
  async $write({ args }) { await this.write(...args); return [] }
  async read() { return name + ' ' + (await this.ctx.state.get('text')) }
  show() { return this.read() }
  ask(peer) { return this.ctx.peer(peer, v1).read() }
}
export const note = (contract, options) => defineClass(contract, named('object'), options)
export const reader = contract => defineClass(defineContract('Reader', {}), class {}, { calls: [contract] })
export const twin = name => defineUpgrade({
  from: v1,
  to: note(v2, { calls: [v1] }),
  twin: { map: ({ key, value }, { newState }) => newState.put(key, value), future: named('future'), past: named(name) }
})`
const module = (code: string): string =>
  `import { note, reader, twin, v1, v2 } from './note.ts'\nexport default ${code}`
const files = {
  'note.ts': note,
  'first.ts': module('note(v1)'),
  'twin.ts': module(`twin('faulty')`),
  'mended.ts': module(`twin('mended')`),
  'listing.ts': module(`note(v2, { calls: [v1], simulations: [twin('listed')] })`),
  'patch.ts': module('note(v2, { calls: [] })'),
  'reads-1.ts': module('reader(v1)'),
  'reads-2.ts': module('reader(v2)')
}

test('version 1 may call only the contracts of its own classes', async () => {
  const author = await AuthorWorkspace.with(files)
  await author.succeed('network create --dry-run --class reads-1.ts --class first.ts')
  expect(await author.fail(2, 'network create --dry-run --class reads-2.ts --class first.ts')).toContain(
    'calls a contract of Note that no version'
  )
})

test('patches replace a twin that a class still calls, and the twin retires with its last caller', async () => {
  const author = await AuthorWorkspace.with(files)
  const [peer] = await author.start('--class first.ts', 1)
  await peer.until('serves', ({ served }) => served !== undefined)
  await fetchJson(peer, '/write', ['hello'])
  const read = () => Promise.all([fetchJson(peer, '/read', undefined, 1), fetchJson(peer, '/ask', [peer.id], 2)])

  await author.succeed(`release twin.ts --retire-after 0s ${quickReleaseOptions}`)
  expect(await read()).toEqual(['faulty hello', 'faulty hello'])
  expect(await author.succeed(`release mended.ts ${quickReleaseOptions} --verbose`)).toContain(
    'replaces the past simulation object'
  )
  expect(await read()).toEqual(['mended hello', 'mended hello'])
  await author.succeed(`release listing.ts ${quickReleaseOptions}`)
  expect(await read()).toEqual(['listed hello', 'listed hello'])
  await author.succeed(`revert ${quickReleaseOptions}`)
  expect(await read()).toEqual(['mended hello', 'mended hello'])

  expect(await author.succeed(`release patch.ts ${quickReleaseOptions}`)).toContain(
    'Callers of Note at version 1 do not get this patch'
  )
  await peer.until('has retired version 1', ({ served }) => served?.[0] === 2)
  expect(await author.fail(2, `release reads-1.ts ${quickReleaseOptions}`)).toContain(
    'from version 1, which is retired'
  )
})
