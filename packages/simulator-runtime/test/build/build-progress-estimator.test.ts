import { randomBytes } from 'node:crypto'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, it } from 'vitest'
import type { SerialDatabase } from '@instar/disk/level'
import { BuildProgressEstimator } from '../../src/build/build-progress-estimator.js'
import { ConversionCursor } from '../../src/build/cursor.js'
import { flushLogToTables, openStateDatabase } from '../../src/state/database.js'

let directory: string
let db: SerialDatabase

beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'instar-gauge-'))
  db = await openStateDatabase(directory)
})

afterEach(async () => {
  await db.close()
  await rm(directory, { recursive: true })
})

const keyOf = (prefix: string, i: number): string => `${prefix}${String(i).padStart(5, '0')}`

async function fill(prefix: string, entries: number): Promise<void> {
  const writes = Array.from({ length: entries }, (_, i) => ({
    type: 'put' as const,
    key: Buffer.from(keyOf(prefix, i)),
    value: randomBytes(200)
  }))
  await db.batch(writes)
}

it('returns the share of the states that has been mapped, judged by their sizes on disk', async () => {
  await fill('a!', 3000)
  await fill('b!', 1000)
  await fill('c!', 5000)
  await flushLogToTables(db)
  const sources = ['a!', 'b!']
  const shareAt = async (cursor: ConversionCursor): Promise<number | undefined> =>
    (await new BuildProgressEstimator(db, sources).estimate(cursor)).share

  const cursor = new ConversionCursor(sources)
  expect(await shareAt(cursor)).toBeUndefined()
  cursor.advanceTo(keyOf('a!', 1500))
  expect(await shareAt(cursor)).toBeCloseTo(0.375, 1)
  cursor.advanceToNextSource()
  expect(await shareAt(cursor)).toBeCloseTo(0.75, 1)
  cursor.advanceTo(keyOf('b!', 500))
  expect(await shareAt(cursor)).toBeCloseTo(0.875, 1)
  cursor.advanceToNextSource()
  expect(await new BuildProgressEstimator(db, sources).estimate(cursor)).toEqual({ share: 1, leftMs: 0 })
})

it('returns no share for a state that is only in memory', async () => {
  await fill('a!', 100)
  const cursor = new ConversionCursor(['a!'])
  cursor.advanceTo(keyOf('a!', 50))
  expect(await new BuildProgressEstimator(db, ['a!']).estimate(cursor)).toEqual({})
})
