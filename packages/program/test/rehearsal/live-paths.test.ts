import { execFileSync } from 'node:child_process'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { beforeAll, expect, it } from 'vitest'
import { mayNeedLiveSocket } from '../../src/rehearsal/live-paths.js'

let folder: string
beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'instar-live-'))
  execFileSync('sh', ['-c', 'mkdir -p small/a huge/a/b/c/d run/a; mkfifo run/a/pipe'], { cwd: folder })
  return () => rm(folder, { recursive: true })
})

it.for([
  ['run', 'Connection refused', true],
  ['run/a/pipe', 'ENXIO', true],
  ['run', 'exit code 1', true],
  ['huge', 'Connection refused', true],
  ['huge', 'a timeout', true],
  ['huge', 'exit code 1', false],
  ['small', 'Connection refused', false],
  ['small', 'a timeout', false]
] as const)('R23: with the mount %s and %s, a live socket may be needed: %s', async ([path, message, need]) => {
  expect(await mayNeedLiveSocket([join(folder, path)], { message, isTimeout: message === 'a timeout' }, 3)).toBe(need)
})
