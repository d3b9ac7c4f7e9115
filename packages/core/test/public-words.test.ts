import { expect, test } from 'vitest'
import { toPublicContent, type AnnouncementContent, type Phase } from '../src/index.js'

const output = 'exit code 1, error: no login at postgres://ann:secret@db'

function published(phase: Phase, text: string) {
  const versions = [{ version: 2, chainId: '', phase, reason: text, doubt: `neither starts in isolation: ${output}` }]
  const [{ reason, doubt } = {}] = toPublicContent({ versions } as AnnouncementContent).versions
  expect(doubt).toBe('neither starts in isolation')
  return reason
}

test.for<[Phase, string, string]>([
  ['failed', `The migration of version 2 failed: ${output}.`, 'its migration failed'],
  ['failed', 'The command ./secret of version 2 could not be started.', 'it does not start'],
  ['failed', output, 'it ended with an error'],
  ['rolledBack', `it crashed 3 times, last in add called by token:ann: ${output}`, 'it crashed 3 times'],
  ['rolledBack', '25 % of its calls failed (5 of 20; before: 0 %)', '25 % of its calls failed'],
  ['rollingBack', `version 3 reverts it; the rollback failed: ${output}`, 'version 3 reverts it; the rollback failed'],
  ['waiting', `the host process is down: ${output}; the upgrade waits for it`, 'the host process is down'],
  ['trial', `not committed yet: its last probe was missed: ${output}`, 'not committed yet: its last probe was missed']
])('in the phase %s, "%s" is published as "%s"', ([phase, reason, expected]) => {
  expect(published(phase, reason)).toBe(expected)
})

test.for([
  'manual: waits for `instar peer approve 2` on this peer; calls will wait about 5 ms',
  'afterClass: waits for class Store: …aBcD1234',
  'its rehearsal passed: version 2 is halted: it loses orders',
  '1 peer does not serve version 2 yet (…aBcD1234): it waits until they do'
])('the wait "%s" is published whole', reason => {
  expect(published('waiting', reason)).toBe(reason)
})
