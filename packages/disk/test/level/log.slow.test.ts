import { copyFile, cp, mkdir, mkdtemp, readdir, readFile, rm, truncate, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Level } from 'level'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { readLevelManifest } from '../../src/level/manifest.js'
import { createStateDamagedError, flushLogToTable, openDatabase } from './database.js'
import { readUnflushedWrites, replaySkippedBatches } from '../../src/level/open-verified.js'

let folder: string
let state: string
beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), 'instar-level-log-'))
  state = join(folder, 'state')
})
afterEach(() => rm(folder, { recursive: true, force: true }))

/** Each batch writes one key. Every seventh value is so large that it needs several blocks of the log. */
const batchesCount = 30
const valueOf = (i: number): Buffer => Buffer.alloc(i % 7 === 0 ? 40_000 : 100 + i, i + 1)
const keyOf = (i: number): Buffer => Buffer.from(`key-${String(i).padStart(3, '0')}`)

/** Creates the files that a killed process leaves. All data is still in the log. Returns the path of the log. */
async function leaveBehind(): Promise<string> {
  const alive = join(folder, 'alive')
  const db = new Level<Buffer, Buffer>(alive, { keyEncoding: 'buffer', valueEncoding: 'buffer' })
  await db.open()
  for (let i = 0; i < batchesCount; i++)
    await db.batch([
      { type: 'put', key: keyOf(i), value: valueOf(i) },
      { type: 'del', key: keyOf(i - 5) }
    ])
  await rm(state, { recursive: true, force: true })
  await mkdir(state)
  for (const name of await readdir(alive)) if (name !== 'LOCK') await copyFile(join(alive, name), join(state, name))
  await db.close()
  await rm(alive, { recursive: true })
  return join(state, (await readdir(state)).find(name => name.endsWith('.log')) ?? '')
}

/** Returns the number of the last batch in the database. Fails if an earlier batch is missing. */
async function held(): Promise<number> {
  const db = await openDatabase(state)
  try {
    const keys = await db.keys().all()
    const last = Number(keys.at(-1)?.toString().slice(4) ?? -1)
    expect(keys.map(String)).toEqual(
      Array.from({ length: Math.min(5, last + 1) }, (_, i) => keyOf(last - Math.min(5, last + 1) + 1 + i).toString())
    )
    for (const key of keys) expect(db.getSync(key)).toEqual(valueOf(Number(key.toString().slice(4))))
    return last + 1
  } finally {
    await db.close()
  }
}

describe('the log of a state', () => {
  it('is replayed completely', async () => {
    await leaveBehind()
    expect(await held()).toBe(batchesCount)
    expect(await held(), 'and again').toBe(batchesCount)
  })

  it('with one changed byte is detected, wherever the byte is, and left unchanged', async () => {
    const log = await leaveBehind()
    const bytes = await readFile(log)
    // Test the first header, the last byte, and some positions in between.
    const places = [
      0,
      4,
      5,
      6,
      7,
      bytes.length - 1,
      ...Array.from({ length: 8 }, (_, i) => Math.floor((i * bytes.length) / 8) + i)
    ]
    for (const at of places) {
      const changed = Buffer.from(bytes)
      changed.writeUInt8(changed.readUInt8(at) ^ (1 << (at % 8)), at)
      await writeFile(log, changed)
      await expect(openDatabase(state), `byte ${at}`).rejects.toMatchObject({ code: 'StateDamaged' })
      expect(await readFile(log)).toEqual(changed)
    }
    await writeFile(log, bytes)
    expect(await held()).toBe(batchesCount)
  })

  it('that a crash has cut off anywhere ends with the last complete batch', async () => {
    const log = await leaveBehind()
    const bytes = await readFile(log)
    const { batches } = await readUnflushedWrites(state, createStateDamagedError)
    for (const length of [0, 3, 200, 32_768, 60_000, bytes.length - 1]) {
      await leaveBehind()
      await truncate(log, length)
      const left = await held()
      expect(left).toBeLessThan(batches.length)
      expect(left > 0).toBe(length >= 60_000)
    }
  })

  it('is read up to the gap if its end was lost, but is damaged if it has zeros in the middle', async () => {
    const log = await leaveBehind()
    const bytes = await readFile(log)
    for (const from of [512, 60_416, bytes.length - (bytes.length % 512)]) {
      await leaveBehind()
      await writeFile(log, Buffer.from(bytes).fill(0, from, Math.min(from + 512, bytes.length)))
      if (from + 512 < bytes.length) await expect(openDatabase(state)).rejects.toMatchObject({ code: 'StateDamaged' })
      await writeFile(log, Buffer.from(bytes).fill(0, from))
      expect(await held()).toBeLessThan(batchesCount)
    }
  })

  it('that LevelDB has skipped is written again', async () => {
    const log = await leaveBehind()
    const { batches } = await readUnflushedWrites(state, createStateDamagedError)
    // Simulate a read error in LevelDB. It skips the rest of the log and then deletes the log.
    await truncate(log, 60_000)
    const db = new Level<Buffer, Buffer>(state, { keyEncoding: 'buffer', valueEncoding: 'buffer' })
    await db.open()
    expect(await replaySkippedBatches(db, await readLevelManifest(state, createStateDamagedError), batches)).toBe(true)
    await db.close()
    expect(await held()).toBe(batchesCount)
  })

  it('that another process has continued is left unchanged', async () => {
    await leaveBehind()
    const batches = (await readUnflushedWrites(state, createStateDamagedError)).batches.slice(0, 20)
    const db = new Level<Buffer, Buffer>(state, { keyEncoding: 'buffer', valueEncoding: 'buffer' })
    await db.open()
    expect(await replaySkippedBatches(db, await readLevelManifest(state, createStateDamagedError), batches)).toBe(false)
    await db.close()
    expect(await held()).toBe(batchesCount)
  })
})

/**
 * Creates the files of a database that has just begun a new log. Key 0 is in a table, the keys `older` are in the old log, and key 9 is in
 * the new log. Returns the path of the old log.
 */
async function leaveTwoLogs(older: readonly number[]): Promise<string> {
  const alive = join(folder, 'alive')
  const logName = async () => (await readdir(alive)).find(name => name.endsWith('.log')) ?? ''
  const db = await openDatabase(alive)
  // This value fills the log, so the next write begins another one. The manifest then usually counts that write too.
  await db.put(keyOf(0), Buffer.alloc(5_000_000))
  if (older.length === 0) await flushLogToTable(db)
  for (const i of older) await db.put(keyOf(i), valueOf(i))
  await expect.poll(async () => (await readdir(alive)).filter(name => name.endsWith('.log'))).toHaveLength(1)
  await cp(alive, state, { recursive: true })
  const old = await logName()
  await flushLogToTable(db)
  await db.put(keyOf(9), valueOf(9))
  await copyFile(join(alive, await logName()), join(state, await logName()))
  await db.close()
  return join(state, old)
}

async function keysAfterOpen(): Promise<number[]> {
  const db = await openDatabase(state)
  const keys = await db.keys().all()
  await db.close()
  return keys.map(key => Number(key.toString().slice(4)))
}

describe('after a power cut, a database', () => {
  it.each([
    { old: 'is whole', older: [1, 2], keptBytes: undefined, keys: [0, 1, 2, 9] },
    { old: 'never had a write', older: [], keptBytes: undefined, keys: [0, 9] },
    { old: 'has lost its end', older: [1, 2], keptBytes: 150, keys: [0, 1] },
    { old: 'has lost all its writes', older: [1], keptBytes: 0, keys: [0] }
  ])('has no write without the earlier ones if the older of two logs $old', async ({ older, keptBytes, keys }) => {
    const log = await leaveTwoLogs(older)
    if (keptBytes !== undefined) await truncate(log, keptBytes)
    expect(await keysAfterOpen()).toEqual(keys)
    expect(await keysAfterOpen(), 'and again').toEqual(keys)
  })

  it('still reports a changed byte in the older of two logs', async () => {
    const log = await leaveTwoLogs([1, 2])
    await writeFile(log, (await readFile(log)).fill(77, 200, 201))
    await expect(openDatabase(state)).rejects.toMatchObject({ code: 'StateDamaged' })
  })

  it('opens although its creation was interrupted', async () => {
    await mkdir(state)
    await writeFile(join(state, 'MANIFEST-000001'), '')
    await writeFile(join(state, 'CURRENT'), 'MANIFEST-000001\n')
    expect(await keysAfterOpen()).toEqual([])
  })
})
