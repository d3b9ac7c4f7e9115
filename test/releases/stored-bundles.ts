// Runs the bundles in a folder that scripts/write-vectors.mjs has written. `bundle-kinds.ts` says what each network contains. Each test
// approves the waiting version, and halts it in its trial. So it runs both simulation objects, the transform and the reverse transform.

import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { needs } from '../fixtures/needs.js'
import { installDaysLater, unpackKind } from './stored-vectors.js'
import { peer, request, startWithHttp } from './vector-peer.js'

/** The requirements of a test that runs the image of `counter-image.ts` from the vectors. */
export const counterImageNeeds = ['faketime', 'x64', 'bubblewrap', 'crun', 'pasta'] as const

type Network = Awaited<ReturnType<typeof startNetwork>>

/** The test of each kind of bundle. */
export const bundleChecks: Readonly<Record<string, (network: Network) => Promise<void>>> = {
  patch: network => checkLetters(network, 'text'),
  'derived-in-place': network => checkLetters(network, 'message'),
  'derived-rebuilt': network => checkLetters(network, 'message'),
  'derived-stored': network => checkLetters(network, 'body'),
  'whole-transform': network => checkLetters(network, 'body'),
  'entry-transform': network => checkLetters(network, 'body'),

  extension: network => checkLetters(network, 'text', async () => expect(await network.call(2, 'price')).toBe(95)),

  async schedule(network) {
    await network.instar.until(peer, 'has the reason of the function', ({ versions }) =>
      versions.some(each => each.reason?.includes('the function has seen Letters'))
    )
    await checkLetters(network, 'text')
  },

  async 'corrected-simulation'({ call, approve, halt }) {
    await call(1, 'receive', 'friend', toLetter(2, 'text'))
    expect(await call(1, 'received', 'friend')).toEqual(listLetters(1, 'text'))
    await approve()
    expect(await call(1, 'received', 'friend')).toEqual(listLetters(2, 'text'))
    await halt()
    expect(await call(1, 'received', 'friend')).toEqual(listLetters(1, 'text'))
  },

  async twin({ call, approve, halt }) {
    await call(2, 'receive', 'friend', 2)
    await approve()
    await call(1, 'receive', 'friend', 3)
    await call(2, 'receive', 'friend', 4)
    for (const version of [1, 2]) expect(await call(version, 'received', 'friend')).toEqual([1, 2, 3, 4])
    await halt()
    expect(await call(1, 'received', 'friend')).toEqual([1, 2, 3, 4])
  },

  async page({ port, approve }) {
    await approve()
    const page = await fetch(`http://127.0.0.1:${port}/`, { headers: { accept: 'text/html' } })
    const [, script = ''] = /src="([^"]*app[^"]*)"/.exec(await page.text()) ?? []
    expect(await (await fetch(new URL(script, page.url))).text()).toContain('document.title')
    const response = await fetch(new URL('/total', page.url), { redirect: 'manual' })
    expect(response.headers.get('location')).toBe('/')
  },

  async 'program-folder'({ instar, port, approve, halt }) {
    const readSteps = () => readFile(join(instar.home, peer, 'volumes/media/data/ran'), 'utf8').catch(() => '')
    await approve()
    expect([await request(port, '/notes'), await readSteps()]).toMatchObject([[{ text: 'milk' }], '1-first\n'])
    await halt()
    expect([await request(port, '/notes'), await readSteps()]).toMatchObject([[{ text: 'milk' }], ''])
  },

  async 'program-module'({ port, approve, halt }) {
    const list = (version: number) => request(port, '/notes', { version })
    const old = ['milk', 'tea'].map(text => ({ text, done: false }))
    expect(await list(2)).toMatchObject([{ text: 'milk', status: 'open' }])
    await approve()
    await request(port, '/notes', { version: 2, body: { text: 'tea' } })
    expect([await list(1), await list(2)]).toMatchObject([old, [{ status: 'open' }, { status: 'open' }]])
    await halt()
    expect(await list(1)).toMatchObject(old)
  },

  async topics({ port, approve, halt }) {
    const first = await request(port, '/seal', { body: { text: 'old' } })
    await approve()
    expect(await request(port, '/open', { body: first })).toEqual({ body: 'old' })
    const second = await request(port, '/seal', { body: { body: 'new' } })
    await halt()
    expect(await request(port, '/open', { body: second })).toEqual({ text: 'new' })
  },

  image: checkCounter,
  compose: checkCounter
}

/** Declares a test for each of these kinds of bundles. */
export function testBundles(folder: string, kinds: readonly string[]): void {
  for (const kind of kinds) {
    const check = bundleChecks[kind]!
    const options = check === checkCounter ? needs(...counterImageNeeds) : needs('faketime')
    test(`this build runs the bundles of the kind "${kind}"`, options, async () =>
      check(await startNetwork(folder, kind))
    )
  }
}

async function startNetwork(folder: string, kind: string) {
  const { home, writtenAt } = await unpackKind(folder, 'bundles', kind)
  const instar = await installDaysLater(home, writtenAt)
  const port = await startWithHttp(instar)
  const { newest, running } = await instar.until(peer, 'waits', ({ versions }) =>
    versions.some(each => each.phase === 'waiting')
  )
  return {
    instar,
    port,
    call: (version: number, method: string, ...body: unknown[]) => request(port, `/${method}`, { version, body }),
    approve: async (): Promise<void> => {
      await instar.run(peer, 'peer', 'approve', `${newest}`)
      await instar.reaches(peer, newest, 'trial')
    },
    halt: async (): Promise<void> => {
      await instar.sign(peer, 'halt', `${newest}`, '--wait', '0s')
      await instar.reaches(peer, newest, 'rolledBack')
      await instar.until(peer, 'has rolled back', status => status.running.version === running.version)
    }
  }
}

/** @param field the name of a letter's text in version 2 */
async function checkLetters(
  { call, approve, halt }: Network,
  field: string,
  inTrial?: () => Promise<void>
): Promise<void> {
  async function expectAtBothVersions(count: number): Promise<void> {
    expect(await call(1, 'received', 'friend')).toEqual(listLetters(count, 'text'))
    expect(await call(2, 'received', 'friend')).toEqual(listLetters(count, field))
  }
  await call(2, 'receive', 'friend', toLetter(2, field))
  await expectAtBothVersions(2)
  await approve()
  await call(1, 'receive', 'friend', toLetter(3, 'text'))
  await call(2, 'receive', 'friend', toLetter(4, field))
  await expectAtBothVersions(4)
  await inTrial?.()
  await halt()
  expect(await call(1, 'received', 'friend')).toEqual(listLetters(4, 'text'))
}

/** The rollback of an image restores its snapshot, so the write of the trial is gone. */
async function checkCounter({ port, approve, halt }: Network): Promise<void> {
  expect(await request(port, '/', { body: {} })).toBe(2)
  await approve()
  expect(await request(port, '/', { body: {} })).toBe(3)
  await halt()
  expect(await request(port, '/')).toBe(2)
}

function toLetter(number: number, field: string): object {
  return { number, [field]: `letter ${number}` }
}

function listLetters(count: number, field: string): object[] {
  return Array.from({ length: count }, (_, i) => toLetter(i + 1, field))
}
