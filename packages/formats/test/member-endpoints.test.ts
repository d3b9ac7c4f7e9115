import { expect, test } from 'vitest'
import { findCalledContractId, listCalledPrograms, validateProgramCallsToMembers, type Program } from '../src/index.js'
import { classUpgrade, createLogOfUpgrades, gatewayUpgrade } from './descriptors.js'

const programOf = (word: string, endpoints?: Program['endpoints']): Program => ({
  files: { any: '0'.repeat(64) },
  run: ['x', word],
  config: [],
  ...(endpoints && { endpoints })
})
const open = programOf('', { port: { kind: 'http', openTo: ['Gateway'] }, admin: { kind: 'http' } })
const door = (word: string) => ({ ...gatewayUpgrade(1, 1), program: programOf(word) })

test('a program keeps calling the contract that it was built for when the other class moves on', () => {
  const caller = door('{members}')
  const log = createLogOfUpgrades([classUpgrade(1, { program: open }), caller], [classUpgrade(2, { program: open })])
  const called = { className: 'Counter1', version: 1 }
  expect(listCalledPrograms(log, caller, 1)).toMatchObject([
    { className: 'Counter1', contractId: findCalledContractId(log, called), endpoints: [{ name: 'port' }] }
  ])
})

test.for([
  ['{members.port}', undefined],
  ['{members.admin}', 'no endpoint admin is open to it'],
  ['{members.self.port}', 'no endpoint port is open to it'],
  ['${members}', 'declares `calls`, but gets no addresses']
] as const)('a caller with %s has the flaw: %s', ([word, flaw]) => {
  const found = validateProgramCallsToMembers(createLogOfUpgrades([classUpgrade(1, { program: open }), door(word)]))
  expect(found).toEqual(flaw && expect.stringContaining(flaw))
})

test('a program whose own endpoint has the name members calls no other', () => {
  const upgrade = classUpgrade(1, { program: programOf('{members}', { members: { kind: 'http' } }) })
  const log = createLogOfUpgrades([upgrade])
  expect([listCalledPrograms(log, upgrade, 1), validateProgramCallsToMembers(log)]).toEqual([[], undefined])
})
