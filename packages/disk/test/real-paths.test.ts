import { mkdirSync, rmSync, symlinkSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { expect, it, onTestFinished, vi } from 'vitest'
import { createTemporaryFolder, resolveRealPath } from '../src/real-paths.js'

function createLinkedFolder() {
  const root = createTemporaryFolder('instar-links-')
  onTestFinished(() => rmSync(root, { recursive: true }))
  const [real, link] = [join(root, 'real'), join(root, 'link')]
  mkdirSync(real)
  symlinkSync('real', link)
  return { real, link }
}

it('resolves a link in a path whose last components do not exist yet', () => {
  const { real, link } = createLinkedFolder()
  expect(resolveRealPath(join(link, 'new/keys'))).toBe(join(real, 'new/keys'))
})

it('returns the real path of a temporary folder if TMPDIR lies behind a link', () => {
  const { real, link } = createLinkedFolder()
  vi.stubEnv('TMPDIR', `${link}/`)
  onTestFinished(() => void vi.unstubAllEnvs())
  expect(dirname(createTemporaryFolder('a-'))).toBe(real)
})
