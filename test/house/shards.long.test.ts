import { globSync, readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { expect, test } from 'vitest'
import { createFolderWithFiles, repository, runScript } from './run-script.js'

const script = join(repository, 'scripts/shards.mjs')

test('the check of the shards finds a file without a shard, a shard that is too long, and paths that are unused or listed twice', async () => {
  const folder = createFolderWithFiles({
    '.ci/shards.json': JSON.stringify({
      one: { paths: ['test/a/', 'test/gone/'] },
      two: { paths: ['test/a/b.', 'test/a/'] }
    }),
    '.ci/times/long.json': JSON.stringify({
      seconds: { 'test/a/a.long.test.ts': 1801, 'test/a/b.long.test.ts': 1800 }
    }),
    ...Object.fromEntries(['a/a', 'a/b', 'new/c'].map(name => [`test/${name}.long.test.ts`, '']))
  })
  const { code, output } = await runScript([script, 'check', folder], folder)
  expect([code, output.match(/^.*(?=;)/gm)]).toEqual([
    1,
    [
      'test/new/c.long.test.ts: no shard runs it',
      'test/gone/: the shard one gets no file by this path',
      'test/a/: the shard two gets no file by this path',
      'one: the shard takes 1801 processor seconds'
    ]
  ])
})

const list = async (...args: string[]) => (await runScript([script, ...args], repository)).output.trim().split('\n')

test('seven consecutive seeds run each weekly file once, and each other file seven times', async () => {
  const week = await Promise.all(Array.from({ length: 7 }, (_, day) => list('turn', `${20_830 + day}`)))
  const expected = (await list('files')).flatMap(file => Array(file.includes('.weekly.') ? 1 : 7).fill(file))
  expect(week.flat().sort()).toEqual(expected)
})

test('a shard or a path selects all of its files', async () => {
  const wanted = (await list('files')).filter(file => /test\/(systemd\/|faults\/walks)/.test(file))
  expect((await list('files', 'systemd', 'faults/walks')).sort()).toEqual(wanted)
})

test('a word that selects nothing is an error, also beside a shard', async () => {
  const { code, output } = await runScript([script, 'files', 'kills', 'kils'], repository)
  expect([code, output]).toEqual([2, expect.stringContaining('"kils" is neither a shard')])
})

test('CONTRIBUTING.md names shards for each package, and each shard for some package', () => {
  const read = (path: string) => readFileSync(join(repository, path), 'utf8')
  const rows = [
    ...read('CONTRIBUTING.md')
      .split('| package | shards |')[1]!
      .matchAll(/^\| (`.*`) \| (`.*`) \|$/gm)
  ]
  const listColumn = (column: number) => new Set(rows.flatMap(row => row[column]!.match(/[\w-]+/g)!))
  expect(listColumn(1)).toEqual(new Set(globSync('*/package.json', { cwd: join(repository, 'packages') }).map(dirname)))
  expect(listColumn(2)).toEqual(new Set(Object.keys(JSON.parse(read('.ci/shards.json')))))
})

test('the report divides the time among the files that ran together', async () => {
  const [kills, storm] = ['test/faults/kills.long.test.ts', 'test/storm/storm.slow.test.ts']
  const line = (event: string, file: string, atMs: number) =>
    `${JSON.stringify({ event, file: join(repository, file), atMs })}\n`
  const folder = createFolderWithFiles({
    times: line('start', kills, 0) + line('start', storm, 0) + line('end', kills, 20_000) + line('end', storm, 50_000)
  })
  const { output } = await runScript([script, 'times', 'times'], folder)
  expect(output.replace(/ +/g, ' ').match(/\d+ s.*/g)).toEqual([
    `50 s 40 s ${storm}`,
    `20 s 10 s ${kills}`,
    '50 s 40 s shard storm',
    '20 s 10 s shard kills',
    '50 s 40 s all searches',
    '70 s 50 s total'
  ])
})
