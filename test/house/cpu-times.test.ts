import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { createFolderWithFiles, repository, runScript } from './run-script.js'

test('the report names the files that have become slower, whatever the speed of the machine', async () => {
  // This machine is half as fast as the one that has kept the times.
  const measured = [
    { file: 'same.ts', cpuMs: 20_000 },
    { file: 'slower.ts', cpuMs: 40_000 },
    { file: 'tiny.ts', cpuMs: 2000 },
    { calibrationMs: 200 }
  ]
  const seconds = { 'same.ts': 10, 'slower.ts': 10, 'tiny.ts': 0.1, 'unrun.ts': 5 }
  const folder = createFolderWithFiles({
    ...Object.fromEntries(Object.keys(seconds).map(file => [file, ''])),
    '.cache/times/run.jsonl': measured.map(each => JSON.stringify(each)).join('\n'),
    '.ci/times/run.json': JSON.stringify({ calibrationMs: 100, seconds: { ...seconds, 'deleted.ts': 1 } })
  })
  const run = async (action: string) =>
    (await runScript([join(repository, 'scripts/cpu-times.mjs'), action, 'run'], folder)).output
  expect((await run('report')).match(/^ {2}.*/gm)).toEqual(['  slower  10 s → 20 s  slower.ts'])
  await run('keep')
  expect(JSON.parse(readFileSync(join(folder, '.ci/times/run.json'), 'utf8'))).toEqual({
    calibrationMs: 100,
    seconds: { ...seconds, 'slower.ts': 20, 'tiny.ts': 1 }
  })
})

test.for([0.5, 3])('the report names only the outlier if all files take %s times their kept time', async ratio => {
  // The calibration loop has noticed nothing.
  const files = Array.from({ length: 12 }, (_, i) => `${i}.ts`)
  const measured = files.map((file, i) => ({ file, cpuMs: ratio * (i === 0 ? 40_000 : 20_000) }))
  const seconds = Object.fromEntries(files.map(file => [file, 20]))
  const folder = createFolderWithFiles({
    '.cache/times/run.jsonl': [...measured, { calibrationMs: 100 }].map(each => JSON.stringify(each)).join('\n'),
    '.ci/times/run.json': JSON.stringify({ calibrationMs: 100, seconds })
  })
  const { output } = await runScript([join(repository, 'scripts/cpu-times.mjs'), 'report', 'run'], folder)
  expect(output).toContain(`The median file took ${ratio.toFixed(2)} times its kept time.`)
  expect(output.match(/^ {2}.*/gm)).toEqual([`  slower  20 s → ${ratio * 40} s  0.ts`])
})
