import { loadSchedule, type OtherPeers } from '@instar/cli/testing'
import { expect, test } from 'vitest'
import { exampleModule } from '../fixtures/modules.js'

const decide = await loadSchedule(exampleModule('store/spare-neighbours'))
const groups = ['ring']

test.for<[string, OtherPeers, number]>([
  ['one of its six neighbours is upgrading', { standing: 'upgrading' }, 6],
  ['one of its six neighbours is down', { standing: 'committed', reachable: false }, 6],
  ['a neighbour with a lower id is ready', { standing: 'ready' }, 6],
  ['the version has failed at any store', { standing: 'failed' }, 11]
])('one of twelve example stores waits while %s', async ([, odd, expected]) => {
  const done: OtherPeers = { groups, standing: 'committed' }
  let waits = 0
  for (let i = 0; i < 11; i++) {
    const peers = [
      { ...done, count: i },
      { ...odd, groups },
      { ...done, count: 10 - i }
    ]
    if ((await decide({ self: { groups }, peers })).decision === 'wait') waits++
  }
  expect(waits).toBe(expected)
})
