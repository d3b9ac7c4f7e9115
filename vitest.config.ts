import { availableParallelism } from 'node:os'
import { join } from 'node:path'
import { defaultExclude, defineConfig } from 'vitest/config'

// INSTAR_LONG=1 makes property tests try more cases (see test/property-budget.ts), so their time limits grow by the same factor.
const long = process.env['INSTAR_LONG'] === '1'
const patience = long ? 20 : 1

const env = {
  // Let Node cache compiled code, because the processes of all tests load the same modules.
  NODE_COMPILE_CACHE: join(import.meta.dirname, 'node_modules/.cache/compiled'),
  // Let esbuild, which is written in Go, collect its garbage less often.
  GOGC: '400'
}

// A file's name says which job runs it. `--mode` names the job; without it, vitest runs the files of all jobs.
const jobs: Record<string, string> = {
  quick: '!(*.slow|*.long).test.ts',
  slow: '*.slow.test.ts',
  long: '*.long.test.ts'
}
const otherJobs = (mode: string): string[] =>
  Object.entries(jobs).flatMap(([job, name]) => (mode in jobs && job !== mode ? `**/${name}` : []))

// Let Node load the built packages directly. Vitest would transform them first, which makes their code slower.
const server = { deps: { external: [/packages\/[\w-]+\/dist\//] } }

// No test mocks modules, so test files can share the loaded modules. Loading them again would take a second for each file.
const isolate = false

// Many tests create short-lived objects very fast. These options of V8 save about a tenth of their processor time.
const execArgv = ['--single-threaded-gc', '--min-semi-space-size=32']

// These tests use real processes and sockets. Each has a temporary folder and ports of its own.
const realProcesses = {
  setupFiles: ['test/set-up-file.ts'],
  env,
  server,
  isolate,
  testTimeout: 300_000 * patience,
  hookTimeout: 300_000 * patience
}
// The demo depends on the timing of six peers, so no other test runs beside it.
const alone = ['test/docs/demo.test.ts']

export default defineConfig(({ mode }) => ({
  test: {
    globalSetup: 'test/bundle-programs.ts',
    projects: [
      {
        test: {
          name: 'unit',
          include: ['packages/*/test/**/*.test.ts', 'packages/*/src/**/*.test.ts'],
          exclude: [...defaultExclude, ...otherJobs(mode)],
          setupFiles: ['test/set-up-file.ts'],
          env,
          testTimeout: 60_000 * patience,
          hookTimeout: 60_000 * patience,
          maxWorkers: '100%',
          isolate,
          execArgv,
          server,
          sequence: { groupOrder: 1 }
        }
      },
      {
        // These tests mostly wait for their peers, so three files run at the same time (decision 38).
        test: {
          ...realProcesses,
          name: 'e2e',
          // Test networks create their keys and upgrades without starting a process for each command, except in the long job.
          env: { ...env, INSTAR_SET_UP_IN_PROCESS: long ? '0' : '1' },
          include: ['test/**/*.test.ts'],
          exclude: [...alone, ...otherJobs(mode)],
          maxWorkers: long ? 1 : Math.min(3, availableParallelism() + 1),
          sequence: { groupOrder: 2 }
        }
      },
      {
        test: {
          ...realProcesses,
          name: 'alone',
          include: alone,
          exclude: otherJobs(mode),
          fileParallelism: false,
          sequence: { groupOrder: 3 }
        }
      }
    ]
  }
}))
