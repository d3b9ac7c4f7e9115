import { writeFileSync } from 'node:fs'
import { mkdtemp, readdir, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { createTestObject } from '../../src/testing/index.js'
import { defineStore } from '../fixtures/collections.js'

it('a crash keeps the files of one moment, although the abandoned host goes on writing', async () => {
  const directory = await mkdtemp(join(tmpdir(), 'instar-test-object-'))
  const object = await createTestObject({ versions: [defineStore()], directory })
  onTestFinished(async () => {
    await object.close()
    await rm(directory, { recursive: true })
  })
  // These files stand for two steps of background work, such as an export for the operator.
  writeFileSync(join(directory, 'state-1', 'before'), '')
  const crashing = object.crash()
  writeFileSync(join(directory, 'state-1', 'after'), '')
  await crashing
  const files = await readdir(join(directory, 'state-2'))
  expect(files).toContain('before')
  expect(files).not.toContain('after')
})
