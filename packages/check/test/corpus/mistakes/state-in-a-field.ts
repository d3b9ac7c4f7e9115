import { type Colour, correctSets, createShadowedSets, FutureColorSet } from '../bases/sets.js'
import type { Mistake } from '../mistake.js'

class Remembers extends FutureColorSet {
  // The mistake: state is kept in a private field, which is lost after each request. Private fields cannot be frozen.
  readonly #colours = new Map<number, Colour>()

  override async insertColor(x: number, color: Colour): Promise<void> {
    await this.ctx.delegate.insert(x)
    this.#colours.set(x, color)
  }

  override async getColor(x: number): Promise<Colour> {
    return this.#colours.get(x) ?? super.getColor(x)
  }
}

export default {
  planted: 'a colour is stored in a field of the instance, which is gone after the call',
  found: { kind: 'sequence', naming: /v2\.insertColor[^]*v2\.getColor\(\d+\) = "blue"/ },
  wrong: createShadowedSets({ future: Remembers }),
  corrected: correctSets
} satisfies Mistake
