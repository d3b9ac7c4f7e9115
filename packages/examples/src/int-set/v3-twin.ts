import { callsOf, defineClass, defineUpgrade, type Shadowed } from '@instar/simulator-runtime'
import { colorSet, countingColorSet, type Colour } from './contracts.ts'
import twin from './v2-twin.ts'
import { ColorSet } from './v2.ts'

/**
 * Version 3 as a twin upgrade. This class adds `countByColor`, which reads all elements. The state stores no counts, because Instar
 * converts each old entry separately and so cannot compute totals.
 */
class CountingColorSet extends ColorSet {
  async countByColor(): Promise<Partial<Record<Colour, number>>> {
    const counts: Partial<Record<Colour, number>> = {}
    for await (const color of this.ctx.state.sublevel<string, Colour>('items').values()) {
      counts[color] = (counts[color] ?? 0) + 1
    }
    return counts
  }
}

const v2 = callsOf(colorSet)
const v3 = callsOf(countingColorSet)

/**
 * Serves version 3 until the upgrade. Both versions have the same commands, so each `$…` method simply runs the command of the same name.
 */
class FutureCountingColorSet extends CountingColorSet {
  async $insertColor({ args }: Shadowed<typeof colorSet, 'insertColor'>) {
    await this.insertColor(...args)
    return [v3.insertColor(...args)]
  }

  async $delete({ args }: Shadowed<typeof colorSet, 'delete'>) {
    await this.delete(...args)
    return [v3.delete(...args)]
  }
}

class PastColorSet extends ColorSet {
  async $insertColor({ args }: Shadowed<typeof countingColorSet, 'insertColor'>) {
    await this.insertColor(...args)
    return [v2.insertColor(...args)]
  }

  async $delete({ args }: Shadowed<typeof countingColorSet, 'delete'>) {
    await this.delete(...args)
    return [v2.delete(...args)]
  }
}

export default defineUpgrade({
  from: twin.to,
  to: defineClass(countingColorSet, CountingColorSet),
  twin: {
    map: ({ key, value }, { newState }) => newState.sublevel('items').put(key, value),
    future: FutureCountingColorSet,
    past: PastColorSet
  }
})
