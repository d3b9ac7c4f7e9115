import type { ContractFacts, ModuleFacts } from '@instar/bundler'
import type { ClassUpgrade } from '@instar/core'
import {
  assertCallsServed,
  assertNotRepeated,
  callerWarnings,
  contractHash,
  linkContracts,
  type BuiltClass,
  type ServingPeer
} from '@instar/planner'
import { describe, expect, test } from 'vitest'
import { classUpgrade, gateway, logOf, patchOf2, twinUpgrade } from '../../packages/core/test/descriptors.js'

const contractWith = (method: string): ContractFacts => ({
  name: 'Counter1',
  methods: [{ name: method, kind: 'query' }]
})
const [a, b, c] = [contractWith('a'), contractWith('b'), contractWith('c')]
const genesis = [classUpgrade(1, { contract: contractHash(a) }), gateway(1, 1)]

describe('the build', () => {
  const names = { oldClass: 'Counter1', newClass: 'Counter1' }
  const twinTo = (version: number, contract: ContractFacts) =>
    twinUpgrade(version, { ...names, contract: contractHash(contract) })

  /** Links the last class upgrade of the last version. */
  function link(later: ClassUpgrade[][], facts: Partial<ModuleFacts>, lowestServed = 1): ClassUpgrade {
    return linkContracts(
      logOf(genesis, ...later),
      later.flat().at(-1)!,
      { facts, source: 'module.ts' } as BuiltClass,
      lowestServed
    )
  }

  test('finds old contracts, and those of the same release', () => {
    const { calls } = link([[twinTo(2, b)], [twinTo(3, c), gateway(3, 1)]], {
      calls: [c, a, b].map(contract => ({ contract }))
    })
    expect(calls?.map(each => each.version)).toEqual([3, 1, 2])
  })

  test('refuses a contract that no version has, or only a superseded one', () => {
    const calls = [{ contract: b }]
    expect(() => link([[gateway(2, 1)]], { calls })).toThrow('module.ts calls a contract of Counter1 that no version')
    expect(() => link([[twinTo(2, b)], [patchOf2(3, { ...names, from: 1 })], [gateway(4, 1)]], { calls })).toThrow(
      'no version'
    )
  })

  test('needs a version to tell two contracts apart that look the same', () => {
    const later = [[twinTo(2, a)], [gateway(3, 1)]]
    expect(() => link(later, { calls: [{ contract: a }] })).toThrow('versions 1 and 2 look the same')
    expect(link(later, { calls: [{ contract: a, version: 3 }] }).calls).toMatchObject([{ version: 2 }])
    expect(() => link(later, { calls: [{ contract: a, version: 9 }] })).toThrow('version 9 does not have')
  })

  test('refuses to convert the state again with an upgrade whose two contracts look the same', () => {
    const twin = twinTo(2, a)
    const facts = { ...names, oldContract: a, contract: a, past: 'twin', transform: 'mapping' }
    const build = (entry: string, start: number) => () =>
      assertNotRepeated(logOf(genesis, [twin], [patchOf2(3, names)]), { facts, built: { entry } } as BuiltClass, start)
    expect(build(twin.entry, 3)).toThrow('looks like the upgrade to version 2')
    expect(build('further.mjs', 3)).not.toThrow()
    expect(build(twin.entry, 1)).not.toThrow()
  })

  test('replaces the served simulation objects that have the contracts and the model of a mended upgrade', () => {
    const later = [[twinTo(2, b)], [twinTo(3, c)], [patchOf2(4, names)]]
    const mended = (oldContract: ContractFacts, contract: ContractFacts, past = 'twin') =>
      ({ oldContract, contract, past }) as ModuleFacts
    const both = { ...mended(b, c), simulations: [mended(a, b)] }
    expect(link(later, both).simulations).toEqual([{ version: 3 }, { version: 2, index: 0 }])
    expect(link(later, both, 2).simulations).toEqual([{ version: 3 }])
    for (const wrong of [mended(a, c), mended(a, b, 'direct')])
      expect(() => link(later, { simulations: [wrong] })).toThrow('matches no upgrade')
  })
})

function counter(low: number, reachable = true): ServingPeer {
  return { peer: `serves-${low}`, class: 'Counter2', running: 2, served: [low, 2], reachable }
}

test('a release is refused if all reachable receivers have retired a called contract, or cannot serve it', () => {
  const log = logOf(genesis, [twinUpgrade(2)], [gateway(3, 1)])
  const others = [counter(1, false), { ...counter(1), class: 'Gateway' }]
  expect(() => assertCallsServed(log, [counter(2), ...others])).toThrow(
    'Gateway calls the contract of Counter1 from version 1, which is retired'
  )
  for (const peers of [[], [counter(1), counter(2)]]) expect(() => assertCallsServed(log, peers)).not.toThrow()
  expect(() => assertCallsServed(logOf(genesis, [classUpgrade(2, { past: undefined }), gateway(2, 1)]), [])).toThrow(
    'cannot serve at version 2'
  )
})

describe('the plan', () => {
  const dated = { retirement: { quietMs: 0, notAfter: '2031-01-01T00:00:00.000Z' } }
  const twin = [twinUpgrade(2)]
  const warnings = (later: ClassUpgrade[][], lows = [1]) =>
    callerWarnings(
      logOf(genesis, ...later),
      lows.map(low => counter(low))
    )

  test.each<[string, ClassUpgrade[][], number[]?]>([
    ['The --retire-by of version 2 cuts these calls off from 2031', [[twinUpgrade(2, dated)]]],
    ['The --retire-by of version 3 cuts', [[classUpgrade(2)], [patchOf2(3, dated)]]],
    ['which peers cannot serve at version 2', [[classUpgrade(2, { past: undefined })]]],
    ['These peers have retired it', [twin, [gateway(3, 1)]], [1, 2]],
    ['the new Gateway declares no contract of that class', [[{ ...gateway(2, 1), calls: undefined }]]],
    ['its twin does not declare', [[{ ...gateway(2, 1), compatible: false, past: 'twin' }]]],
    ['Callers of Counter2 at version 1, including Gateway, do not get this patch', [twin, [patchOf2(3)]]],
    ['with code of version 3', [twin, [patchOf2(3, { simulations: [{ version: 2 }] })], [patchOf2(4)]]]
  ])('warns: %s', (words, later, lows = [1]) => {
    expect(warnings(later, lows)).toEqual([expect.stringContaining(words)])
  })

  test.each<[string, Partial<ClassUpgrade>, string[]]>([
    ['{members}', { future: undefined }, ['future']],
    ['{members.port}', { past: undefined }, ['past']],
    ['{members}', {}, []],
    ['{members}', { future: undefined, past: undefined, compatible: true }, []],
    ['{members.raft}', { future: undefined, past: undefined }, []]
  ])('of a program with %s and %o warns that its members need: %j', (word, upgrade, roles) => {
    const endpoints = { port: { kind: 'grpc' }, raft: { kind: 'tcp' } } as const
    const program = { files: { any: '0'.repeat(64) }, run: ['x', word], config: [], endpoints }
    const log = logOf([classUpgrade(1, { program })], [classUpgrade(2, { program, ...upgrade })])
    expect(callerWarnings(log, []).map(each => /has no `(\w+)`/.exec(each)?.[1])).toEqual(roles)
  })

  test('has no warning if every caller is served and patched', () => {
    expect(warnings([[twinUpgrade(2, dated), gateway(2, 2)]])).toEqual([])
    expect(warnings([twin, [patchOf2(3, { simulations: [{ version: 2 }] })]])).toEqual([])
    expect(warnings([[classUpgrade(2)], [patchOf2(3)]])).toEqual([])
    expect(warnings([twin, [gateway(3, 2)], [patchOf2(4)]], [2])).toEqual([])
  })
})
