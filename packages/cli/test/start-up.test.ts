import { execFile } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { expect, test } from 'vitest'

const entry = fileURLToPath(new URL('../bin/instar.js', import.meta.url))

const printLoadedSizes = `
  import { registerHooks } from 'node:module'
  registerHooks({
    load(url, context, next) {
      const loaded = next(url, context)
      console.error(loaded.source?.length ?? 0)
      return loaded
    }
  })`

// One careless import loads zod and all schemas, and so doubles the time that every command needs to start.
test('`instar --help` loads less than 200 kB of code', async () => {
  const args = ['--import', `data:text/javascript,${encodeURIComponent(printLoadedSizes)}`, entry, '--help']
  const { stderr } = await promisify(execFile)(process.execPath, args)
  const bytes = stderr.split('\n').reduce((sum, size) => sum + Number(size), 0)
  expect(bytes).toBeGreaterThan(10_000)
  expect(bytes).toBeLessThan(200_000)
})

test('`instar release` loads no native code before it builds', async () => {
  const printAddons = `process.dlopen = (_, path) => console.error(path)`
  const args = ['--import', `data:text/javascript,${encodeURIComponent(printAddons)}`, entry, 'release', '--help']
  expect((await promisify(execFile)(process.execPath, args)).stderr).toBe('')
})
