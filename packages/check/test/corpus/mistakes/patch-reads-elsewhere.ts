import { defineClass, defineUpgrade, type StateView } from '@instar/simulator-runtime'
import { colorSet, ColorSet, createShadowedSets } from '../bases/sets.js'
import type { Mistake, UpgradeUnderTest } from '../mistake.js'

class Tidier extends ColorSet {
  protected override get items(): StateView {
    return this.ctx.state.sublevel('items')
  }
}

function patched(withTransform: boolean): UpgradeUnderTest {
  const { versions, specifications } = createShadowedSets()
  const ends = { from: colorSet, to: defineClass(colorSet, Tidier) }
  const patch = defineUpgrade(
    withTransform
      ? {
          ...ends,
          transform: async ({ oldState, newState }) => {
            for await (const [x, color] of oldState.iterator()) await newState.sublevel('items').put(x, color)
          }
        }
      : ends
  )
  return { versions: [...versions, patch], specifications }
}

export default {
  planted: 'a patch reads its state from other keys, but has no transform to move the state there',
  found: { kind: 'identity', naming: /upgrade to 3[^]*contains\(\d+\) = false/ },
  wrong: patched(false),
  corrected: patched(true)
} satisfies Mistake
