// These tests check which data each rollback mode (`back`) keeps or loses after a failed trial (§8).

import { expect, test } from 'vitest'
import { patchUnderLoad, phaseOf, reasonOf } from './rollbacks.js'

test('a peer that rolls back from a faulty patch keeps every acknowledged write of the trial (R22)', async () => {
  const { peer, known, stop } = await patchUnderLoad('ledger/v1', 'ledger/v1-patch')
  const before = known.acknowledged
  const status = await peer.until('has rolled back', phaseOf(2, 'rolledBack')).finally(stop)
  expect(status.running.version).toBe(1)
  expect(reasonOf(status)).toMatch(/% of its calls failed/)
  expect(known.acknowledged).toBeGreaterThan(before)
  await known.check(peer, 'after rolling back')
})
