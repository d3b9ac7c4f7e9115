import { expect, it } from 'vitest'
import { listFailingTimerProblems } from '../../../src/operator/status/timer-status.js'

it('the failing timers of one method are one problem, and onMembersChanged is another', () => {
  const timer = { revision: 1, method: 'repair', caller: 'timer', nextMs: 0, everyMs: 0, attempts: 6 }
  expect(listFailingTimerProblems(['a', 'b', 'onMembersChanged'].map(name => ({ ...timer, name })))).toEqual([
    expect.stringContaining('repair keeps failing when a timer runs it'),
    expect.stringContaining('repair keeps failing when `onMembersChanged` runs it')
  ])
})
