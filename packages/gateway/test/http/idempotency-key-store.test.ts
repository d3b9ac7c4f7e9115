import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { useAndClose } from '@instar/formats'
import { expect, onTestFinished, test } from 'vitest'
import { IdempotencyKeyStore } from '../../src/http/idempotency-key-store.js'

test('a distrusted response counts as rolled back at any later version, and a newer response does not', async () => {
  const path = await mkdtemp(join(tmpdir(), 'instar-keys-'))
  onTestFinished(() => rm(path, { recursive: true }))
  const at = async <T>(version: number, use: (keys: IdempotencyKeyStore) => Promise<T>): Promise<T> =>
    useAndClose(await IdempotencyKeyStore.open(join(path, 'keys'), 10, () => version), use)
  const answer = { status: 200, headers: [], body: Buffer.alloc(0) }

  const before = await at(1, keys => keys.saveHistory().then(() => keys.toOutcome(answer)))
  await at(0, keys => keys.distrustResponses())
  for (const version of [0, 1, 2]) expect(await at(version, async keys => keys.hasRolledBack(before))).toBe(true)
  expect(await at(1, async keys => keys.hasRolledBack(keys.toOutcome(answer)))).toBe(false)
})
