import { defineSpecification, type Lens, type SpecificationInit } from '@instar/check'
import { colours, type colorSet, type Colour, type intSet } from './contracts.ts'
import upgrade from './v2.ts'

/** The elements of a set, each with its colour. */
export type ColoursByElement = Readonly<Record<string, Colour>>

const elements: Lens<readonly string[]> = {
  read: state => state.sublevel('items').keys().all(),
  write: async (old, state) => {
    for (const x of old) await state.sublevel('items').put(x, true)
    if (old.length > 0) await state.put('size', old.length)
  }
}

export const coloursView: Lens<ColoursByElement> = {
  read: async state => Object.fromEntries(await state.sublevel<string, Colour>('items').iterator().all()),
  write: async (next, state) => {
    for (const [x, color] of Object.entries(next)) await state.sublevel('items').put(x, color)
  }
}

type Init = SpecificationInit<typeof intSet, typeof colorSet, readonly string[], ColoursByElement>

/** Specifies that the sets of both versions always have the same elements, whichever simulation model the upgrade uses. */
export const colorSetSpecificationInit: Init = {
  views: { old: elements, new: coloursView },
  invariant: (old, next) =>
    old.toSorted().join() === Object.keys(next).sort().join() || 'the sets have different elements',
  map: old => Object.fromEntries(old.map(x => [x, 'blue'])),
  shadows: {
    old: {
      insert: (next, { args: [x] }) => ({ [x]: 'blue', ...next }),
      delete: (next, { args: [x] }) => without(next, x)
    },
    new: {
      insertColor: (old, { args: [x] }) => [...new Set([...old, String(x)])].sort(),
      delete: (old, { args: [x] }) => old.filter(each => each !== String(x))
    }
  },
  arguments: {
    insert: fc => fc.tuple(fc.constantFrom(1, 2, 3)),
    insertColor: fc => fc.tuple(fc.constantFrom(1, 2, 3), fc.constantFrom(...colours)),
    delete: fc => fc.tuple(fc.constantFrom(1, 2, 3)),
    contains: fc => fc.tuple(fc.constantFrom(1, 2, 3)),
    getColor: fc => fc.tuple(fc.constantFrom(1, 2, 3))
  }
}

/**
 * Specifies which calls a direct simulation object may refuse. A direct simulation object does not see the calls to the other version, so
 * it cannot serve every call correctly.
 */
export default defineSpecification(upgrade, {
  ...colorSetSpecificationInit,
  disallow: {
    old: { size: 'a colour set cannot say how many elements it has' },
    new: { insertColor: ([, color]) => (color === 'blue' ? undefined : 'only blue can be kept') }
  }
})

function without(next: ColoursByElement, x: number): ColoursByElement {
  const { [x]: _, ...others } = next
  return others
}
