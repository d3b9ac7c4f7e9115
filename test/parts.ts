import { globSync } from 'node:fs'
import { join } from 'node:path'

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

/** Returns the test files that vitest skips with `--mode quick` or `--mode slow`. Each file runs in exactly one of these two modes. */
export function skippedIn(mode: string): string[] {
  const cwd = join(import.meta.dirname, '..')
  const slowFiles = globSync(slow, { cwd, exclude: quick })
  if (mode === 'quick') return slowFiles
  if (mode !== 'slow') return []
  return globSync('{test,packages/*/{src,test}}/**/*.test.ts', { cwd }).filter(file => !slowFiles.includes(file))
}
