import { defineSpecification, type Lens, type SpecificationInit } from '@instar/check'
import type { colorSet, Colour, countingColorSet } from './contracts.ts'
import { coloursView, colorSetSpecificationInit as initV2, type ColoursByElement } from './v2.specification.ts'
import upgrade from './v3.ts'

const countedView: Lens<ColoursByElement> = {
  read: coloursView.read,
  write: async (next, state) => {
    await coloursView.write(next, state)
    const counts = state.sublevel<Colour, number>('counts')
    for (const color of Object.values(next)) await counts.put(color, ((await counts.get(color)) ?? 0) + 1)
  }
}

type Init = SpecificationInit<typeof colorSet, typeof countingColorSet, ColoursByElement, ColoursByElement>

const same = (_: ColoursByElement, { after }: { readonly after: ColoursByElement }): ColoursByElement => after

export const countingSpecificationInit: Init = {
  views: { old: coloursView, new: countedView },
  invariant: (old, next) => show(old) === show(next) || 'the sets have different elements or colours',
  map: old => old,
  shadows: { old: { insertColor: same, delete: same }, new: { insertColor: same, delete: same } },
  arguments: initV2.arguments ?? {}
}

/** Specifies that `countByColor` may be refused until the upgrade. */
export default defineSpecification(upgrade, {
  ...countingSpecificationInit,
  disallow: { new: { countByColor: 'counting has not begun' } }
})

function show(set: ColoursByElement): string {
  return JSON.stringify(Object.entries(set).sort())
}
