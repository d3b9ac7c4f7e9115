import { isDeepStrictEqual } from 'node:util'
import { defineSpecification, type ArgumentsArbitrary, type Lens } from '@instar/check'
import upgrade from './causal-store.ts'
import type { Sibling, TimestampedValue } from './contracts.ts'
import { network } from './network.specification.ts'
import { Ring } from './ring.ts'
import { listUnreplacedWrites, toSibling } from './siblings.ts'

type Copies<T> = ReadonlyMap<string, T>

function view<T>(): Lens<Copies<T>> {
  return {
    read: async state => new Map(await state.iterator<string, T>().all()),
    write: async (copies, state) => {
      for (const [key, copy] of copies) await state.put(key, copy)
    }
  }
}

function latest(copies: Copies<Sibling[]>): Copies<TimestampedValue> {
  return new Map(
    [...copies].flatMap(([key, [first]]) => (first ? [[key, { value: first.value, time: first.time }]] : []))
  )
}

type Arbitraries = Parameters<ArgumentsArbitrary<unknown>>[0]
const ringId = (fc: Arbitraries) => fc.constant(new Ring(network.nodes).id)
const text = (fc: Arbitraries) => fc.constantFrom('a', 'b')
const time = (fc: Arbitraries) => fc.integer({ min: 1, max: 4 })
const entry = (fc: Arbitraries) => fc.tuple(text(fc), time(fc)).map(([value, time]) => ({ value, time }))
const sibling = (fc: Arbitraries) =>
  fc
    .tuple(entry(fc), fc.constantFrom('kim', 'lou'))
    .map(([entry, writer]) => ({ ...entry, writer, seen: { [writer]: entry.time } }))
const oneKey = (fc: Arbitraries) => fc.tuple(ringId(fc), text(fc))

export default defineSpecification(upgrade, {
  network,
  views: { old: view<TimestampedValue>(), new: view<Sibling[]>() },
  invariant: (old, next) => isDeepStrictEqual(old, latest(next)) || 'an entry is not the latest sibling',
  map: old => new Map([...old].map(([key, entry]) => [key, [toSibling(entry)]])),
  shadows: {
    old: {
      keep: (next, { args: [, key, entry] }) =>
        new Map(next).set(key, listUnreplacedWrites([...(next.get(key) ?? []), toSibling(entry)])),
      forget: (next, { args: [, key] }) => new Map([...next].filter(([each]) => each !== key)),
      startRepair: next => next
    },
    new: { merge: (_, { after }) => latest(after), forget: (_, { after }) => latest(after), startRepair: old => old }
  },
  arguments: {
    keep: fc => fc.tuple(ringId(fc), text(fc), entry(fc)),
    merge: fc => fc.tuple(ringId(fc), text(fc), fc.array(sibling(fc), { minLength: 1, maxLength: 2 })),
    lacks: fc => fc.tuple(ringId(fc), fc.array(fc.tuple(text(fc), time(fc)), { maxLength: 2 })),
    fetch: oneKey,
    siblings: oneKey,
    forget: oneKey,
    digests: fc => fc.tuple(),
    startRepair: fc => fc.tuple()
  }
})
