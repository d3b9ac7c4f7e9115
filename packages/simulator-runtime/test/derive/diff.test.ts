import { expect, it } from 'vitest'
import { z } from 'zod'
import { diffContractTypes, diffDerivedUpgrade, serialiseContractTypes } from '../../src/definition/derive/derive.js'
import { change, command, query, type Method } from '../../src/index.js'
import { contract, derive } from './builders.js'

const Old = z.object({ text: z.string(), active: z.boolean(), done: z.boolean(), colour: z.string() })
const methodsOf = (task: z.ZodType) => ({
  save: command(z.tuple([task]), z.void()),
  list: query(z.tuple([]), z.array(task))
})

it('says what a derived upgrade does to each field, and where the type occurs', () => {
  const New = z.object({ title: z.string(), column: z.enum(['todo', 'done']), rank: z.int() })
  const { save, list } = methodsOf(New)
  const contracts = { old: contract(methodsOf(Old)), new: contract({ save, all: list }) }
  const converted = change(Old, New, {
    renamed: { text: 'title' },
    added: { rank: 0 },
    removed: { colour: 'grey' },
    up: ({ done }) => ({ column: done ? 'done' : 'todo' }),
    down: ({ column }) => ({ active: false, done: column === 'done' })
  })
  const { derivation } = derive(contracts.old, contracts.new, {
    changes: [converted],
    renamed: { list: 'all' },
    stored: { tasks: Old }
  })
  const inTask = (text: string) => ({ text, methods: ['save', 'list'], stored: ['tasks'] })
  expect(diffDerivedUpgrade(contracts, derivation)).toEqual([
    { text: '~ method list becomes all', methods: [], stored: [] },
    inTask('~ field text becomes title'),
    inTask('~ fields active and done become column'),
    inTask('- field colour'),
    inTask('+ field rank, which is 0 in old values')
  ])
})

it('shows a conversion between two types of the same shape', () => {
  const [Dollars, Cents] = [z.number(), z.number()]
  const [old, next] = [
    contract(methodsOf(z.object({ price: Dollars }))),
    contract(methodsOf(z.object({ price: Cents })))
  ]
  const changes = [change(Dollars, Cents, { up: each => each * 100, down: each => each / 100 })]
  expect(diffDerivedUpgrade({ old, new: next }, derive(old, next, { changes }).derivation)).toMatchObject([
    { text: '~ field price is converted' }
  ])
})

it.each<[Record<string, Method>, string[]]>([
  [methodsOf(Old), []],
  [{ ...methodsOf(Old), count: query(z.tuple([]), z.int()) }, ['+ method count']],
  [{ save: methodsOf(Old).save }, ['- method list']],
  [methodsOf(Old.extend({ note: z.string().optional() })), ['+ field note, optional']],
  [methodsOf(Old.extend({ text: z.string().max(9) })), ['~ field text has a lower maximum']],
  [{ ...methodsOf(Old), save: command(z.tuple([Old, z.int().optional()]), z.void()) }, ['+ argument 2, optional']]
])('compares two contracts without an upgrade: %# %j', (methods, lines) => {
  const [old, next] = [serialiseContractTypes(contract(methodsOf(Old))), serialiseContractTypes(contract(methods))]
  expect(diffContractTypes(old, next).map(each => each.text)).toEqual(lines)
})
