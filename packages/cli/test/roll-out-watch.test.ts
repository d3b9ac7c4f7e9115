import type { RollOut } from '@instar/node/control'
import { expect, test } from 'vitest'
import { sampleRollOut, sampleStatus } from '../../node/test/operator/control/fake-peer-control.js'
import { createRollOutPoller } from '../src/trust/roll-out-poller.js'

test.each<[string, boolean, number, number, Partial<RollOut>]>([
  ['in a small network', true, 3, 303, {}],
  ['at plain progress', false, 10_000, 10_300, { states: { ...sampleRollOut.states, committed: 99 } }],
  ['after a minute', true, 10_000, 60_000, {}],
  ['at a failure', true, 10_000, 10_300, { states: { ...sampleRollOut.states, failed: 9 } }],
  ['at the end', true, 10_000, 10_300, { outcome: 'complete' }]
])('%s, the next look fetches all members: %s', async (_, hasLists, length, laterMs, change) => {
  let nowMs = 0
  const watch = createRollOutPoller(2, () => nowMs)
  const client = {
    rollOut: async () => ({ ...sampleRollOut, ...(nowMs > 0 && change) }),
    wholeStatus: async () => ({ ...sampleStatus, peers: Array.from({ length }, () => sampleStatus.peers[0]!) })
  }
  await watch(client, false)
  nowMs = laterMs
  expect((await watch(client, false)).hasLists).toBe(hasLists)
  expect((await watch(client, true)).hasLists).toBe(true)
})
