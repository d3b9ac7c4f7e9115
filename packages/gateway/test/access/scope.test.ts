import type { Token } from '@instar/formats'
import { encodeValue } from '@instar/simulator-runtime/codec'
import { expect, test } from 'vitest'
import { assertCallInScope } from '../../src/access/scope.js'

const methods = [
  { name: 'read', kind: 'query', http: { verb: 'GET', path: '/notes/{id}' } },
  { name: 'secrets', kind: 'query', http: { verb: 'GET', path: '/notes/secrets' } },
  { name: 'add', kind: 'command' },
  { name: 'share', kind: 'flow' }
] as const
const facade = { revision: 1, role: 'object', className: 'Notes', implementation: '', methods } as const

function outcome(terms: Partial<Token>, method: string, args: unknown = [{ id: '1' }]): string {
  const header = { version: 1, className: 'Notes', method, seq: 0, doneBelow: 0, remainingMs: 1 }
  try {
    assertCallInScope({ name: 'a', key: '', expires: '', ...terms }, header, encodeValue(args), facade)
    return 'allowed'
  } catch (thrown) {
    return (thrown as { code: string }).code
  }
}

test.each<[Partial<Token>, string[]]>([
  [{ scope: 'write' }, ['read', 'secrets', 'add', 'share', 'unknown']],
  [{ scope: 'read' }, ['read', 'secrets']],
  [{ scope: 'read', methods: ['add'] }, ['read', 'secrets', 'add']],
  [{ methods: ['read'], class: 'Notes' }, ['read']],
  [{ scope: 'write', class: 'Mail' }, []]
])('a token with %j can call %j', (terms, allowed) => {
  const names = [...methods.map(({ name }) => name), 'unknown']
  expect(names.filter(name => outcome(terms, name) === 'allowed')).toEqual(allowed)
})

test('the arguments of an allowed route cannot select another route of the program', () => {
  for (const id of ['secrets', 'SECRETS', ['secrets'], '..', '1/../secrets', ''])
    expect(outcome({ methods: ['read'] }, 'read', [{ id }]), String(id)).toBe('NotAdmitted')
  expect(outcome({ scope: 'read' }, 'read', [{ id: '1', query: { _method: 'DELETE' } }])).toBe('NotAdmitted')
  expect(outcome({ scope: 'read' }, 'read', 7)).toBe('InvalidInput')
})
