import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { SourceWatcher } from '../src/dev/source-watcher.js'

it('notices a missing import that appears in a new folder', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'instar-'))
  const entry = join(folder, 'a.ts')
  await writeFile(entry, "import './new/b.ts'")
  let saved = Promise.withResolvers<undefined>()
  const sources = new SourceWatcher({
    directory: join(folder, 'built'),
    entries: [entry],
    forDebugger: false,
    onSave: () => saved.resolve(undefined),
    onProblem: message => saved.reject(new Error(message))
  })
  onTestFinished(async () => {
    sources.close()
    await rm(folder, { recursive: true })
  })
  for (const change of [() => mkdir(join(folder, 'new')), () => writeFile(join(folder, 'new/b.ts'), '')]) {
    await expect(sources.build(new AbortController().signal)).rejects.toThrow('./new/b.ts')
    saved = Promise.withResolvers()
    await change()
    await saved.promise
  }
})
