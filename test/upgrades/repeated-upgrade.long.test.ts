import { createClient } from '@instar/client/fetch'
import { command, defineContract, query, revision } from '@instar/simulator-runtime'
import { expect, test } from 'vitest'
import { z } from 'zod'
import { AuthorWorkspace, fetchJson, quickReleaseOptions } from '../fixtures/releases.js'

const shop = (price: string, mended = '') => `
import { command, defineClass, defineContract, query, revision } from '@instar/simulator-runtime'
import { z } from 'zod'
export const Price = ${price}
const contract = defineContract('Shop', { put: command(z.tuple([Price]), z.void()), get: query(z.tuple([]), Price) })
export default defineClass(contract, class {
  constructor(ctx) { this.state = ctx.state }
  put(price) { return this.state.put('price', price) }
  async get() { return (await this.state.get('price')) ?? 0 }
  ${mended}
})`

const toCents = (to: string) => `
import { change, defineUpgrade } from '@instar/simulator-runtime'
import from, * as Old from './dollars.js'
import to, * as New from './${to}.js'
const cents = change(Old.Price, New.Price, { up: price => price * 100, down: price => price / 100 })
export default defineUpgrade({ from, to, changes: [cents], stored: { price: Old.Price } })`

/** Converts only the stored value, so the contract stays as it is. */
const storeWithTax = `
import { change, defineClass, defineUpgrade } from '@instar/simulator-runtime'
import { z } from 'zod'
import from from './mended.js'
const [Old, New] = [z.number(), z.object({ net: z.number() })]
const to = defineClass(from.contract, class {
  constructor(ctx) { this.state = ctx.state }
  put(net) { return this.state.put('price', { net }) }
  async get() { return (await this.state.get('price'))?.net ?? 0 }
})
const changes = [change(Old, New, { up: net => ({ net }), down: ({ net }) => net })]
export default defineUpgrade({ from, to, changes, stored: { price: [Old, New] } })`

const Cents = revision(2, z.number())
const inCents = defineContract('Shop', { put: command(z.tuple([Cents]), z.void()), get: query(z.tuple([]), Cents) })

test('a repaired upgrade converts the data once at each peer, and keeps the callers of the halted version', async () => {
  const author = await AuthorWorkspace.with({
    'dollars.js': shop('z.number()'),
    'look-alike.js': shop('z.number()'),
    'cents.js': shop('revision(2, z.number())'),
    'mended.js': shop('revision(2, z.number())', 'mended() {}'),
    'to-look-alike.js': toCents('look-alike'),
    'upgrade.js': toCents('cents'),
    'repair.js': toCents('mended'),
    'net.js': storeWithTax,
    'net-copy.js': `${storeWithTax}\nexport const copy = true`
  })
  author.checksReleases = true
  const release = (module: string) => `release ${module} --schedule eager ${quickReleaseOptions}`
  const peers = await author.start('--class dollars.js', 2, '--http-public')
  for (const peer of peers) await fetchJson(peer, '/put', [5])
  expect(await author.fail(2, release('to-look-alike.js'))).toContain('give its new type a revision')

  await author.succeed('halt --local --yes --data peer-2')
  await author.succeed(`${release('upgrade.js')} --no-wait`)
  await peers[0].until('commits version 2', ({ floor }) => floor === 2)
  const url = new URL(peers[0].httpUrl)
  const tab = createClient(inCents, { url })
  expect(await tab.get()).toBe(500)

  await author.succeed('halt 2 --reason bug --yes')
  expect(await author.succeed(`${release('repair.js')} --no-wait`)).toContain('have already run this upgrade')
  await author.succeed('resume --local --data peer-2')
  for (const peer of peers) {
    await peer.until('commits version 3', ({ floor }) => floor === 3)
    const prices = await Promise.all([1, 2, 3].map(version => fetchJson(peer, '/get', [], version)))
    expect(prices).toEqual([5, 500, 500])
  }
  expect(await tab.get()).toBe(500)

  await author.succeed(release('net.js'))
  expect([await tab.get(), await createClient(inCents, { url }).get()]).toEqual([500, 500])
  expect(await author.fail(2, release('net-copy.js'))).toContain('would convert the data a second time')
  await author.succeed(`${release('net-copy.js')} --reads 4`)
  expect(await tab.get()).toBe(500)
})
