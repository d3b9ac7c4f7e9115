import type { ContractSummary } from '@instar/bundler'
import { classesAtVersion, type DeclaredHealthPolicy, omitUndefined } from '@instar/formats'
import { describe, expect, it } from 'vitest'
import {
  deriveChangeFromPlainClass,
  deriveChangeFromUpgradeModule,
  mergeHealthPolicy
} from '../../src/draft/class-change.js'
import { classModule, containing, createLog, programModule, shopAndMail, upgradeModule } from '../builders.js'

const known = classesAtVersion(createLog(shopAndMail), 1)
const probing = (method: string): DeclaredHealthPolicy => ({ probe: { method } })
const withMethods = (...methods: ContractSummary['methods']) =>
  classModule('new', { contract: { name: 'Shop', methods } })
const twoQueries = withMethods({ name: 'count', kind: 'query' }, { name: 'list', kind: 'query' })

describe('an upgrade', () => {
  it('names its declared losses in the plan', () => {
    const module = upgradeModule('a', 'b', { losses: { list: 'archived tasks' } })
    expect(deriveChangeFromUpgradeModule(module, known).hints).toEqual(['Callers of list lose archived tasks.'])
  })

  it('takes its models, its reverse transform and its health policy from the module', () => {
    const [models, own] = [
      { future: 'direct', past: 'shadowed' } as const,
      { reverse: { loses: 'tags' }, health: probing('b') }
    ]
    expect(deriveChangeFromUpgradeModule(upgradeModule('a', 'b', { ...models, ...own }), known)).toEqual({
      fields: {
        oldClass: 'Shop',
        newClass: 'Shop',
        compatible: false,
        transform: 'whole',
        state: 'managed',
        ...models
      },
      ...own,
      hints: []
    })
  })

  it('needs an old class that the network has', () => {
    const module = upgradeModule('a', 'b', { oldClass: 'Store' })
    expect(() => deriveChangeFromUpgradeModule(module, known)).toThrow(
      'a-to-b.ts upgrades the class Store, but the newest version of the network has only Shop, Mail.'
    )
    expect(() => deriveChangeFromUpgradeModule(module, known, 3)).toThrow('but version 3 has only')
  })

  it.each([{ future: 'twin' }, { past: 'shadowed' }] as const)('of a program cannot have %j', models => {
    const module = { ...programModule(), ...upgradeModule('a', 'b', models) }
    expect(() => deriveChangeFromUpgradeModule(module, known)).toThrow('does not work with a program')
  })
})

describe('a patch', () => {
  it('must keep the contract', () => {
    const before = { ...upgradeModule('a', 'b').facts, version: 2 }
    expect(() => deriveChangeFromPlainClass(classModule(), before)).toThrow(
      'new.ts is neither a patch nor an extension of Shop, because its contract differs from version 2: it has the new method a. If b was released from another branch, first merge that branch. To write the upgrade that a changed contract needs, run instar upgrade draft new.ts.'
    )
    expect(() => deriveChangeFromPlainClass(classModule(), before, true)).toThrow('with --from 2=<module>.')
  })

  it('suggests a merge only if the branch lacks the commit that has released a missing method', () => {
    const before = { ...upgradeModule('a', 'b').facts, version: 2, commit: 'ab'.repeat(20) }
    const refuse = (isMerged: boolean) => () => deriveChangeFromPlainClass(classModule(), { ...before, isMerged })
    expect(refuse(false)).toThrow('which has b: first run git merge abababababab.')
    expect(refuse(true)).toThrow('it has the new method a. To write the upgrade')
  })

  it.each([
    [
      'with a condition in code',
      { kind: 'any', rules: ['a condition in code'] },
      ['cannot compare conditions in code']
    ],
    ['without one', { kind: 'any' }, []]
  ])('says what the author must compare in a contract %s', (_, shape, hints) => {
    const contract = { ...classModule().facts.contract, types: { methods: {}, shapes: [shape], fingerprint: '' } }
    const module = classModule('new', { contract })
    expect(deriveChangeFromPlainClass(module, { ...module.facts, version: 2 }).hints).toEqual(hints.map(containing))
  })
})

describe('the health policy', () => {
  const combine = (health?: DeclaredHealthPolicy, option?: DeclaredHealthPolicy, module = twoQueries) =>
    mergeHealthPolicy(module, { ...deriveChangeFromUpgradeModule(module, known), ...omitUndefined({ health }) }, option)

  it('comes from the module, unless --health overrides it', () => {
    expect(combine()).toBeUndefined()
    expect(combine(undefined, {})).toEqual({})
    expect(combine(probing('count'))).toEqual(probing('count'))
    expect(combine(probing('count'), probing('list'))).toEqual(probing('list'))
  })

  it.each([
    ['count, list', twoQueries],
    ['none', withMethods({ name: 'buy', kind: 'command' })]
  ])('can probe only a query, of which the class has: %s', (queries, module) => {
    expect(() => combine(undefined, probing('buy'), module)).toThrow(
      `new.ts cannot use the probe buy, because Shop has no query of that name. Its queries are: ${queries}.`
    )
  })
})
