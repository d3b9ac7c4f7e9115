import { readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { needs } from '../fixtures/needs.js'
import { Author, http, quickly } from '../fixtures/releases.js'
import { mountSmallDisk } from '../fixtures/small-disk.js'

const timeout = 240_000
const patience = { timeout: 60_000 }

/** Answers with its release and the file `text` of each folder. A path other than `/` is first added to these files. */
const server = (release: string): string => `
import { appendFileSync, globSync, readFileSync } from 'node:fs'
import { createServer } from 'node:http'
const [port, ...folders] = process.argv.slice(2)
const files = folders.map(folder => folder + '/text')
if (folders.some(folder => globSync(folder + '/.instar-snapshots/*').length > 0)) throw new Error('sees its snapshots')
if (process.env.INSTAR_REHEARSAL)
  for (const file of files) {
    readFileSync(file)
    try { appendFileSync(file, 'rehearsed') } catch (error) { if (!file.includes('/media/')) throw error }
  }
createServer(({ url }, response) => {
  for (const file of files) appendFileSync(file, url.slice(1))
  response.end(JSON.stringify(['${release}', ...files.map(file => readFileSync(file, 'utf8'))].join(' ')))
}).listen(Number(port), '127.0.0.1')`
const releases = Object.fromEntries(['one', 'two', 'three'].map(name => [`${name}/main.mjs`, server(name)]))

test('a folder is rolled back and restored with the data, and a kept folder is not', { timeout }, async () => {
  const author = await Author.with({ ...releases, 'uploads/text': '', 'data/text': '', 'disk/text': '' })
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
  expect(await http(peer, '/a')).toBe('one a a a')
  expect(await author.succeed(`peer start --install --dry-run --data ${peer.dataDirectory}`)).toContain(
    `ReadWritePaths=${[peer.dataDirectory, ...['data', 'disk', 'uploads'].map(name => author.path(name))].join(' ')}\n`
  )

  const coverage = 'covers the data folder and the folder uploads, but NOT the kept folder media or any other data'
  const assertCoverage = async (line: string) =>
    expect((await author.succeed(line)).replace(/\s+/g, ' ')).toContain(coverage)
  await assertCoverage('peer backup backup.tar.gz')
  await assertCoverage('release two --yes --stable 1h --no-wait')
  await peer.until('tries version 2', ({ running }) => running.version === 2)
  expect(await http(peer, '/b')).toBe('two ab ab ab')
  await assertCoverage('halt 2 --local --yes')
  await peer.until('has rolled back', ({ running }) => running.version === 1)
  expect(await http(peer, '/c')).toBe('one ac ac abc')
  const setAside = async () =>
    (await peer.status()).setAside?.map(({ path }) => readFileSync(join(path, 'text'), 'utf8'))
  await expect.poll(setAside, patience).toEqual(['ab', 'ab'])

  await peer.stop()
  await assertCoverage('peer restore backup.tar.gz --yes')
  await peer.start({ words: ['--http', '0'] })
  await peer.until('serves', ({ served }) => served !== undefined)
  expect(await http(peer, '/')).toMatch(/ a a abc$/)
  expect(readdirSync(author.path('uploads'))).toEqual(['text'])
})

test(
  'a peer whose disk is smaller than the data upgrades and rolls back',
  { ...needs('root', 'bubblewrap'), timeout },
  async () => {
    const author = await Author.with(releases)
    const disk = await mountSmallDisk(author.path('peer-1'), 24)
    onTestFinished(() => disk.unmount())
    // The snapshots of a mount point lie inside it.
    const dataDisk = await mountSmallDisk(author.path('data'), 512)
    onTestFinished(() => dataDisk.unmount())
    writeFileSync(author.path('data/large'), Buffer.alloc(32 * 1024 * 1024, 1))
    const [peer] = await author.start('--program one --adopt data -- {node} main.mjs {port} {data}', 1)
    onTestFinished(() => peer.stop())
    await peer.until('serves', ({ served }) => served !== undefined)
    expect(await http(peer, '/a')).toBe('one a')
    await author.succeed(`release two ${quickly} --back none --irreversible`)

    await author.succeed('release three --yes --stable 1h --no-wait')
    await peer.until('tries version 3', ({ running }) => running.version === 3)
    expect(await http(peer, '/b')).toBe('three ab')
    rmSync(author.path('data/large'))
    await peer.control.rollBack(3)
    await peer.until('has rolled back', ({ running }) => running.version === 2)
    expect(await http(peer, '/')).toBe('two a')
    expect(readdirSync(author.path('data'))).toEqual(['.instar-peer', '.instar-snapshots', 'large', 'text'])
  }
)
