import { execFileSync } from 'node:child_process'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { beforeAll, expect, it } from 'vitest'
import { estimateMissingSocketLikelihood } from '../../src/rehearsal/live-paths.js'

let folder: string
beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'instar-live-'))
  execFileSync('sh', ['-c', 'mkdir -p small/a huge/a/b/c/d run/a; mkfifo run/a/pipe'], { cwd: folder })
  return () => rm(folder, { recursive: true })
})

it.for([
  ['run', 'Connection refused', 'likely'],
  ['run/a/pipe', 'ENXIO', 'likely'],
  ['run', 'exit code 1', 'possible'],
  ['huge', 'Connection refused', 'possible'],
  ['huge', 'a timeout', 'possible'],
  ['huge', 'exit code 1', 'none'],
  ['small', 'Connection refused', 'none'],
  ['small', 'a timeout', 'none']
] as const)('R23: with the mount %s and %s, the need for a live socket is %s', async ([path, message, need]) => {
  expect(
    await estimateMissingSocketLikelihood([join(folder, path)], { message, isTimeout: message === 'a timeout' }, 3)
  ).toBe(need)
})
