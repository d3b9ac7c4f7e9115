// Fails if the place and the name of a test file do not say which job runs its tests. A test that never runs looks as if it passed.
//
//   node scripts/check-test-files.mjs [folder]

import { spawnSync } from 'node:child_process'
import { globSync, readFileSync } from 'node:fs'
import { basename, dirname, join, relative, resolve } from 'node:path'
import { fileURLToPath } from 'node:url'

const home = dirname(dirname(fileURLToPath(import.meta.url)))
const root = resolve(process.argv[2] ?? home)

const find = patterns =>
  globSync(patterns, {
    cwd: root,
    exclude: path => /(^|\/)(node_modules|dist|\.cache|\.git|\.turbo)(\/|$)/.test(String(path))
  }).sort()

const present = find('**/*.{test,spec}.{ts,mts,cts,tsx,js,mjs,cjs}')
const collected = new Set(listCollected())
const problems = []
for (const file of present) {
  if (!/^[^.]+(\.slow|\.long|\.weekly)?\.test\.ts$/.test(basename(file)))
    problems.push(`${file}: name it x.test.ts, x.slow.test.ts, x.long.test.ts or x.weekly.test.ts`)
  else if (!collected.has(file))
    problems.push(`${file}: no job runs it; move it to packages/<name>/test/ or test/<topic>/`)
}

const switches =
  /\.(runIf|skipIf)\(|\b(it|test|describe)\.(skip|only|todo)\b|(?<!deadlines\.)\bskip\(|\bskip: |INSTAR_BUDGET/
for (const file of find(['packages/*/test/**/*.ts', 'test/*/**/*.ts'])) {
  if (file === 'test/fixtures/needs.ts') continue
  const line = readFileSync(join(root, file), 'utf8')
    .split('\n')
    .findIndex(each => switches.test(each))
  if (line >= 0)
    problems.push(`${file}:${line + 1}: do not switch tests off; use needs(…), or move them to a long file`)
}

for (const problem of problems) console.error(problem)
if (problems.length > 0) process.exitCode = 1
else console.log(`${present.length} test files, all collected`)

function listCollected() {
  const vitest = join(home, 'node_modules', 'vitest', 'vitest.mjs')
  const args = [vitest, 'list', '--filesOnly', '--json', '--root', root, '--config', join(home, 'vitest.config.ts')]
  const { status, stdout, stderr } = spawnSync(process.execPath, args, { cwd: root, encoding: 'utf8' })
  if (status !== 0) throw new Error(`vitest list failed:\n${stderr}${stdout}`)
  return JSON.parse(stdout).map(({ file }) => relative(root, file))
}
