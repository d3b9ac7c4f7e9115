import { v2, type Colour } from '../bases/sets.js'
import { correctTwinSets, createTwinSets, FutureColors } from '../bases/twin-sets.js'
import type { Mistake } from '../mistake.js'

class PaintsByChance extends FutureColors {
  override async $insert({ args: [x] }: Parameters<FutureColors['$insert']>[0]) {
    if (await this.contains(x)) return []
    const color: Colour = Math.random() < 0.5 ? 'blue' : 'green'
    await this.insertColor(x, color)
    return [v2.insertColor(x, color)]
  }
}

export default {
  planted: 'a shadow uses its own random numbers, so its effect differs from the call that it returns',
  needs: 'chance',
  found: { kind: ['shadow', 'determinism'], naming: /insertColor\(\d+, "green"\)|depends on something else/ },
  wrong: createTwinSets({ future: PaintsByChance }),
  corrected: correctTwinSets
} satisfies Mistake
