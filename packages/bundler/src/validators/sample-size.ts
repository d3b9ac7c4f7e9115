// The values of a type with shared parts can double with each level. These limits keep each sample small enough to validate.

/** The size of a sample value. */
interface SampleSize {
  /** The number of parts, with the value itself. A part that is `undefined` counts as absent. */
  readonly parts: number
  /** The number of nested objects and lists. */
  readonly depth: number
}

/** How many values of a part are tried within its object or list. */
export const variantsMax = 8
/** Only the first value of a part may be larger than this. */
const variantPartsMax = 100
/** A larger first value is replaced, if the part has a small one. */
const ordinaryPartsMax = 500
/** A larger value is not tried within other values. */
const nestedPartsMax = 2500
/** Nor is a deeper one. A library may validate a part once for each option of each union around it. */
const nestedDepthMax = 12
/** The samples of one type that exceed {@link nestedPartsMax} have at most this many parts in total. */
const largePartsMax = 200_000

/** Says why a type has no whole sample. */
export const sampleLimitDescription = `more than ${nestedPartsMax} parts or ${nestedDepthMax} levels`

const sizes = new WeakMap<object, SampleSize>()

/** Selects the values of a part that are tried within its object or list, beginning with the most ordinary one. Empty if all are too large. */
export function selectVariants(values: readonly unknown[]): unknown[] {
  const fitting = values.filter(each => measure(each).parts <= nestedPartsMax && measure(each).depth <= nestedDepthMax)
  if (fitting.length === 0) return []
  const stride = Math.ceil(fitting.length / variantsMax)
  const isSmall = (value: unknown): boolean => measure(value).parts <= variantPartsMax
  const others = fitting.filter((value, i) => i > 0 && (i < variantsMax || i % stride === 0) && isSmall(value))
  const [ordinary] = fitting
  const smallest = fitting.reduce((a, b) => (measure(b).parts < measure(a).parts ? b : a))
  const isOutgrown = ordinary !== values[0] || measure(ordinary).parts > ordinaryPartsMax
  return [isOutgrown && isSmall(smallest) ? smallest : ordinary, ...others]
}

/** Returns the samples of one type, without the large ones that exceed their common limit. */
export function limitLargeSamples(values: readonly unknown[]): unknown[] {
  let left = largePartsMax
  return values.filter(value => {
    const { parts } = measure(value)
    if (parts <= nestedPartsMax) return true
    if (parts > left) return false
    left -= parts
    return true
  })
}

/** Samples share their parts, so this measures each object once. */
function measure(value: unknown): SampleSize {
  if (typeof value !== 'object' || value === null || value instanceof Date || ArrayBuffer.isView(value))
    return { parts: value === undefined ? 0 : 1, depth: 0 }
  const size =
    sizes.get(value) ??
    Object.values(value)
      .map(measure)
      .reduce((sum, each) => ({ parts: sum.parts + each.parts, depth: Math.max(sum.depth, each.depth + 1) }), {
        parts: 1,
        depth: 1
      })
  sizes.set(value, size)
  return size
}
