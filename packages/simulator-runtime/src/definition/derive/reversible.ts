// Proves that the `down` function of a change loses nothing. The proof works if the changed fields have only a few possible values, such as
// flags and enums: it tries every combination. Converters are pure, so the result holds for all values, unless a converter uses another
// field.

import type { Convert } from '../change.js'
import { findObjectShapesConvertedByField, listLinksRecursively, type ShapeLink } from './link.js'
import { createSampleValue } from './sample-value.js'
import { listUnionOptions, type ValidatorShape } from './shapes/shape.js'
import type { PlainObject } from './values.js'

/** The proof runs whenever an upgrade is loaded, so it gives up above this many combinations. */
const combinationsMax = 1024

/** Whether `up` certainly restores every new value that `down` has converted. False if that is unknown. */
export function isProvablyReversible(link: ShapeLink): boolean {
  const { up, down } = link.change ?? {}
  if (up === undefined || down === undefined) return false
  const convert = restrictFields({}, []) as unknown as Convert
  const objects = findObjectShapesConvertedByField(link)
  try {
    if (objects === undefined)
      return listAllValues(link.new).every(value => up(down(value, convert), convert) === value)
    const [olds, news] = [listChangedFields(link, 'old'), listChangedFields(link, 'new')]
    const combinations = listCombinations(news.map(key => [key, objects.new.fields[key] as ValidatorShape]))
    return combinations.every(value => {
      const old = down(restrictFields(value, news), convert) as PlainObject
      const restored = up(restrictFields(old, olds), convert) as PlainObject
      return (
        hasOnlyFields(old, olds) && hasOnlyFields(restored, news) && news.every(key => restored[key] === value[key])
      )
    })
  } catch {
    // A type has too many values, or a converter has thrown or used another field. Each case leaves the question open.
    return false
  }
}

/** Lists the fields of one side that only the converters can fill: those without a counterpart, and those whose type differs. */
function listChangedFields({ notes, parts }: ShapeLink, side: 'old' | 'new'): string[] {
  const differing = parts.filter(({ link }) => listLinksRecursively(link).some(each => each.notes.length > 0))
  return [...notes, ...differing].flatMap(each => each.field?.[side] ?? [])
}

/** @throws RangeError if the type has other values than literals */
function listAllValues(shape: ValidatorShape): unknown[] {
  return listUnionOptions(shape).map(option => {
    if (option.kind !== 'literal' || /^-?\d+n$/.test(option.name)) throw new RangeError('the type is not an enum')
    return createSampleValue(option)
  })
}

/** @throws RangeError if there are too many combinations */
function listCombinations(fields: ReadonlyArray<readonly [string, ValidatorShape]>): PlainObject[] {
  let combinations: PlainObject[] = [{}]
  for (const [key, shape] of fields) {
    combinations = combinations.flatMap(each => listAllValues(shape).map(value => ({ ...each, [key]: value })))
    if (combinations.length > combinationsMax) throw new RangeError('there are too many combinations')
  }
  return combinations
}

/** Returns a view of a value that throws at every use other than reading one of these fields. */
function restrictFields(value: PlainObject, keys: readonly string[]): PlainObject {
  const refuse = (): never => {
    throw new RangeError('the converter uses another field')
  }
  const get = (_: unknown, key: string | symbol) =>
    typeof key === 'string' && keys.includes(key) ? value[key] : refuse()
  return new Proxy<PlainObject>({}, { get, has: refuse, ownKeys: refuse, getOwnPropertyDescriptor: refuse })
}

function hasOnlyFields(value: PlainObject, keys: readonly string[]): boolean {
  return Object.keys(value).every(key => keys.includes(key))
}
