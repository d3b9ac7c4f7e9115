import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, it } from 'vitest'
import { StateSizeMeter } from '../../src/storage/state-size.js'

let directory: string
beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'instar-size-'))
})
afterEach(() => rm(directory, { recursive: true }))

const log = { warn: () => undefined }

it('includes the database and the files of the object, and measures again after a time', async () => {
  let now = 0
  const size = new StateSizeMeter({ directory, log, now: () => now, everyMs: 1000 })
  await mkdir(join(directory, 'files/1.a.object.1'), { recursive: true })
  await writeFile(join(directory, '000001.log'), 'x'.repeat(100))
  await writeFile(join(directory, 'files/1.a.object.1/note'), 'x'.repeat(23))
  expect(size.bytes()).toBeUndefined()
  await size.waitForMeasurement()
  expect(size.bytes()).toBe(123)
  await writeFile(join(directory, '000002.log'), 'x')
  now = 999
  expect(size.bytes()).toBe(123)
  await size.waitForMeasurement()
  expect(size.bytes()).toBe(123)
  now = 1000
  size.bytes()
  await size.waitForMeasurement()
  expect(size.bytes()).toBe(124)
})

it('is zero if there is no state yet, and undefined if there are too many files', async () => {
  const nothing = new StateSizeMeter({ directory: join(directory, 'none'), log, now: () => 0 })
  nothing.bytes()
  await nothing.waitForMeasurement()
  expect(nothing.bytes()).toBe(0)
  for (const name of ['a', 'b', 'c']) await writeFile(join(directory, name), '')
  const many = new StateSizeMeter({ directory, log, now: () => 0, filesMax: 2 })
  many.bytes()
  await many.waitForMeasurement()
  expect(many.bytes()).toBeUndefined()
})

it('includes the volumes of a program (R26)', async () => {
  for (const folder of ['state/data', 'media/data']) {
    await mkdir(join(directory, folder), { recursive: true })
    await writeFile(join(directory, folder, 'note'), 'abc')
  }
  const volumes = () => [join(directory, 'media')]
  expect(
    await new StateSizeMeter({ directory: join(directory, 'state'), volumes, log, now: () => 0 }).measureNow()
  ).toBe(6)
})
