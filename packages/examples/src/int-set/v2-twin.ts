import { callsOf, defineUpgrade, type Shadowed } from '@instar/simulator-runtime'
import { colorSet, intSet } from './contracts.ts'
import oldClass, { IntSet } from './v1.ts'
import direct, { ColorSet } from './v2.ts'

const v1 = callsOf(intSet)
const v2 = callsOf(colorSet)

/**
 * Serves version 2 until the upgrade. It keeps its own complete state, which the `$…` methods update after each version 1 command. Elements
 * inserted at version 1 are blue.
 */
class FutureColorSet extends ColorSet {
  async $insert({ args: [x] }: Shadowed<typeof intSet, 'insert'>) {
    if (await this.contains(x)) return []
    await this.insertColor(x, 'blue')
    return [v2.insertColor(x, 'blue')]
  }

  async $delete({ args: [x] }: Shadowed<typeof intSet, 'delete'>) {
    await this.delete(x)
    return [v2.delete(x)]
  }
}

/**
 * Serves version 1 after the upgrade. It keeps its own complete state, which the `$…` methods update after each version 2 command, ignoring
 * colours.
 */
class PastIntSet extends IntSet {
  async $insertColor({ args: [x] }: Shadowed<typeof colorSet, 'insertColor'>) {
    await this.insert(x)
    return [v1.insert(x)]
  }

  async $delete({ args: [x] }: Shadowed<typeof colorSet, 'delete'>) {
    await this.delete(x)
    return [v1.delete(x)]
  }
}

/**
 * The upgrade to version 2 as a twin: the classes of both versions run, each with its own complete state. No call is refused, and a
 * rollback keeps every element. It loses the colours, because version 1 cannot store them.
 */
export default defineUpgrade({
  from: oldClass,
  to: direct.to,
  twin: {
    /** Converts one entry of the old state. Every element becomes blue. Version 2 does not need the entry `size`. */
    map: async ({ sublevel, key }, { newState }) => {
      if (sublevel[0] === 'items') await newState.sublevel('items').put(key, 'blue')
    },
    future: FutureColorSet,
    past: PastIntSet
  }
})
