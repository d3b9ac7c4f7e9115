import { readdirSync, readFileSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { AuthorWorkspace, fetchJson } from '../fixtures/releases.js'
import { releases } from './volumes.js'

const patience = { timeout: 60_000 }

test('a folder is rolled back and restored with the data, and a kept folder is not', async () => {
  const author = await AuthorWorkspace.with({ ...releases, 'uploads/text': '', 'data/text': '', 'disk/text': '' })
  // The program reaches the kept folder through a link in its adopted data.
  symlinkSync(author.path('disk'), author.path('data/media'))
  const volumes = '--volume uploads:folder --volume media:kept --adopt data --adopt media=disk'
  const [peer] = await author.start(
    `--program one ${volumes} -- {node} main.mjs {port} {data} {uploads} {data}/media`,
    1
  )
  await peer.until('serves', ({ served }) => served !== undefined)
  const bind = (folder: string) => peer.control.changeConfig({ set: { 'folder.uploads': author.path(folder) } })
  await expect(bind('peer-1/store')).rejects.toThrow('overlaps with')
  expect(await bind('uploads')).not.toHaveProperty('unread')
  await expect.poll(() => peer.control.config(), patience).not.toHaveProperty('pending')
  expect(await fetchJson(peer, '/a')).toBe('one a a a')
  expect(await author.succeed(`peer start --install --dry-run --data ${peer.dataDirectory}`)).toContain(
    `ReadWritePaths=${[peer.dataDirectory, ...['data', 'disk', 'uploads'].map(name => author.path(name))].join(' ')}\n`
  )

  const coverage = 'covers the data folder and the folder uploads, but NOT the kept folder media or any other data'
  const assertCoverage = async (line: string) =>
    expect((await author.succeed(line)).replace(/\s+/g, ' ')).toContain(coverage)
  await assertCoverage('peer backup backup.tar.gz')
  await assertCoverage('release two --yes --stable 1h --no-wait')
  await peer.until('tries version 2', ({ running }) => running.version === 2)
  expect(await fetchJson(peer, '/b')).toBe('two ab ab ab')
  await assertCoverage('halt 2 --local --yes')
  await peer.until('has rolled back', ({ running }) => running.version === 1)
  expect(await fetchJson(peer, '/c')).toBe('one ac ac abc')
  const setAside = async () =>
    (await peer.status()).setAside?.map(({ path }) => readFileSync(join(path, 'text'), 'utf8'))
  await expect.poll(setAside, patience).toEqual(['ab', 'ab'])

  await peer.stop()
  await assertCoverage('peer restore backup.tar.gz --yes')
  await peer.start({ words: ['--http', '0'] })
  await peer.until('serves', ({ served }) => served !== undefined)
  expect(await fetchJson(peer, '/')).toMatch(/ a a abc$/)
  expect(readdirSync(author.path('uploads'))).toEqual(['text'])
})
