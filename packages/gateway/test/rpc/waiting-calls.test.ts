import { CallError } from '@instar/formats'
import { expect, it } from 'vitest'
import { WaitingCallLog } from '../../src/rpc/waiting-calls.js'

const header = { version: 2, className: 'Till', method: 'book', seq: 1, doneBelow: 1, remainingMs: 1 }
const queued = { ...header, hops: 1, session: 's' }
const notYet = new CallError('NotYet', { message: 'not approved', retryAfterMs: 200 })

function rejectTwice(call: typeof header) {
  const clock = { ms: 0 }
  const log = new WaitingCallLog(() => clock.ms)
  log.add('ada', call, notYet)
  expect(log.list()).toEqual([])
  clock.ms = 2000
  log.add('ada', call, notYet)
  return { log, clock }
}

it('lists a call that a member retries, until that session is served', () => {
  const { log } = rejectTwice(queued)
  log.add('ada', { ...queued, session: 'other', version: 1 })
  expect(log.list()).toEqual([{ peer: 'ada', method: 'book', version: 2, reason: 'not approved', waitedMs: 2000 }])
  log.add('ada', { ...queued, version: 1 })
  expect(log.list()).toEqual([])
})

it('forgets a call that is served in a new session', () => {
  const { log } = rejectTwice(queued)
  log.add('ada', { ...queued, session: 'new' })
  expect(log.list()).toEqual([])
})

it('forgets a call whose sender has given up, and ignores the calls of clients', () => {
  const { log, clock } = rejectTwice(queued)
  clock.ms += 120_000
  expect([log.list(), rejectTwice(header).log.list()]).toEqual([[], []])
})
