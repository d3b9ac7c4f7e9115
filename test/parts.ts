import { globSync } from 'node:fs'
import { join } from 'node:path'
import { runsEverything } from './fixtures/selection.ts'

/** The test files that only `npm run test:slow` runs, not `npm test`. Most of them start many processes or search for rare faults. */
const slow = [
  'test/**/*.test.ts',
  'packages/bundler/src/inspect-module.test.ts',
  'packages/cli/test/{authoring,running-peer}.test.ts',
  'packages/examples/test/{checked,sequence}.test.ts',
  'packages/node/src/host/{host,watch}.test.ts',
  'packages/simulator-runtime/test/{check,check-modules,corpus/*}.test.ts'
]

/** Files that run in `npm test` even if they match `slow`. They show that real peers can upgrade a class and a program on this machine. */
const quick = ['test/{demo,docs,http,programs}.test.ts']

/** Files that `npm run test:slow` runs only in `.ci/long`, because the main job has no time for them. `npm run test:all` always runs them. */
const long = [
  'test/{careless-rotation,copied-directory,many-known-peers,needs-a-person,round-trip,scheduling-functions}.test.ts'
]

/** Returns the test files that vitest skips with `--mode quick` or `--mode slow`. No file runs in both modes. */
export function skippedIn(mode: string): string[] {
  const cwd = join(import.meta.dirname, '..')
  const slowFiles = globSync(slow, { cwd, exclude: quick })
  if (mode === 'quick') return slowFiles
  if (mode !== 'slow') return []
  const files = globSync('{test,packages/*/{src,test}}/**/*.test.ts', { cwd })
  return [...files.filter(file => !slowFiles.includes(file)), ...(runsEverything ? [] : globSync(long, { cwd }))]
}
