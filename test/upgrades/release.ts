import type { LocalPeer } from '@instar/cli/testing'
import { expect } from 'vitest'
import { AuthorWorkspace, fetchJson } from '../fixtures/releases.js'

/** The source of a class that keeps a running total. It has one contract and two layouts: the total is stored under the key `a` or `b`. */
const totalSource = `
import { command, defineClass, defineContract, defineUpgrade, query } from '@instar/simulator-runtime'
import * as z from 'zod'
const contract = defineContract('Total', { add: command(z.tuple([z.int()]), z.int()), read: query(z.tuple([]), z.string()) })
export const total = (key, name, onRead) => defineClass(contract, class {
  constructor(ctx) { this.state = ctx.state }
  async add(amount) {
    const sum = ((await this.state.get(key)) ?? 0) + amount
    await this.state.put(key, sum)
    return sum
  }
  async read() {
    onRead?.()
    return name + ' ' + ((await this.state.get(key)) ?? 0)
  }
})
export const move = more => defineUpgrade({
  from: contract,
  to: total('b', 'moved'),
  transform: async ({ oldState, newState }) => newState.put('b', (await oldState.get('a')) ?? 0),
  verify: async ({ oldState, newState }) => {
    if (((await oldState.get('a')) ?? 0) !== (await newState.get('b'))) throw new Error('the total differs')
  },
  ...more
})`
const module = (code: string): string => `import { move, total } from './total.ts'\nexport default ${code}`
/** The author's files: one module for each release of the class `Total`. */
export const files = {
  'total.ts': totalSource,
  'first.ts': module(`total('a', 'first')`),
  'fixed.ts': module(`total('a', 'fixed')`),
  'crashes.ts': module(`total('a', 'crashes', () => setTimeout(() => process.exit(1), 20))`),
  'move.ts': module('move()'),
  'moved-patch.ts': module(`total('b', 'patched')`),
  'move-throws.ts': module(`move({ transform() { throw new Error('no luck') } })`),
  'move-back.ts': module(
    `move({ to: total('a', 'first'), verify: undefined, transform: async ({ oldState, newState }) => newState.put('a', (await oldState.get('b')) ?? 0) })`
  ),
  'reversible.ts': module(
    `move({ reverse: { loses: 'Nothing.', transform: async ({ oldState, newState }) => oldState.put('a', await newState.get('b')) } })`
  )
}

/** Starts peers whose total is 150. `read` returns the release and the total of each peer. */
export async function startTotals(count: number) {
  const author = await AuthorWorkspace.with(files)
  const peers = await author.start('--class first.ts', count)
  for (const peer of peers) {
    await peer.until('serves', ({ served }) => served !== undefined)
    expect(await fetchJson(peer, '/add', [150])).toBe(150)
  }
  return { author, peers, read: () => Promise.all(peers.map(peer => fetchJson(peer, '/read'))) }
}

/** Waits until a version has this phase at a peer. */
export const untilVersionPhase = (peer: LocalPeer, version: number, phase: string) =>
  peer.until(phase, ({ versions }) => versions.some(each => each.version === version && each.phase === phase))
