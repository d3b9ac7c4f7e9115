// Measures how many small mistakes the quick tests notice. Stryker plants them in a copy of the sources, below .cache/mutation.
//
//   npm run test:mutation -- <target or source file> … [--force] [--concurrency=<number>]
//
// A second run repeats only the mutants whose code or test has changed. Add --force after a change to a table or a module of the tests.

import { execFileSync, spawnSync } from 'node:child_process'
import { hash } from 'node:crypto'
import { copyFileSync, existsSync, globSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join, relative } from 'node:path'

const root = join(import.meta.dirname, '../..')
const cache = '.cache/mutation'
process.chdir(root)

const targets = {
  planner: globSync('packages/planner/src/**/*.ts'),
  supervisor: globSync('packages/program/src/supervisor/*.ts'),
  // These files build the arguments of sandboxes and the specifications of containers.
  builders: globSync([
    'packages/sandbox/src/**/{*-arguments,sandbox-view,container-spec,faked-root,id-maps,limits}.ts',
    'packages/program/src/launch/{command-line,operator-settings,program-view}.ts',
    'packages/program/src/files/mounted-volumes.ts',
    'packages/images/src/compose-container.ts'
  ])
}

const options = process.argv.slice(2).filter(word => word.startsWith('-'))
const names = process.argv.slice(2).filter(word => !word.startsWith('-'))
const files = names.flatMap(name => targets[name] ?? relative(root, name))
if (files.length === 0 || !files.every(file => /^packages\/[\w-]+\/src\/.+\.ts$/.test(file) && existsSync(file))) {
  console.error(`Name a target (${Object.keys(targets).join(', ')}), or source files of packages.`)
  process.exit(2)
}

// Each selection has its own results, because Stryker counts all stored results in the score.
const results = join(cache, names.join() in targets ? names.join() : hash('sha256', files.join()).slice(0, 8))
const config = {
  mutate: files,
  testRunner: 'vitest',
  vitest: { configFile: 'scripts/mutation/vitest.config.mjs', related: false },
  coverageAnalysis: 'perTest',
  ignorePatterns: ['/.cache', '/coverage', '/reference', '.turbo', 'dist'],
  tempDirName: join(cache, 'copies'),
  cleanTempDir: 'always',
  // Vitest checks no types, so Stryker need not rewrite each file.
  disableTypeChecks: false,
  // The worker of the tests grows with each mutant.
  maxTestRunnerReuse: 500,
  incremental: true,
  incrementalFile: `${results}.json`,
  reporters: ['clear-text', 'html', 'progress'],
  clearTextReporter: { logTests: false, reportTests: false },
  htmlReporter: { fileName: `${results}.html` },
  thresholds: { high: 90, low: 80, break: 80 }
}

const stryker = installStryker()
writeFileSync(`${results}.config.json`, JSON.stringify(config))
const env = { ...process.env, MUTATION_TESTS: JSON.stringify([...new Set(files.map(toTestPattern))]) }
const args = [stryker, 'run', `${results}.config.json`, ...options]
process.exitCode = spawnSync(process.execPath, args, { env, stdio: 'inherit' }).status ?? 1

/** Selects the quick tests of a file's package. A builder gets only its own test file, because other tests there start processes. */
function toTestPattern(file) {
  if (targets.builders.includes(file)) return file.replace(/\/src\/(.*)\.ts$/, '/test/$1.test.ts')
  if (targets.supervisor.includes(file)) return 'packages/program/test/supervisor/*.test.ts'
  return file.replace(/\/src\/.*/, '/test/**/!(*.slow|*.long|*.weekly).test.ts')
}

/** Installs Stryker if its lockfile has changed, and returns its program. Its 200 packages would slow down every `npm ci`. */
function installStryker() {
  const folder = join(cache, 'stryker')
  const stamp = join(folder, 'node_modules', `.${hash('sha256', readFileSync('scripts/mutation/package-lock.json'))}`)
  if (!existsSync(stamp)) {
    mkdirSync(folder, { recursive: true })
    for (const name of ['.npmrc', 'package.json', 'package-lock.json'])
      copyFileSync(join(import.meta.dirname, name), join(folder, name))
    execFileSync('npm', ['ci', '--prefix', folder], { stdio: 'inherit' })
    writeFileSync(stamp, '')
  }
  return join(folder, 'node_modules/@stryker-mutator/core/bin/stryker.js')
}
