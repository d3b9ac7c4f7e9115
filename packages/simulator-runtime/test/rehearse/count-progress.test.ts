import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describeFinding } from '@instar/formats'
import { expect, it, onTestFinished, vi } from 'vitest'
import { countDataLostByTransform } from '../../src/rehearse/count-entries.js'
import { openStateDatabase } from '../../src/state/database.js'

const stallMs = 1000

/** Counts an empty state, after `work` has run in place of the search for dropped entries. */
async function count(work: (onProgress: () => void) => unknown) {
  const directory = await mkdtemp(join(tmpdir(), 'instar-count-'))
  const db = await openStateDatabase(directory)
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] })
  onTestFinished(async () => {
    vi.useRealTimers()
    await db.close()
    await rm(directory, { recursive: true })
  })
  async function* listDropped(_db: unknown, _source: unknown, onProgress: () => void) {
    await work(onProgress)
    yield* []
  }
  const transformed = {
    old: 'old',
    made: { object: 'new', past: 'past' },
    collections: { old: new Map(), new: new Map() },
    otherCollections: [],
    leftOver: [],
    changes: [],
    derived: undefined,
    run: { listDropped }
  }
  const init = { db, declared: [], nowMs: 0, stallMs, onProgress: () => undefined }
  return (await countDataLostByTransform(init, transformed)).findings
}

it('gives a count time for as long as it makes progress', async () => {
  const findings = await count(onProgress => {
    for (let step = 0; step < 10; step++) {
      vi.advanceTimersByTime(stallMs - 1)
      onProgress()
    }
  })
  expect(findings).toEqual([])
})

it.each([
  ['hangs', () => new Promise(() => vi.advanceTimersByTime(stallMs)), 'the count made no progress'],
  ['fails', () => Promise.reject(new Error('a stored secret')), 'the copy could not be read']
])('has no verdict if the count %s', async (_, work, cause) => {
  const findings = await count(work)
  expect(findings).toMatchObject([{ check: 'countUndecided', hint: expect.stringContaining('disk') as string }])
  expect(findings.map(describeFinding).join()).toContain(cause)
})
