import { join } from 'node:path'
import { expect, test } from 'vitest'
import { createFolderWithFiles, repository, runScript } from './run-script.js'

const script = join(repository, 'scripts/shards.mjs')

test('the check of the shards finds a file without a shard, and paths that are unused or listed twice', async () => {
  const folder = createFolderWithFiles({
    '.ci/shards.json': JSON.stringify({
      one: { paths: ['test/a/', 'test/gone/'] },
      two: { paths: ['test/a/b.', 'test/a/'] }
    }),
    ...Object.fromEntries(['a/a', 'a/b', 'new/c'].map(name => [`test/${name}.long.test.ts`, '']))
  })
  const { code, output } = await runScript([script, 'check', folder], folder)
  expect([code, output.match(/^.*(?=;)/gm)]).toEqual([
    1,
    [
      'test/new/c.long.test.ts: no shard runs it',
      'test/gone/: the shard one gets no file by this path',
      'test/a/: the shard two gets no file by this path'
    ]
  ])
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
