import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'node:test'
import { createTestObject } from '@instar/simulator-runtime/testing'
import app, { contract } from './app.ts'

await test('a saved task survives a crash', async t => {
  const directory = await mkdtemp(join(tmpdir(), 'tasks-'))
  const object = await createTestObject({ versions: [app], directory })
  t.after(() => object.close().then(() => rm(directory, { recursive: true })))
  const tasks = object.at(1, contract)

  const task = { title: 'Try Instar', done: true }
  await tasks.save(1, task)
  await object.crash()
  assert.deepEqual(await tasks.list(), [task])
})
