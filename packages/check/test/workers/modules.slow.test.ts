import { rmSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { createTemporaryFolder } from '@instar/simulator-runtime/internal'
import { describe, expect, it, onTestFinished } from 'vitest'
import { moduleUrl, specifications } from './module-files.js'
import { checkWithFixedSeed } from '../fixed-seed.js'

describe('a check of modules', () => {
  it('loads them through a link, runs in several workers and reports progress', async () => {
    const folder = createTemporaryFolder('instar-linked-')
    onTestFinished(() => rmSync(folder, { recursive: true }))
    symlinkSync(import.meta.dirname, join(folder, 'link'))
    const versions = ['names.mjs', 'tags.mjs'].map(name => join(folder, 'link/modules', name))
    const progress: number[] = []
    const report = await checkWithFixedSeed({
      versions,
      specifications,
      workers: 2,
      budget: { histories: 2 },
      onProgress: ({ histories }) => progress.push(histories)
    })
    expect(report).toMatchObject({ passed: true, histories: 2, unspecified: [] })
    expect(progress).toEqual([1, 2])
  })

  it('changes the time zone in a restricted process too', async () => {
    const versions = [moduleUrl('names.mjs'), moduleUrl('names-only-in-utc.mjs')]
    const { failure } = await checkWithFixedSeed({ versions, workers: 1, path: '2' })
    expect(failure?.transcript).toMatch(/time zone \w+\/[^]*in the class of version 2 threw: planted: not UTC/)
  })

  it('names the module that does not export a class or an upgrade', async () => {
    const versions = [moduleUrl('tags.mjs'), moduleUrl('names.mjs')]
    await expect(checkWithFixedSeed({ versions, workers: 1 })).rejects.toThrow(
      'Version 1 must be a class (defineClass)'
    )
  })
})
