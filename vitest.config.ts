import { availableParallelism } from 'node:os'
import { join } from 'node:path'
import { defaultExclude, defineConfig } from 'vitest/config'
import { skippedIn } from './test/parts.ts'

// INSTAR_LONG=1 makes property tests try more cases (see test/property-budget.ts), so their time limits grow by the same factor.
const long = process.env['INSTAR_LONG'] === '1'
const patience = long ? 20 : 1

// Let Node cache compiled code, because the processes of all tests load the same modules.
const env = { NODE_COMPILE_CACHE: join(import.meta.dirname, 'node_modules/.cache/compiled') }

// Let Node load the built packages directly. Vitest would transform them first, which makes their code slower.
const server = { deps: { external: [/packages\/[\w-]+\/dist\//] } }

// These tests use real processes and sockets. Each has a temporary folder and ports of its own.
const realProcesses = {
  setupFiles: ['test/property-budget.ts'],
  env,
  server,
  testTimeout: 120_000 * patience,
  hookTimeout: 120_000 * patience
}
// The demo depends on the timing of six peers, so no other test runs beside it.
const alone = ['test/demo.test.ts']

export default defineConfig(({ mode }) => ({
  test: {
    globalSetup: 'test/bundle-programs.ts',
    projects: [
      {
        test: {
          name: 'unit',
          include: ['packages/*/test/**/*.test.ts', 'packages/*/src/**/*.test.ts'],
          exclude: [...defaultExclude, ...skippedIn(mode)],
          setupFiles: ['test/property-budget.ts'],
          env,
          testTimeout: 60_000 * patience,
          hookTimeout: 60_000 * patience,
          maxWorkers: '100%',
          // No test mocks modules, so test files can share the loaded modules. Loading them again for each file would take longer than most
          // tests.
          isolate: false,
          server,
          sequence: { groupOrder: 1 }
        }
      },
      {
        // These tests mostly wait for their peers, so three files run at the same time (decision 38).
        test: {
          ...realProcesses,
          name: 'e2e',
          include: ['test/**/*.test.ts'],
          exclude: [...alone, ...skippedIn(mode)],
          maxWorkers: long ? 1 : Math.min(3, availableParallelism() + 1),
          sequence: { groupOrder: 2 }
        }
      },
      {
        test: {
          ...realProcesses,
          name: 'alone',
          include: alone,
          exclude: skippedIn(mode),
          fileParallelism: false,
          sequence: { groupOrder: 3 }
        }
      }
    ]
  }
}))
