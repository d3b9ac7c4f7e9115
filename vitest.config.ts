import { existsSync, globSync, readFileSync } from 'node:fs'
import { availableParallelism } from 'node:os'
import { dirname, join, matchesGlob, relative } from 'node:path'
import { defaultExclude, defineConfig, type Plugin } from 'vitest/config'
import { BaseSequencer, type TestSpecification } from 'vitest/node'

const unit = 'packages/*/test/**/*.test.ts'
const endToEnd = 'test/*/**/*.test.ts'

// A file's name says which job runs it. `--mode` names the job; without it, vitest runs the files of all jobs.
const jobs = {
  quick: '**/!(*.slow|*.long|*.weekly).test.ts',
  slow: '**/*.slow.test.ts',
  long: '**/*.{long,weekly}.test.ts'
}

// The mode `fast` runs the quick tests of these packages, which start neither peers nor hosts.
const fast = 'packages/{core,disk,formats,rpc,scheduler,signer}/test/**/*.test.ts'

/**
 * Returns the files that a mode leaves out. The mode `properties` repeats the searches of the main job with the large budget. The mode
 * `large` has these searches, the long files and the weekly files, and is what `.ci/long --full` runs. The mode `drawn` has the same
 * files with fewer cases, and is what `.ci/long` runs.
 */
function leftOutIn(mode: string): string[] {
  if (mode === 'fast') return leftOutIn('quick')
  if (mode in jobs) return Object.entries(jobs).flatMap(([job, files]) => (job === mode ? [] : files))
  if (mode === 'properties') return [jobs.long, ...leftOutIn('large')]
  if (mode !== 'large' && mode !== 'drawn') return []
  const cwd = import.meta.dirname
  const searches = (file: string) => /from '(fast-check|.*property-budget.js)'/.test(codeOf(join(cwd, file)))
  return globSync([unit, endToEnd], { cwd }).filter(file => !matchesGlob(file, jobs.long) && !searches(file))
}

/** Reads a test file, and the modules that it imports from its own folder. */
function codeOf(file: string): string {
  const own = readFileSync(file, 'utf8')
  const modules = [...own.matchAll(/from '\.\/(.+)\.js'$/gm)].map(([, name]) => join(dirname(file), `${name}.ts`))
  return [own, ...modules.filter(existsSync).map(path => readFileSync(path, 'utf8'))].join('')
}

/** Returns aliases that load all packages from their sources. The watch mode then sees an edit in any package, without a build. */
function sourceAliases() {
  return globSync(join(import.meta.dirname, 'packages/*/package.json')).flatMap(file => {
    const { name, exports = {} } = JSON.parse(readFileSync(file, 'utf8')) as {
      name: string
      exports?: Record<string, { default?: string }>
    }
    return Object.entries(exports).flatMap(([path, { default: built }]) =>
      built === undefined
        ? []
        : {
            find: new RegExp(`^${name}${path.slice(1)}$`),
            replacement: join(dirname(file), built.replace(/dist(.*)js$/, 'src$1ts'))
          }
    )
  })
}

/**
 * Gives a test the built module when it imports a source file of a package. Vitest would transform that file, and evaluate it beside
 * the built one. It also turns each use of an imported name into a call, which makes the simulations 1.5 to 2 times as costly.
 */
const builtModules: Plugin = {
  name: 'built-modules',
  enforce: 'pre',
  resolveId(id, importer) {
    if (importer === undefined || !id.startsWith('.')) return undefined
    const path = join(dirname(importer), id)
    const built = path.replace(/(packages\/[\w-]+)\/src(\/.*\.js)$/, '$1/dist$2')
    return built !== path && existsSync(built) ? built : undefined
  }
}

/**
 * Starts the longest files first, so that no core idles at the end of a job. A file without a kept time comes before them. The files of a
 * project stay together, because a worker restarts when the project changes.
 */
class LongestFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const read = (job: string) =>
      JSON.parse(readFileSync(join(import.meta.dirname, `.ci/times/${job}.json`), 'utf8')) as {
        seconds: Record<string, number>
      }
    // A property test runs in both jobs, and takes longer in the long one.
    const kept = { ...read('long').seconds, ...(this.ctx.config.mode in jobs && read('run').seconds) }
    const secondsOf = ({ moduleId }: TestSpecification) =>
      kept[relative(import.meta.dirname, moduleId)] ?? Number.MAX_SAFE_INTEGER
    return files.toSorted((a, b) => a.project.name.localeCompare(b.project.name) || secondsOf(b) - secondsOf(a))
  }
}

export default defineConfig(({ mode }) => {
  const isLarge = ['properties', 'long', 'large', 'drawn'].includes(mode)
  // A time limit only ends a test that hangs. Beside other workers on a slow machine, a slow test can take ten times as long as alone.
  // The large budget has many more cases (test/property-budget.ts).
  const timeouts = (quickMs: number) => {
    const ms = ['quick', 'fast'].includes(mode) ? quickMs : 600_000
    return { testTimeout: isLarge ? 10 * ms : ms, hookTimeout: ms }
  }
  const shared = {
    exclude: [...defaultExclude, ...leftOutIn(mode)],
    setupFiles: ['test/set-up-file.ts'],
    // The default of one second is too short for a busy machine.
    expect: { poll: { timeout: 20_000 } },
    env: {
      INSTAR_BUDGET: mode === 'drawn' ? mode : isLarge ? 'large' : 'normal',
      // Let Node cache compiled code, because the processes of all tests load the same modules.
      NODE_COMPILE_CACHE: join(import.meta.dirname, 'node_modules/.cache/compiled'),
      // Let esbuild, which is written in Go, collect its garbage less often.
      GOGC: '400'
    },
    // Let Node load the built packages directly. Vitest would transform them first, which makes their code slower.
    server: { deps: { external: [/packages\/[\w-]+\/dist\//] } },
    // No test mocks modules, so test files can share the loaded modules. Loading them again would take a second for each file.
    isolate: false
  }
  // In the main job, unit tests take over the workers as the last peers end. Many tests wait for processes, sockets or the disk, so there
  // are more workers than cores. The quick tests wait less, and each further worker must load all modules.
  const inMainJob = ['quick', 'slow'].includes(mode) && {
    sequence: { groupOrder: 2 },
    maxWorkers: Math.min(availableParallelism() + (mode === 'quick' ? 1 : 2), 8)
  }
  const projects = [
    {
      ...timeouts(60_000),
      name: 'unit',
      include: [unit],
      ...(inMainJob || { sequence: { groupOrder: 2 }, maxWorkers: availableParallelism() }),
      // Many tests create short-lived objects very fast. These options of V8 save about a tenth of their processor time.
      // The quick tests end before the optimizing compiler pays off, which saves another tenth.
      execArgv: ['--single-threaded-gc', '--min-semi-space-size=32', ...(mode === 'quick' ? ['--no-turbofan'] : [])]
    },
    {
      ...timeouts(300_000),
      name: 'e2e',
      include: [endToEnd],
      // Test networks create their keys and upgrades without starting a process for each command.
      env: { ...shared.env, INSTAR_SET_UP_IN_PROCESS: '1' },
      // These tests mostly wait for their peers, and each has a folder and ports of its own, so several files run at the same time.
      ...(inMainJob || {
        sequence: { groupOrder: 3 },
        maxWorkers: Math.min(mode === 'drawn' ? 5 : 3, Math.floor(2.5 * availableParallelism()))
      })
    }
  ]
  if (mode === 'fast') return { test: { ...shared, ...projects[0], include: [fast], alias: sourceAliases() } }
  // The jobs build first. Other runs see an edit of a test's own package without a build, and coverage is measured in the sources.
  const plugins = (isLarge || mode in jobs) && !process.argv.includes('--coverage') ? [builtModules] : []
  return {
    test: {
      coverage: {
        include: ['packages/*/src/**/*.{ts,tsx}'],
        exclude: ['packages/bench/**', '**/*.d.ts'],
        reporter: ['text-summary', 'html'],
        reportOnFailure: true
      },
      globalSetup: 'test/bundle-programs.ts',
      sequence: { sequencer: LongestFirst },
      projects: projects.map(project => ({ plugins, test: { ...shared, ...project } }))
    }
  }
})
