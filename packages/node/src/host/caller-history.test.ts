import { expect, it } from 'vitest'
import { CallerHistory } from './caller-history.js'
import type { HostCallHeader } from './host-port.js'

const header = { version: 1, revision: 1, className: 'Counter', method: 'add', seq: 0, doneBelow: 0, remainingMs: 1000 }
const callOf = (caller: string, hops = 0): HostCallHeader => ({ ...header, caller, hops })
const createHistory = () => new CallerHistory<object>(caller => caller === 'member')

it.each([
  { calls: [callOf('member')], calledBy: 'trusted' },
  { calls: [callOf('member', 1), callOf('member')], calledBy: 'forwarder' },
  { calls: [callOf('timer of member')], calledBy: 'forwarder' },
  { calls: [callOf('timer of anyone'), callOf('member', 1)], calledBy: 'stranger' }
])('remembers the least trusted kind of caller: $calledBy', ({ calls, calledBy }) => {
  const history = createHistory()
  for (const call of calls) history.add(call, {})
  expect(history.calledBy).toBe(calledBy)
})

it('counts a host as shared even if the other call is a direct call of a trusted caller', () => {
  const history = createHistory()
  const [first, second] = [{}, {}]
  const queued = callOf('member', 1)
  history.add(callOf('member'), first)
  for (const host of [first, second]) history.add(queued, host)
  expect([history.hasSharedHost(queued, first), history.hasSharedHost(queued, second)]).toEqual([true, false])
})
