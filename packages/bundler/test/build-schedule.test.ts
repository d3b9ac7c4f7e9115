import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { buildScheduleBundle } from '../src/build-schedule.js'

async function build(code: string, others: Record<string, string> = {}) {
  const folder = await mkdtemp(join(tmpdir(), 'instar-schedule-'))
  onTestFinished(() => rm(folder, { recursive: true }))
  for (const [path, text] of Object.entries({ 'src/my schedule.ts': code, ...others })) {
    await mkdir(dirname(join(folder, path)), { recursive: true })
    await writeFile(join(folder, path), text)
  }
  return buildScheduleBundle(join(folder, 'src/my schedule.ts'))
}

it('builds the same readable bundle wherever the packages are installed', async () => {
  const code = `import { go } from '@instar/scheduler'\nimport { words } from 'words'\nexport default (): unknown => go(words)`
  const words = 'export const words = "right\u202eleft"'
  const near = await build(code, { 'src/node_modules/words/index.js': words })
  const far = await build(code, { 'node_modules/words/index.js': words })
  expect([near.bundle, near.entry]).toEqual([far.bundle, 'my-schedule.mjs'])
  expect(near.code).toContain('import { go } from "@instar/scheduler";\nvar words = "right\\u202Eleft";\n')
})

it.each([
  ['imports node:fs', 'export { readFileSync as default } from "node:fs"'],
  ['uses the CommonJS module old.cjs', 'export { default } from "./old.cjs"'],
  ['the limit is 65536', `export default "${'x'.repeat(70_000)}"`]
])('refuses an invalid function with the message "%s"', async (words, code) => {
  await expect(build(code, { 'src/old.cjs': 'module.exports = 1' })).rejects.toThrow(words)
})
