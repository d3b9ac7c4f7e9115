import { defineClass, defineUpgrade } from '@instar/simulator-runtime'
import { colorSet, ColorSet, createShadowedSets, type Colour } from '../bases/sets.js'
import type { Mistake, UpgradeUnderTest } from '../mistake.js'

const codes: readonly Colour[] = ['blue', 'red', 'green']

/** Reads colours that are stored either as names or as numeric codes. */
class ReadsBoth extends ColorSet {
  override async getColor(x: number): Promise<Colour> {
    const color = await super.getColor(x)
    return typeof color === 'number' ? (codes[color] ?? 'blue') : color
  }
}

class WritesCodes extends ReadsBoth {
  override insertColor(x: number, color: Colour): Promise<void> {
    return this.items.put(String(x), codes.indexOf(color))
  }
}

function patched(by: typeof ColorSet): UpgradeUnderTest {
  const { versions, specifications } = createShadowedSets()
  const patch = defineUpgrade({ from: colorSet, to: defineClass(colorSet, by) })
  return { versions: [...versions, patch], specifications }
}

export default {
  planted: 'a patch stores colours as numbers, which the old code cannot read after rolling back',
  found: {
    kind: ['identity', 'type'],
    naming: /version 3 has written the entry "-?\d+" = \d, and version 2 writes "\w+"/
  },
  wrong: patched(WritesCodes),
  corrected: patched(ReadsBoth)
} satisfies Mistake
