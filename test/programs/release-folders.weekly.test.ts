import { readFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { expect, test } from 'vitest'
import { exampleModule } from '../fixtures/modules.js'
import { AuthorWorkspace, fetchJson, quickReleaseOptions } from '../fixtures/releases.js'
import { command, files, releaseServerSource } from './release-folders.js'

const timeout = 240_000

test('a release has the timeouts of the version before, unless it names its own', { timeout }, async () => {
  // Saving takes longer than the default stop timeout of 10 s.
  const slow = `${releaseServerSource('slow')}
    process.on('SIGTERM', () => setTimeout(() => process.exit(writeFileSync(data + '/text', 'saved')), process.env.INSTAR_REHEARSAL ? 0 : 11_000))`
  const author = await AuthorWorkspace.with({
    ...files,
    'slow/main.mjs': slow,
    'deaf/main.mjs': 'setInterval(() => {}, 1000)'
  })
  const [peer] = await author.start(`--program one --adopt data --stop-timeout 1m ${command}`, 1)
  await author.succeed(`release slow ${quickReleaseOptions}`)
  const failure = await author.fail(1, `release deaf ${quickReleaseOptions} --start-timeout 1s -- {node} main.mjs`)
  expect(failure).toMatch(/not ready within 1000 ms.*--endpoint none/s)
  await peer.stop()
  expect(await readFile(author.path('data/text'), 'utf8')).toBe('saved')
})

test(
  'a later release adds a contract and translators, and a revert runs its reverse migration',
  { timeout },
  async () => {
    const author = await AuthorWorkspace.with({})
    const folder = join(dirname(exampleModule('notes/v1')), 'v1')
    const [peer] = await author.start(
      `--program ${folder} --ready /healthz -- {node} notes.mjs {data}/notes.db {port}`,
      1
    )
    await author.succeed(`release ${exampleModule('notes/v2')} ${quickReleaseOptions} --schedule manual --no-wait`)
    await peer.until('serves version 2', ({ served }) => served?.[1] === 2)
    expect(await fetchJson(peer, '/notes', { text: 'milk' }, 2)).toEqual({ id: 1, text: 'milk', status: 'open' })

    await peer.control.approve(2)
    await peer.until('has committed', ({ floor }) => floor === 2)
    expect(await fetchJson(peer, '/notes', { text: 'tea' })).toEqual({ id: 2, text: 'tea', done: false })

    await author.succeed(`revert ${quickReleaseOptions}`)
    const notes = ['milk', 'tea'].map((text, i) => ({ id: i + 1, text, done: false }))
    expect(await fetchJson(peer, '/notes')).toEqual(notes)

    await author.succeed(`release ${exampleModule('notes/v1')} ${quickReleaseOptions}`)
    expect(await peer.status()).toMatchObject({ class: 'Notes' })
    expect(await fetchJson(peer, '/notes', undefined, 1)).toEqual(notes)
  }
)

test(
  'a folder can change the command, and its layout counts as changed without `--back exact`',
  { timeout },
  async () => {
    const author = await AuthorWorkspace.with(files)
    const [peer] = await author.start(`--program one --adopt data ${command}`, 1)
    expect(await author.fail(2, `release two ${command} {WORD}`)).toContain('add --config WORD')
    await author.succeed(`release two ${quickReleaseOptions} --no-wait --config WORD ${command} {WORD}`)
    await peer.until('waits for the value', ({ versions }) => versions.some(each => each.reason?.includes('WORD')))
    await author.succeed('service config --set WORD --file word')
    await peer.until('has committed', ({ floor }) => floor === 2)

    expect(await author.fail(1, `revert ${quickReleaseOptions}`)).toContain('Version 2 stays')
    expect(await fetchJson(peer, '/')).toBe('two adopted hello')
    await author.succeed(`release one --reads 2 ${quickReleaseOptions}`)
    expect(await fetchJson(peer, '/')).toBe('one adopted')
  }
)
