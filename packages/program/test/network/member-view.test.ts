import { tmpdir } from 'node:os'
import { expect, test } from 'vitest'
import { buildMemberView } from '../../src/network/member-view.js'

test('a list that is too long for one argument gets an error that names the file instead', async () => {
  const list = Array.from({ length: 10_000 }, (_, i) => ({
    id: `${i}`,
    name: '',
    class: 'Set',
    labels: {},
    isSelf: i === 0,
    endpoints: { port: '127.43.123.192:63214' }
  }))
  const program = { config: [], run: ['{members.port}'] } as never
  const { fill } = await buildMemberView({ launcher: {}, program }, async () => ({ folder: tmpdir(), list }))
  expect(fill('{members.self.port}')).toBe('127.43.123.192:63214')
  expect(() => fill('--peers={members.port}')).toThrow(/10000 members, --peers=.* reads the file \{members\}/)
})
