import { mkdtempSync, realpathSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { onTestFinished } from 'vitest'
import type { ImageBuildContext } from '../src/index.js'

/** Creates the context for an image build, with a temporary folder that is removed when the test ends. */
export function createImageBuildContext(env: ImageBuildContext['env'] = {}): ImageBuildContext {
  const folder = realpathSync(mkdtempSync(join(tmpdir(), 'instar-images-')))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  let count = 0
  return { newPath: () => join(folder, String(++count)), env: { ...process.env, ...env }, progress: () => undefined }
}
