import { expect, it } from 'vitest'
import { CallStatistics } from '../../src/rpc/call-statistics.js'

it('lists the latest callers of a version first, and drops the oldest', () => {
  let now = 0
  const record = new CallStatistics({ newest: () => 1, monoMs: () => 0, wallMs: () => ++now })
  for (let i = 0; i < 70; i++) record.add(`peer ${i}`, { version: 1, method: 'size' }, 'ok')
  record.add('peer 20', { version: 1, method: 'size' }, 'ok')
  record.add('another', { version: 2, method: 'size' }, 'ok')
  const callers = record.listRecentCallers(1)
  expect(callers).toHaveLength(64)
  expect(callers.slice(0, 2)).toEqual([
    { peer: 'peer 20', lastMs: 71, calls: 2 },
    { peer: 'peer 69', lastMs: 70, calls: 1 }
  ])
  expect(callers.at(-1)).toEqual({ peer: 'peer 6', lastMs: 7, calls: 1 })
  expect(record.listRecentCallers(2)).toEqual([{ peer: 'another', lastMs: 72, calls: 1 }])
  expect(record.listRecentCallers(3)).toEqual([])
})
