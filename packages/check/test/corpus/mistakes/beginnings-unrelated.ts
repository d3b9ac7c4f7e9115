import { defineClass, defineUpgrade } from '@instar/simulator-runtime'
import {
  colorSet,
  ColorSet,
  correctSets,
  FutureColorSet,
  intSet,
  PastIntSet,
  transform,
  withSpecification
} from '../bases/sets.js'
import type { Mistake } from '../mistake.js'

export default {
  planted: 'a new object of the new class begins with an element, but one of the old class is empty',
  found: { kind: 'specification', naming: /initial states/ },
  wrong: withSpecification(
    defineUpgrade({
      from: intSet,
      to: defineClass(colorSet, ColorSet, { initialize: state => state.put('1', 'blue') }),
      future: { model: 'shadowed', implementation: FutureColorSet },
      past: { model: 'shadowed', implementation: PastIntSet },
      transform
    })
  ),
  corrected: correctSets
} satisfies Mistake
