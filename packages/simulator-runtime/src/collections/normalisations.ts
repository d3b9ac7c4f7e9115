// A shape only shows that a validator normalises its values. So `trim` and `toLowerCase` look the same, until they run on sample values.

import { sha256Hex } from '@instar/formats'
import { listLinksRecursively, type ShapeLink } from '../definition/derive/link.js'
import {
  expandUnion,
  listShapesRecursively,
  normalisationDescription,
  type ValidatorShape
} from '../definition/derive/shapes/shape.js'
import { validateNow } from '../definition/derive/values.js'
import { observeOutcome, varying } from './outcomes.js'
import { listSampleValues } from './sample-values.js'
import { copyStoredValue } from './stored-value.js'

const observed = new WeakMap<ValidatorShape, string | typeof varying>()

/** Returns a hash of what each normalising part of a type does to sample values, or `varying` if the part is not pure. */
export function observeNormalisations(root: ValidatorShape): Array<string | typeof varying> {
  return observeEach(listShapesRecursively(root))
}

/** Whether a new type may change a value that the old type has stored. It skips the parts that only the new type has. */
export function hasNewNormalisation(link: ShapeLink): boolean {
  return listLinksRecursively(link).some(({ old, new: next }) => {
    const [before, after] = [observeEach(expandUnion(old)), observeEach(expandUnion(next))]
    return after.some(each => !before.includes(each))
  })
}

function observeEach(shapes: readonly ValidatorShape[]): Array<string | typeof varying> {
  const normalising = shapes.filter(each => each.rules?.includes(normalisationDescription))
  return normalising.map(shape => {
    const hash = observed.get(shape) ?? observeNormalisation(shape)
    observed.set(shape, hash)
    return hash
  })
}

function observeNormalisation(shape: ValidatorShape): string | typeof varying {
  const normalise = (sample: unknown): unknown => {
    const result = shape.source && validateNow(shape.source.validator, copyStoredValue(sample))
    return result?.issues === undefined ? result?.value : undefined
  }
  const outcomes = listSampleValues(shape).map(sample => observeOutcome(() => normalise(sample)))
  // A pattern can refuse every sample. The number of normalisations then still shows an added one.
  const count = shape.rules?.filter(each => each === normalisationDescription).length
  return outcomes.includes(varying) ? varying : sha256Hex(JSON.stringify([count, outcomes]))
}
