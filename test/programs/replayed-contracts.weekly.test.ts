import { cp, readFile, writeFile } from 'node:fs/promises'
import { connect } from 'node:net'
import { dirname } from 'node:path'
import { callGrpcUnary, startGrpcSession } from '@instar/simulator-runtime/peer'
import { expect, test } from 'vitest'
import { exampleModule } from '../fixtures/modules.js'
import { needs } from '../fixtures/needs.js'
import { AuthorWorkspace, fetchJson, quickReleaseOptions } from '../fixtures/releases.js'

/** Gives an author a copy of an example in the folder `app`. `edit` writes a changed copy of one of its files. */
async function copyExample(name: string) {
  const author = await AuthorWorkspace.with({})
  await cp(dirname(exampleModule(`${name}/v1`)), author.path('app'), { recursive: true })
  const edit = async (file: string, from: string, to: string, copy = file): Promise<void> => {
    const text = await readFile(author.path(`app/${file}`), 'utf8')
    expect(text).toContain(from)
    await writeFile(author.path(`app/${copy}`), text.replace(from, to))
  }
  return { author, edit }
}

test('old reads pass through the past translator, whose mistakes are caught', needs('bubblewrap'), async () => {
  const { author, edit } = await copyExample('notes')
  await edit('v2.ts', "done: status === 'done'", 'done: status as never', 'retyped.ts')
  const blurts = 'map(each => { console.error(each.text); throw new Error(each.text) })'
  await edit('v2.ts', 'map(toOld)', blurts, 'throws.ts')
  const [peer] = await author.start('--class app/v1.ts', 1, '--allow-programs')
  await fetchJson(peer, '/notes', { text: 'a private note' })
  await fetchJson(peer, '/notes')

  const retyped = await author.fail(1, `release app/retyped.ts ${quickReleaseOptions}`)
  expect(retyped).toContain('list has changed the type of the field [].done from boolean to string')
  expect(await author.fail(1, `release app/throws.ts ${quickReleaseOptions}`)).toMatch(/list answers with status 5\d\d/)
  expect((await author.succeed('why')) + (await author.succeed('log'))).not.toContain('a private note')
  await author.succeed(`release app/v2.ts ${quickReleaseOptions}`)
  expect((await peer.status()).replay).toEqual({ version: 4, reads: 1, sampled: 1, findings: [], differences: [] })

  // From now on, the read needs the translator at both releases.
  await cp(author.path('app/v2'), author.path('patch'), { recursive: true })
  await writeFile(author.path('patch/changed'), '')
  await author.succeed(`release patch ${quickReleaseOptions}`)
  expect((await peer.status()).replay).toEqual({ version: 5, reads: 1, sampled: 1, findings: [], differences: [] })
})

test('a declared route that refuses all input holds the trial, although others work', needs('bubblewrap'), async () => {
  const { author } = await copyExample('notes')
  const [peer] = await author.start('--class app/v1.ts', 1, '--allow-programs')
  const addNote = () => fetchJson(peer, '/notes', { text: 'a note' })
  await addNote()
  const source = await readFile(author.path('app/v1/notes.mjs'), 'utf8')
  await cp(author.path('app/v1'), author.path('patch'), { recursive: true })
  await writeFile(author.path('patch/notes.mjs'), source.replace('body?.text', 'body?.title'))

  const released = author.fail(1, 'release patch --yes --probation 0s --stable 5m')
  await peer.until('tries version 2', ({ running }) => running.version === 2)
  for (let i = 0; i < 20; i++) await Promise.all([addNote(), fetchJson(peer, '/notes')])
  expect(await released).toContain('accepted most calls before, and now refuses 20 as invalid')
  await author.succeed('resume 2 --yes')
  await peer.until('goes on', ({ versions }) => versions.every(each => each.doubt === undefined))
})

test('gRPC queries are replayed, directly and through a translator', needs('bubblewrap', "Python's gRPC"), async () => {
  const { author, edit } = await copyExample('quotes')
  for (const proto of ['program/v1.proto', 'program/v2.proto'])
    await edit(proto, '(Price);', '(Price) { option idempotency_level = NO_SIDE_EFFECTS; }')
  await edit('program/v1.proto', 'double amount = 1;', 'double amount = 1; string unit = 2;')
  await edit('v2.ts', 'amount: Number((await next.Quotes_Get(article)).amount) / 100', "unit: 'dollars'", 'loses.ts')
  await cp(author.path('app/program'), author.path('app/broken'), { recursive: true })
  await edit('broken/server.py', '!= "tea"', '')
  await edit('broken/server.py', 'NOT_FOUND', 'INTERNAL')
  const [peer] = await author.start('--class app/v1.ts', 1, '--allow-programs')
  const session = startGrpcSession(connect(Number(new URL(peer.httpUrl).port), '127.0.0.1'))
  const asking = callGrpcUnary(
    session,
    { ':path': '/shop.Prices/Get' },
    Buffer.from('\n\x03tea'),
    AbortSignal.timeout(60_000)
  )
  expect(await asking.finally(() => session.destroy())).toMatchObject({ status: 'OK' })

  expect(await author.fail(1, `release app/broken ${quickReleaseOptions}`)).toContain(
    'Prices_Get answers with status 500'
  )
  expect(await author.fail(1, `release app/loses.ts ${quickReleaseOptions}`)).toContain(
    'Prices_Get has lost the field f1'
  )
  await author.succeed(`release app/v2.ts ${quickReleaseOptions}`)
  expect((await peer.status()).replay).toEqual({ version: 4, reads: 1, sampled: 1, findings: [], differences: [] })
})
