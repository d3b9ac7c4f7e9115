// The defaults of a collection's type. A read fills them into an entry that is older than their field. It does not run the validator for
// that, because a validator shares its default among its results, and may change other parts of the value.

import { isSameJson } from '@instar/formats'
import { listLinksRecursively, type ShapeLink } from '../definition/derive/link.js'
import { findDefault, listDefaultKeys } from '../definition/derive/shapes/defaults.js'
import { listShapesRecursively, type ValidatorShape } from '../definition/derive/shapes/shape.js'
import { keepUndeclaredFields } from '../definition/derive/undeclared-fields.js'
import { findPartShape, findUnionOption, hasKind, validateNow, type PlainObject } from '../definition/derive/values.js'
import { observeOutcome, varying } from './outcomes.js'
import { copyStoredValue, decodeStoredText } from './stored-value.js'

/** The default of a field, or of an item of a tuple. */
interface PartDefault {
  readonly key: string
  /** The value as stored JSON. Absent if it is *computed*: each call can give another value, as with the time or a random id. */
  readonly json: string | undefined
}

const defaultsByShape = new WeakMap<ValidatorShape, readonly PartDefault[]>()

/** Lists the defaults of the direct parts of an object or a tuple. */
export function listDefaults(shape: ValidatorShape): readonly PartDefault[] {
  let defaults = defaultsByShape.get(shape)
  if (defaults !== undefined) return defaults
  defaults = listDefaultKeys(shape)
    .filter(key => findDefault(shape, key) !== undefined)
    .map(key => {
      const outcome = observeOutcome(() => findDefault(shape, key))
      return { key, json: outcome === varying ? undefined : outcome }
    })
  defaultsByShape.set(shape, defaults)
  return defaults
}

/** Whether an old and a new type fill in the same defaults, in all their parts. */
export function hasSameDefaults(link: ShapeLink): boolean {
  return listLinksRecursively(link).every(each => isSameJson(listDefaults(each.old), listDefaults(each.new)))
}

/** Whether a validator hides its structure, and may do anything. `json<T>()` hides it too, but accepts every value as it is. */
export function isForeign({ kind, source }: ValidatorShape): boolean {
  return kind === 'opaque' && source?.validator['~standard'].vendor !== 'instar'
}

/** All defaults of one type. */
export class TypeDefaults {
  /** The names of the fields with a computed default, at any depth. */
  readonly computedFields: readonly string[]
  readonly #root: ValidatorShape
  /** The parts of the type that contain a default. No other part of a value is visited. */
  readonly #affected: ReadonlySet<ValidatorShape>

  constructor(root: ValidatorShape) {
    const shapes = listShapesRecursively(root)
    const mayFill = (shape: ValidatorShape): boolean => isForeign(shape) || listDefaults(shape).length > 0
    this.#root = root
    this.#affected = new Set(shapes.filter(shape => listShapesRecursively(shape).some(mayFill)))
    this.computedFields = shapes.flatMap(listDefaults).flatMap(({ key, json }) => (json === undefined ? key : []))
  }

  /**
   * Returns a value with the defaults that it lacks. Each filled part is new, and the given value does not change.
   * @param onComputed gets the name of each absent field whose default is computed. Those fields then stay absent
   */
  fill(value: unknown, onComputed?: (field: string) => void): unknown {
    return this.#fill(this.#root, value, onComputed)
  }

  #fill(shape: ValidatorShape | undefined, value: unknown, onComputed?: (field: string) => void): unknown {
    if (shape === undefined || typeof value !== 'object' || value === null || !this.#affected.has(shape)) return value
    if (shape.kind === 'union') return this.#fill(findUnionOption(shape, value), value, onComputed)
    if (shape.kind === 'opaque') return fillByValidator(shape, value)
    if (!hasKind(shape, value)) return value
    const given = value as PlainObject
    let filled: PlainObject | undefined
    const set = (key: string, part: unknown): void => {
      filled ??= (Array.isArray(value) ? [...(value as unknown[])] : { ...given }) as PlainObject
      filled[key] = part
    }
    for (const key in given) {
      if (typeof given[key] !== 'object') continue
      const part = this.#fill(findPartShape(shape, key), given[key], onComputed)
      if (part !== given[key]) set(key, part)
    }
    for (const { key, json } of listDefaults(shape)) {
      if (given[key] !== undefined) continue
      if (json !== undefined) set(key, decodeStoredText(json))
      else if (onComputed === undefined) set(key, copyStoredValue(findDefault(shape, key)))
      else onComputed(key)
    }
    return filled ?? value
  }
}

/** Only a foreign validator itself knows its defaults. An invalid value stays as it is, because a read must not fail. */
function fillByValidator(shape: ValidatorShape, value: unknown): unknown {
  const result = shape.source && validateNow(shape.source.validator, value)
  if (result === undefined || result.issues !== undefined || result.value === value) return value
  return copyStoredValue(keepUndeclaredFields(shape, result.value, value))
}
