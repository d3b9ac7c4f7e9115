import { Level } from 'level'
import { onTestFinished, vi } from 'vitest'

type Batch = [operations: Array<{ key: Buffer }>, options?: { sync?: boolean }]

/**
 * Records the batches that the test writes to LevelDB. The returned function takes a key prefix, finds the last batch with such a key, and
 * tells whether that batch was synced to the disk.
 */
export function watchWrites(): (prefix: string) => boolean {
  const spy = vi.spyOn(Level.prototype, 'batch')
  onTestFinished(() => spy.mockRestore())
  const batches = spy.mock.calls as unknown as Batch[]
  return prefix =>
    batches.findLast(([operations]) => operations.some(({ key }) => key.toString().startsWith(prefix)))?.[1]?.sync ===
    true
}
