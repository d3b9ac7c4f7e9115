import { v2 } from '../bases/sets.js'
import { correctTwinSets, createTwinSets, FutureColors } from '../bases/twin-sets.js'
import type { Mistake } from '../mistake.js'

class Repaints extends FutureColors {
  override async $insert({ args: [x] }: Parameters<FutureColors['$insert']>[0]) {
    await this.insertColor(x, 'blue')
    return [v2.insertColor(x, 'blue')]
  }
}

export default {
  planted: 'an insertion at version 1 changes the colour of an existing element in the twin',
  found: { kind: 'shadow', naming: /v1\.insert/ },
  wrong: createTwinSets({ future: Repaints }),
  corrected: correctTwinSets
} satisfies Mistake
