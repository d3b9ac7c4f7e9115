import { rmSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { createTemporaryFolder } from '@instar/simulator-runtime/internal'
import { describe, expect, it, onTestFinished } from 'vitest'
import { checkUpgrade } from '../../src/index.js'
import { moduleUrl, specifications } from './module-files.js'

describe('a check of modules', () => {
  it('runs in several workers and reports progress', async () => {
    const progress: number[] = []
    const report = await checkUpgrade({
      versions: [moduleUrl('names.mjs'), moduleUrl('tags.mjs')],
      specifications,
      seed: 1,
      workers: 2,
      budget: { histories: 20 },
      onProgress: ({ histories }) => progress.push(histories)
    })
    expect(report).toMatchObject({ passed: true, histories: 20, unspecified: [] })
    expect(progress).toEqual(Array.from({ length: 20 }, (_, i) => i + 1))
  })

  it('loads modules whose path leads through a link', async () => {
    const folder = createTemporaryFolder('instar-linked-')
    onTestFinished(() => rmSync(folder, { recursive: true }))
    symlinkSync(import.meta.dirname, join(folder, 'link'))
    const versions = ['names.mjs', 'tags.mjs'].map(name => join(folder, 'link/modules', name))
    const report = await checkUpgrade({ versions, specifications, seed: 1, workers: 1, budget: { histories: 2 } })
    expect(report.passed).toBe(true)
  })

  it('finds a transform that loses the state of a simulation object', async () => {
    const report = await checkUpgrade({
      versions: [moduleUrl('names.mjs'), moduleUrl('tags-forgotten.mjs')],
      specifications,
      seed: 1,
      workers: 1
    })
    expect(report.failure).toMatchObject({
      kind: 'identity',
      expected: expect.stringMatching(/^[12]$/) as string,
      actual: '0'
    })
    expect(report.failure?.transcript).toContain('upgrade to 2')
  })

  it('changes the time zone in a restricted process too', async () => {
    const versions = [moduleUrl('names.mjs'), moduleUrl('names-only-in-utc.mjs')]
    const { failure } = await checkUpgrade({ versions, seed: 1, workers: 1, budget: { histories: 10 } })
    expect(failure?.transcript).toMatch(/time zone \w+\/[^]*in the class of version 2 threw: planted: not UTC/)
  })

  it('reports an error that the code throws outside of any call', async () => {
    const versions = [moduleUrl('names.mjs'), moduleUrl('names-throw-later.mjs')]
    await expect(checkUpgrade({ versions, seed: 1, workers: 1 })).rejects.toMatchObject({
      code: 'HostFailed',
      message: 'The code under check threw outside of a call: planted: too late.'
    })
  })

  it('stops when its signal aborts', async () => {
    const stopped = new AbortController()
    const checking = checkUpgrade({
      versions: [moduleUrl('names.mjs'), moduleUrl('tags.mjs')],
      specifications,
      workers: 1,
      onProgress: () => stopped.abort(new Error('enough')),
      signal: stopped.signal
    })
    await expect(checking).rejects.toThrow('enough')
  })

  it('names the module that does not export a class or an upgrade', async () => {
    const versions = [moduleUrl('tags.mjs'), moduleUrl('names.mjs')]
    await expect(checkUpgrade({ versions, workers: 1 })).rejects.toThrow('Version 1 must be a class (defineClass)')
  })
})
