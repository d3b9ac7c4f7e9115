import { Level } from 'level'
import { onTestFinished, vi } from 'vitest'

type Batch = [operations: Array<{ key: Buffer }>, options?: { sync?: boolean }]

/** Watches the writes to all databases. Returns a function that tells whether the last write of a key with this prefix was synced. */
export function watchWrites(): (prefix: string) => boolean {
  const spy = vi.spyOn(Level.prototype, 'batch')
  onTestFinished(() => spy.mockRestore())
  const batches = spy.mock.calls as unknown as Batch[]
  return prefix =>
    batches.findLast(([operations]) => operations.some(({ key }) => key.toString().startsWith(prefix)))?.[1]?.sync ===
    true
}
