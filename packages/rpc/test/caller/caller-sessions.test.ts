import { expect, it } from 'vitest'
import { CallerSessionPool } from '../../src/caller/session.js'

const open = (): Promise<string> => Promise.resolve('a name')

it('uses one session for all commands to the same peer, and another session for another peer', () => {
  const sessions = new CallerSessionPool()
  expect(sessions.sessionFor('a', 'command')).toBe(sessions.sessionFor('a', 'command'))
  expect(sessions.sessionFor('b', 'command')).not.toBe(sessions.sessionFor('a', 'command'))
})

it.each(['flow', undefined] as const)(
  'gives each running call of kind %s its own session, and reuses idle sessions',
  async kind => {
    const sessions = new CallerSessionPool()
    const first = sessions.sessionFor('a', kind)
    const long = first.begin(open)
    const second = sessions.sessionFor('a', kind)
    expect(second).not.toBe(first)
    expect(sessions.sessionFor('a', 'command')).not.toBe(first)
    ;(await long).end()
    expect(sessions.sessionFor('a', kind)).toBe(first)
  }
)
