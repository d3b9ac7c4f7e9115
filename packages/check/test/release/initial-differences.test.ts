import { encodeStoredValue } from '@instar/simulator-runtime/internal'
import { expect, it } from 'vitest'
import { listInitialDifferences } from '../../src/release/initial-differences.js'

type State = Record<string, unknown>
const encode = (state: State) => new Map(Object.entries(state).map(([key, value]) => [key, encodeStoredValue(value)]))

it.for<[string, State[], State, string[]]>([
  ['another order of fields', [{ a: { x: 1, y: 2 } }], { a: { y: 2, x: 1 } }, []],
  ['an added, a changed and a removed entry', [{ a: 1, b: 2 }], { b: 3, c: 4 }, ['a', 'b', 'c']],
  ['a time', [{ a: { at: 1, fee: 5 } }, { a: { at: 2, fee: 5 } }], { a: { at: 9, fee: 5 } }, []],
  [
    'a change beside a time',
    [{ a: [{ at: 1, fee: 7 }] }, { a: [{ at: 2, fee: 7 }] }],
    { a: [{ at: 9, fee: 5 }] },
    ['a']
  ],
  ['a new random entry', [{ secret: 'x' }, { secret: 'y' }], {}, ['secret']],
  ['a new random field', [{ a: { salt: 'x' } }, { a: { salt: 'y' } }], { a: {} }, ['a']],
  [
    'random keys',
    [
      { 'user:x': 1, p: 1 },
      { 'user:y': 1, q: 1 }
    ],
    { 'user:z': 1, r: 1 },
    []
  ],
  [
    'new random keys',
    [
      { 'user:x': 1, p: 1 },
      { 'user:y': 1, q: 1 }
    ],
    {},
    ['user', 'entries']
  ]
])('compares initial states with %s', ([, samples, upgraded, names]) => {
  expect(listInitialDifferences(samples.map(encode), encode(upgraded)).map(each => each.name)).toEqual(names)
})
