// Compiles each pair of an old and a new type into functions that convert values. If a part of a value keeps its type, the functions reuse
// that part without copying it.

import type { StandardSchemaV1 } from '@standard-schema/spec'
import { Disallowed } from '../call-refusal.js'
import type { Convert } from '../change.js'
import {
  findObjectShapesConvertedByField,
  isEmptyChange,
  isSameValidator,
  listLinksRecursively,
  type NestedShapeLink,
  type OldAndNew,
  type ShapeLink,
  type ShapeLinker
} from './link.js'
import { createLookupStub, pendingLookup } from './lookups.js'
import { inspectValidator } from './shapes/inspect.js'
import { expandUnion, listUnionOptions, type ShapeOfKind, type ValidatorShape } from './shapes/shape.js'
import { findUnionOption, hasKind, isObjectWithFields, type PlainObject } from './values.js'

/** `up` converts from the old version to the new one, and `down` converts back. */
export type ConversionDirection = 'up' | 'down'
/** A function that returns a converted value without modifying its input. It rethrows errors from the author's converters. */
export type ValueConverter = (value: unknown) => unknown
/** The `up` and `down` converters of one type. */
export type ConverterPair = Readonly<Record<ConversionDirection, ValueConverter>>

/** The converter for a type that is unchanged: it returns its input. */
export const identityConverter: ValueConverter = value => value

const sides = { up: ['old', 'new'], down: ['new', 'old'] } as const

/** Compiles the pairs of old and new types that a `ShapeLinker` has found into converter functions, and caches those functions. */
export class ConverterCompiler {
  readonly #linker: ShapeLinker
  readonly #keepsUndeclared: boolean
  readonly #skipsTransforms: boolean
  readonly #refusesEncoded: boolean
  readonly #compiled = { up: new Map<ShapeLink, ValueConverter>(), down: new Map<ShapeLink, ValueConverter>() }

  /**
   * @param use determines what happens to fields that a type does not declare. `stored` keeps such fields, so that no stored data is lost.
   *   `calls` drops them, as a validator would, because they can contain secrets. `arguments` is for arguments without any `change(…)`.
   *   It leaves the input of a transform as it is, because that input can have any form. `changedArguments` refuses such an input
   *   if it needs a conversion and lacks the declared form, as a JSON string does.
   */
  constructor(linker: ShapeLinker, use: 'calls' | 'arguments' | 'changedArguments' | 'stored') {
    this.#linker = linker
    this.#keepsUndeclared = use === 'stored'
    this.#skipsTransforms = use === 'arguments'
    this.#refusesEncoded = use === 'changedArguments'
  }

  /** The `convert` helper that is passed to the author's `up` and `down` functions. */
  readonly convert: Convert = {
    up: (from, to, value) => this.#between(from, to, 'up')(value),
    down: (from, to, value) => this.#between(to, from, 'down')(value),
    lookup: createLookupStub
  }

  compile(link: ShapeLink): ConverterPair {
    return { up: this.#converter(link, 'up'), down: this.#converter(link, 'down') }
  }

  #between(old: StandardSchemaV1, next: StandardSchemaV1, direction: ConversionDirection): ValueConverter {
    return this.#converter(this.#linker.link(inspectValidator(old), inspectValidator(next)), direction)
  }

  #converter(link: ShapeLink | undefined, direction: ConversionDirection): ValueConverter {
    if (link === undefined || (this.#skipsTransforms && isTransforming(link))) return identityConverter
    const compiled = this.#compiled[direction]
    const known = compiled.get(link)
    if (known !== undefined) return known
    // Register a forwarding function first, because a recursive type refers to its own converter before that converter has been compiled.
    compiled.set(link, value => converter(value))
    const links = listLinksRecursively(link)
    const created = links.some(each => changesValues(each, this.#keepsUndeclared))
      ? this.#create(link, direction)
      : identityConverter
    const mayBeEncoded = this.#refusesEncoded && isTransforming(link) && links.some(each => each.change !== undefined)
    const converter = mayBeEncoded ? refuseEncodedValues(link[sides[direction][0]], created) : created
    compiled.set(link, converter)
    return converter
  }

  #create(link: ShapeLink, direction: ConversionDirection): ValueConverter {
    const objects = findObjectShapesConvertedByField(link)
    if (objects !== undefined) return this.#createForObject(link, objects, direction)
    if (link.change !== undefined) return this.#authorsConverter(link, direction) ?? identityConverter
    if (link.old.kind === 'list' && link.new.kind === 'list') return this.#createForList(link, direction)
    return this.#createForUnion(link, direction)
  }

  #authorsConverter({ change }: ShapeLink, direction: ConversionDirection): ValueConverter | undefined {
    const convert = change?.[direction]
    if (convert === undefined) return undefined
    return value => {
      let converted: unknown
      try {
        // Pass a shallow copy, so that a converter that deletes or sets a field does not change the original.
        converted = convert(isObjectWithFields(value) ? { ...value } : value, this.convert)
      } catch (error) {
        // Continue with the other parts, so that one run finds the lookups of a whole list. The run's result is discarded.
        if (error === pendingLookup) return value
        throw error
      }
      if (!(converted instanceof Promise)) return converted
      // Prevent an unhandled rejection. The error thrown below reports the mistake.
      converted.catch(() => undefined)
      throw new TypeError(`\`${direction}\` of ${change?.name} must not be asynchronous`)
    }
  }

  #createForObject(
    link: ShapeLink,
    objects: OldAndNew<ShapeOfKind<'object'>>,
    direction: ConversionDirection
  ): ValueConverter {
    const [from, to] = sides[direction]
    const compute = this.#authorsConverter(link, direction)
    const defaults = (direction === 'up' ? link.change?.added : link.change?.removed) ?? {}
    const fields = Object.keys(objects[to].fields).map(key => {
      const part = link.parts.find(each => each.field?.[to] === key)
      const convert = this.#converter(part?.link, direction)
      return { key, source: part?.field?.[from], convert, fallback: ownField(defaults, key) }
    })
    const copyUndeclared = this.#createForUndeclared(link, objects[from], direction)
    return value => {
      if (!isObjectWithFields(value)) return value
      const computed = (compute?.(value) ?? {}) as PlainObject
      const result = copyUndeclared(value)
      for (const { key, source, convert, fallback } of fields) {
        const given = source === undefined ? undefined : ownField(value, source)
        let field: unknown
        if (Object.hasOwn(computed, key) && computed[key] !== given) field = computed[key]
        else if (source !== undefined) field = convert(given)
        else if (!Object.hasOwn(result, key))
          field = typeof fallback === 'object' ? structuredClone(fallback) : fallback
        if (field !== undefined) result[key] = field
      }
      return result
    }
  }

  /** Returns a function that copies and converts the entries of a record, or the undeclared fields of an object, into a new object. */
  #createForUndeclared(
    link: ShapeLink,
    source: ShapeOfKind<'object'>,
    direction: ConversionDirection
  ): (value: PlainObject) => PlainObject {
    if (source.rest === undefined && !this.#keepsUndeclared) return () => ({})
    const convertKey = this.#converter(linkOf(link, 'keys'), direction)
    const convertValue = this.#converter(linkOf(link, 'rest'), direction)
    const isUndeclared = (key: string): boolean => !Object.hasOwn(source.fields, key)
    return value => {
      const keys = Object.keys(value)
      // This runs for each read of an unconverted entry, and most entries have no such field.
      if (!keys.some(isUndeclared)) return {}
      return Object.fromEntries(
        keys.filter(isUndeclared).map(key => [convertKey(key) as string, convertValue(value[key])])
      )
    }
  }

  #createForList(link: ShapeLink, direction: ConversionDirection): ValueConverter {
    const items = link.parts.filter(each => each.role === 'item').map(each => this.#converter(each.link, direction))
    const rest = linkOf(link, 'rest') && this.#converter(linkOf(link, 'rest'), direction)
    return value => {
      if (!Array.isArray(value)) return value
      const result = items.map((convert, i) => convert(value[i]))
      if (rest !== undefined) for (let i = items.length; i < value.length; i++) result.push(rest(value[i]))
      // Remove trailing `undefined` items, because some validators refuse `undefined` in place of an omitted argument.
      while (result.length > value.length && result.at(-1) === undefined) result.pop()
      return result
    }
  }

  #createForUnion(link: ShapeLink, direction: ConversionDirection): ValueConverter {
    const [from] = sides[direction]
    const converters = new Map(
      listUnionOptions(link[from]).map(option => {
        const part = link.parts.find(each =>
          listUnionOptions(each.link[from]).some(one => isSameValidator(one, option))
        )
        return [option, this.#converter(part?.link, direction)]
      })
    )
    return value => {
      const option = findUnionOption(link[from], value)
      return option === undefined ? value : converters.get(option)?.(value)
    }
  }
}

/** Whether values need conversion at this level of the type. Differences in nested types are ignored. */
function changesValues({ old, new: next, change, notes }: ShapeLink, isStored: boolean): boolean {
  const isChanged = change !== undefined && (isStored || !isEmptyChange(change))
  return isChanged || notes.some(each => each.step !== undefined) || old.isStrict !== next.isStrict
}

function isTransforming(link: ShapeLink): boolean {
  return [...expandUnion(link.old), ...expandUnion(link.new)].some(each => each.transforms)
}

/** A value that the validator decodes only later would pass unconverted, and then mean something else. */
function refuseEncodedValues(shape: ValidatorShape, convert: ValueConverter): ValueConverter {
  const options = listUnionOptions(shape)
  return value => {
    if (value === undefined || options.some(each => hasKind(each, value))) return convert(value)
    throw new Disallowed('an argument arrives encoded, so it cannot be converted: call the version that this peer runs')
  }
}

function linkOf({ parts }: ShapeLink, role: NestedShapeLink['role']): ShapeLink | undefined {
  return parts.find(each => each.role === role)?.link
}

function ownField(fields: Readonly<PlainObject>, key: string): unknown {
  return Object.hasOwn(fields, key) ? fields[key] : undefined
}
