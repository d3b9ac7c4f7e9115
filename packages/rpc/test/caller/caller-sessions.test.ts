import { expect, it } from 'vitest'
import { CallerSessions } from '../../src/caller/session.js'

const open = (): Promise<string> => Promise.resolve('a name')

it('uses one session for all commands to the same peer, and another session for another peer', () => {
  const sessions = new CallerSessions()
  expect(sessions.of('a', 'command')).toBe(sessions.of('a', 'command'))
  expect(sessions.of('b', 'command')).not.toBe(sessions.of('a', 'command'))
})

it.each(['flow', undefined] as const)(
  'gives each running call of kind %s its own session, and reuses idle sessions',
  async kind => {
    const sessions = new CallerSessions()
    const first = sessions.of('a', kind)
    const long = first.begin(open)
    const second = sessions.of('a', kind)
    expect(second).not.toBe(first)
    expect(sessions.of('a', 'command')).not.toBe(first)
    ;(await long).end()
    expect(sessions.of('a', kind)).toBe(first)
  }
)
