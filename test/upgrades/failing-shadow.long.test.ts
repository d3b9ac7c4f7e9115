import { expect, test } from 'vitest'
import { AuthorWorkspace, fetchJson, quickReleaseOptions } from '../fixtures/releases.js'

/** A set of keys. The shadows of its twin throw for the keys that begin with `bad`, and take 1.2 s for the key `slow`. */
const keys = `
import { command, defineClass, defineContract, defineUpgrade, flow, query } from '@instar/simulator-runtime'
import * as z from 'zod'
const [key, list] = [z.tuple([z.string()]), query(z.tuple([]), z.array(z.string()))]
const methods = { add: command(key, z.void()), addInFlow: flow(key, z.void()), addLater: command(key, z.void()), list }
const [v1, v2] = [defineContract('Keys', methods), defineContract('Keys', { ...methods, all: list })]
const create = (contract, bad) => class {
  constructor(ctx) { this.ctx = ctx }
  add(key) { return this.ctx.state.put(key, true) }
  addInFlow(key) { return this.ctx.self(contract).add(key) }
  addLater(key) {
    this.ctx.after(this.ctx.id, contract).add(key + ' queued')
    this.ctx.setTimer('command', contract, { afterMs: 0 }).add(key + ' timer')
    this.ctx.setTimer('flow', contract, { afterMs: 0 }).addInFlow(key + ' flow')
  }
  list() { return this.ctx.state.keys().all() }
  all() { return this.list() }
  async $add({ args: [key] }) {
    if (key.startsWith(bad)) throw new Error('planted')
    if (key === 'slow') await new Promise(resolve => setTimeout(resolve, 1200))
    await this.add(key)
    return []
  }
  $addLater({ args }) { this.addLater(...args); return [] }
}
export const first = defineClass(v1, create(v1))
export const twin = bad => defineUpgrade({
  from: v1,
  to: defineClass(v2, create(v2)),
  twin: { map: ({ key, value }, { newState }) => newState.put(key, value), future: create(v2, bad), past: create(v1, bad) }
})`
const module = (code: string): string => `import { first, twin } from './keys.ts'\nexport default ${code}`

test('a failing shadow blocks only its commands, until the twin is mended or retired', async () => {
  const author = await AuthorWorkspace.with({
    'keys.ts': keys,
    'first.ts': module('first'),
    'twin.ts': module(`twin('a')`),
    'mended.ts': module(`twin('b')`)
  })
  const [peer] = await author.start('--class first.ts', 1)
  const list = (version: number) => fetchJson(peer, '/list', undefined, version)
  const findProblem = async () => (await peer.status()).problemRecords.find(each => each.code === 'simulationFails')
  await author.succeed(`release twin.ts ${quickReleaseOptions}`)

  await fetchJson(peer, '/add', ['slow'], 2)
  expect(await fetchJson(peer, '/add', ['a'], 2)).toMatchObject({ code: 'Upgrading', executed: 'no' })
  expect((await peer.control.why()).faults).toMatchObject([{ kind: 'SimulationFailed', count: 1 }])
  await fetchJson(peer, '/addLater', ['a'], 1)
  expect([await list(1), await list(2)]).toEqual([['slow'], ['slow']])
  expect((await findProblem())?.text).toMatch(/failed in \$add: planted.*instar release.*instar peer retire 1/)
  await author.fail(1, 'status --check')

  await author.succeed(`release mended.ts ${quickReleaseOptions}`)
  await expect.poll(() => list(1), { timeout: 90_000 }).toEqual(['a flow', 'a queued', 'a timer', 'slow'])
  expect(await findProblem()).toBeUndefined()

  expect(await fetchJson(peer, '/add', ['b'], 3)).toMatchObject({ code: 'Upgrading' })
  expect(await author.fail(2, 'peer retire 3')).toContain('name an older version')
  await author.succeed('peer retire 1', 'y')
  await expect.poll(() => fetchJson(peer, '/add', ['b'], 3), { timeout: 30_000 }).toBeUndefined()
  expect(await list(1)).toMatchObject({ code: 'Retired' })
  expect(await findProblem()).toBeUndefined()
})
