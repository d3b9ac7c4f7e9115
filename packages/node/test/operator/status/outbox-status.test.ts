import { expect, it } from 'vitest'
import { describeStalledCalls, listDeadLetterProblems } from '../../../src/operator/status/outbox-status.js'

it('a stalled call is a warning at first, and a problem after an hour', () => {
  const call = { id: 'a1', peer: 'ben', method: 'take', queuedMs: 0, lastError: 'Disallowed', reason: 'too new' }
  const outbox = { waiting: 5, delivered: 0, refused: 0, givenUp: 0, stalled: [{ ...call, waiting: 3 }] }
  const texts = [expect.stringMatching(/3 calls for peer .*ben.* take gets `Disallowed`: too new\. .*--remove a1/)]
  expect(describeStalledCalls(outbox, [], 3_599_999)).toEqual({ warnings: texts, problems: [] })
  expect(describeStalledCalls(outbox, [], 3_600_000)).toEqual({ warnings: [], problems: texts })
})

it.each([
  ['undelivered', ['deadLetters']],
  ['discarded', ['discardedCalls']],
  ['deliberate', []]
])('%s calls raise the problems %j', (kind, codes) => {
  expect(Object.keys(listDeadLetterProblems({ undelivered: 0, deliberate: 0, discarded: 0, [kind]: 2 }))).toEqual(codes)
})
