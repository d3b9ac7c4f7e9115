import { existsSync } from 'node:fs'
import { mkdir, mkdtemp, rm, stat, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import { PrivateRoutesFile } from '../../src/storage/private-routes-file.js'

const request = { route: 'letters', isLocal: false, isExact: true, args: [] }
const log = { warn: vi.fn() }
let path: string

beforeEach(async () => {
  path = join(await mkdtemp(join(tmpdir(), 'instar-routes-')), 'private-routes.json')
  log.warn.mockClear()
})
afterEach(() => rm(dirname(path), { recursive: true }))

async function open(): Promise<PrivateRoutesFile> {
  const file = new PrivateRoutesFile(path, log, () => 0)
  await file.load()
  return file
}

it('stores a new route without waiting for the stop, and only for its owner', async () => {
  const file = await open()
  file.table.add('letters', 0, () => request)
  await expect.poll(async () => (await open()).table.list(), { timeout: 30_000 }).toEqual([request])
  expect([(await stat(path)).mode & 0o777, log.warn.mock.calls]).toEqual([0o600, []])
  await file.stop()
  await file.discard()
  expect(existsSync(path)).toBe(false)
})

it('stores a pending change at the stop', async () => {
  const file = await open()
  file.table.add('letters', 0, () => request)
  await file.stop()
  expect((await open()).table.list()).toEqual([request])
})

it('tries again after a failed write', async () => {
  const file = await open()
  await rm(dirname(path), { recursive: true })
  file.table.add('letters', 0, () => request)
  await expect.poll(() => log.warn.mock.calls.length, { timeout: 30_000 }).toBeGreaterThan(0)
  await mkdir(dirname(path))
  await expect.poll(() => existsSync(path), { timeout: 30_000 }).toBe(true)
  await file.stop()
})

it('skips an unknown request, and begins anew after a damaged file', async () => {
  await writeFile(path, JSON.stringify({ format: 1, requests: [{ route: 'later' }, request] }))
  expect((await open()).table.list()).toEqual([request])
  await writeFile(path, '{"format')
  expect([(await open()).table.list(), log.warn.mock.calls.length]).toEqual([[], 1])
})
