// Checks the declaration of an index against the type of its collection, and turns it into plain data.

import type { IndexInit } from '../definition/collection.js'
import {
  isNullishShape,
  isOptionalShape,
  listUnionOptions,
  type ValidatorShape
} from '../definition/derive/shapes/shape.js'
import { findPartShape } from '../definition/derive/values.js'
import { listDefaults } from './defaults.js'
import type { FieldDefault, IndexDefinition, OptionTag, PathStep } from './indexes.js'

/** A type that a path can reach, and the objects through which it gets there, from the outermost one. */
interface Reached {
  readonly shape: ValidatorShape
  readonly outer: readonly TaggedObject[]
}

interface TaggedObject extends Reached {
  readonly tags: readonly OptionTag[]
}

/** @throws TypeError that says what is wrong with the index */
export function compileIndex(
  collection: string,
  name: string,
  init: IndexInit,
  value: ValidatorShape
): IndexDefinition {
  const refuse = (problem: string): never => {
    throw new TypeError(`the index ${name} of the collection ${collection} ${problem}`)
  }
  const {
    fields: paths,
    unique,
    ...others
  } = 'fields' in Object(init)
    ? (init as Extract<IndexInit, { fields: unknown }>)
    : { fields: init as readonly string[] }
  if (
    !Array.isArray(paths) ||
    paths.length === 0 ||
    paths.some(each => typeof each !== 'string') ||
    Object.keys(others).length > 0
  )
    refuse("must be a list of field paths, or { fields: ['email'], unique: true }")
  const fields = paths.map((path: string) => compilePath(path, value, refuse))
  if (fields.filter(path => path.some(step => step.isList)).length > 1)
    refuse('has several fields in lists: use one index for each')
  return { collection, name, isUnique: unique === true, fields }
}

/** Follows a path through a type. In a union, one option with the field is enough. */
function compilePath(path: string, value: ValidatorShape, refuse: (problem: string) => never): PathStep[] {
  const isUnknown = ({ shape }: Reached): boolean => shape.kind === 'any' || shape.kind === 'opaque'
  let reached = listUnionOptions(value).map((shape): Reached => ({ shape, outer: [] }))
  const steps = path.split('.').map((text): PathStep => {
    const [key, isList] = [text.replace(/\[\]$/, ''), text.endsWith('[]')]
    const objects = reached.filter(each => each.shape.kind === 'object')
    const options = objects.map(each => ({ ...each, tags: objects.length === 1 ? [] : listTags(each.shape, key) }))
    const fields = options.flatMap(option => {
      const field = findPartShape(option.shape, key)
      return (field ? listUnionOptions(field) : []).map(shape => ({ shape, outer: [...option.outer, option] }))
    })
    const known = [...new Set(objects.flatMap(each => Object.keys(fieldsOf(each.shape))))]
    reached = [...fields, ...reached.filter(isUnknown)]
    if (reached.length === 0)
      refuse(
        `names ${path}, but there is no field ${key}${known.length === 0 ? '' : `: use one of ${known.join(', ')}`}`
      )
    if (isList)
      reached = reached.flatMap(each =>
        isUnknown(each) ? each : listItemShapes(each.shape).map(shape => ({ ...each, shape }))
      )
    if (reached.length === 0) refuse(`names ${path}, but ${key} is no list: remove the []`)
    const defaults = listFieldDefaults(options, key)
    return { key, ...(isList && { isList }), ...(defaults.length > 0 && { defaults }) }
  })
  const unsortable = reached.find(each => !isSortableShape(each.shape))?.shape
  if (unsortable !== undefined)
    refuse(
      unsortable.kind === 'list'
        ? `names ${path}, which is a list: write ${path}[] to index its items`
        : `names ${path}, which is an object: name one of its fields`
    )
  return steps
}

/**
 * Lists the default of a field in each option of a union. It leaves out a computed default, which is another one at each start, and a
 * default that an entry of another option could get. The rehearsal stops at an entry that lacks such a field.
 */
function listFieldDefaults(options: readonly TaggedObject[], key: string): FieldDefault[] {
  const findJson = ({ shape }: Reached) => listDefaults(shape).find(each => each.key === key)?.json
  return options.flatMap(option => {
    const json = findJson(option)
    if (json === undefined || !options.every(other => findJson(other) === json || excludes(option, other))) return []
    const outer = option.outer.map(each => each.tags)
    return { tags: option.tags, json, ...(outer.flat().length > 0 && { outer }) }
  })
}

/** Whether the values of `other` lack a tag of `option`, or of an object around it. */
function excludes(option: TaggedObject, other: TaggedObject): boolean {
  const others = [...other.outer, other]
  return [...option.outer, option].some(({ tags }, depth) =>
    tags.some(([key, ...literals]) => {
      const field = findPartShape((others[depth] as Reached).shape, key)
      const differs = (each: ValidatorShape) => each.kind === 'literal' && !literals.includes(each.name)
      return field === undefined || (literals.length > 0 && listUnionOptions(field).every(differs))
    })
  )
}

/**
 * Lists what tells one option of a union from the others, apart from the field `except`. Its literal fields do that best. An option without
 * one is known by its required fields.
 */
function listTags(option: ValidatorShape, except: string): OptionTag[] {
  const required = Object.entries(fieldsOf(option)).filter(([key, field]) => key !== except && !isOptionalShape(field))
  const tags = required.map(([key, field]): OptionTag => {
    const options = listUnionOptions(field)
    return options.every(each => each.kind === 'literal') ? [key, ...options.map(each => each.name)] : [key]
  })
  const literals = tags.filter(each => each.length === 2)
  return literals.length > 0 ? literals : tags
}

function fieldsOf(shape: ValidatorShape): Readonly<Record<string, ValidatorShape>> {
  return shape.kind === 'object' ? shape.fields : {}
}

function listItemShapes(shape: ValidatorShape): ValidatorShape[] {
  return shape.kind === 'list' ? [...shape.items, ...(shape.rest ? [shape.rest] : [])].flatMap(listUnionOptions) : []
}

/** Whether all values of a type have a place in the order of keys. */
export function isSortableShape(shape: ValidatorShape): boolean {
  return listUnionOptions(shape).every(each => isNullishShape(each) || (each.kind !== 'object' && each.kind !== 'list'))
}
