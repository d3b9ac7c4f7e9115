import { randomBytes } from 'node:crypto'
import { mkdtempSync, readFileSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { removeDirectory } from '@instar/disk'
import { expect, it, onTestFinished, vi } from 'vitest'
import { cancelFileComparison } from '../../src/files/compare-parts.js'
import { CompareThreadPool, writeFileDifferences } from '../../src/files/write-differences.js'

const mebibyte = 1024 * 1024

/** Creates two large files that differ in each MiB, and in their last byte. */
async function create(threads: CompareThreadPool) {
  const folder = mkdtempSync(join(tmpdir(), 'instar-differences-'))
  onTestFinished(() => removeDirectory(folder).finally(() => threads.close()))
  const [source, target] = [Buffer.from(join(folder, 'source')), Buffer.from(join(folder, 'target'))]
  const bytes = randomBytes(17 * mebibyte + 5)
  writeFileSync(target, bytes)
  for (let at = bytes.length - 1; at > 0; at -= mebibyte - 1) bytes[at]! ^= 1
  writeFileSync(source, bytes)
  threads.start()
  const nothing = { source: 0, target: 0, size: 0, isEmpty: true, isUrgent: true, begun: new Int32Array(1) }
  await vi.waitUntil(async () => (await Promise.all(threads.help(nothing))).length > 0, 30_000)
  const init = { source, target, size: bytes.length, isUrgent: true, isDurable: true, threads }
  return { init: { ...init, rest: () => Promise.resolve() }, isEqual: () => readFileSync(target).equals(bytes) }
}

it('shares a large file among threads, and writes nothing into an equal file', async () => {
  const { init, isEqual } = await create(new CompareThreadPool(2))
  // While this thread rests, the others do all remaining parts.
  const rest = () => vi.waitUntil(isEqual, 30_000).then(() => undefined)
  expect([await writeFileDifferences({ ...init, rest }), await writeFileDifferences(init)]).toEqual([true, false])
  expect(isEqual()).toBe(true)
})

it('finishes the parts of a thread that has failed', async () => {
  class Failing extends CompareThreadPool {
    override help(comparison: Parameters<CompareThreadPool['help']>[0]) {
      cancelFileComparison(comparison)
      return super.help({ ...comparison, source: -1, begun: new Int32Array(1) })
    }
  }
  const { init, isEqual } = await create(new Failing(1))
  expect([await writeFileDifferences(init), isEqual()]).toEqual([true, true])
})
