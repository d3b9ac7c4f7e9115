// Guesses the `change(…)` that a changed type needs, and writes it as code. Errors of the build and `instar upgrade draft` show that code.

import {
  findObjectShapesConvertedByField,
  isNormalisationNote,
  listLinksRecursively,
  type OldAndNew,
  type ShapeLink
} from './link.js'
import { formatShape, type ValidatorShape } from './shapes/shape.js'

/** A type whose differences no `change(…)` covers yet. */
export interface UnexplainedType {
  readonly link: ShapeLink
  /** The first place where the type occurs, such as `save(1)`. */
  readonly path: string
  /** The methods that have the type. */
  readonly methods: readonly string[]
  /** The fields that differ. Undefined if the type is no object, and must be converted as a whole. */
  readonly fields: OldAndNew<readonly string[]> | undefined
  /** Whether a rule of the whole type differs. Only `up` and `down` cover that, even if they compute no field. */
  readonly hasOtherRules: boolean
  /** The old fields that a new normalisation changes in stored entries, or `all` for a type that is no object. */
  readonly normalised?: readonly string[] | 'all'
}

/**
 * Writes the options of a type's `change(…)`, one per item.
 * @param gap returns the code for a value that the author must supply
 */
export function writeChangeOptions(
  { link, fields, hasOtherRules, normalised = [] }: UnexplainedType,
  gap: (type: ValidatorShape) => string
): string[] {
  const objects = findObjectShapesConvertedByField(link)
  const describeLoss = (name: string): string => toStringLiteral(`the original form of each ${name}`)
  if (fields === undefined || objects === undefined) {
    const isSameType = listLinksRecursively(link).every(each => each.notes.every(isNormalisationNote))
    const [up, down] = isSameType ? ['value', 'value'] : [gap(link.new), gap(link.old)]
    return [
      `up: value => ${up}`,
      `down: value => ${down}`,
      ...(normalised === 'all' ? [`loses: ${describeLoss('value')}`] : [])
    ]
  }
  const losses = normalised === 'all' ? [] : normalised.map(key => `${toPropertyName(key)}: ${describeLoss(key)}`)
  const renamed = guessRenamedFields(link, fields)
  const olds = fields.old.filter(key => !renamed.has(key))
  const news = fields.new.filter(key => ![...renamed.values()].includes(key))
  const values = (side: 'old' | 'new', keys: readonly string[]): string =>
    `{ ${keys.map(key => `${toPropertyName(key)}: ${gap(objects[side].fields[key] as ValidatorShape)}`).join(', ')} }`
  const parameter = (keys: readonly string[]): string =>
    keys.every(isVariableName) ? `({ ${keys.join(', ')} })` : 'value'
  const names = [...renamed].map(([old, next]) => `${toPropertyName(old)}: ${toStringLiteral(next)}`)
  return [
    ...(renamed.size === 0 ? [] : [`renamed: { ${names.join(', ')} }`]),
    ...(olds.length === 0 && news.length > 0 ? [`added: ${values('new', news)}`] : []),
    ...(news.length === 0 && olds.length > 0 ? [`removed: ${values('old', olds)}`] : []),
    ...(olds.length > 0 && news.length > 0
      ? [`up: ${parameter(olds)} => (${values('new', news)})`, `down: ${parameter(news)} => (${values('old', olds)})`]
      : hasOtherRules
        ? ['up: () => ({})', 'down: () => ({})']
        : []),
    ...(losses.length === 0 ? [] : [`loses: { ${losses.join(', ')} }`])
  ]
}

/** Pairs a field that is gone with a new field, if no other such field has the same type. Required new fields have priority over optional ones. */
function guessRenamedFields(link: ShapeLink, fields: OldAndNew<readonly string[]>): Map<string, string> {
  const { old, new: next } = findObjectShapesConvertedByField(link) ?? {}
  const gone = fields.old.filter(key => link.notes.some(each => each.field?.old === key))
  const come = link.notes.flatMap(each => each.field?.new ?? [])
  const required = come.filter(key => fields.new.includes(key))
  const withTypes = (keys: readonly string[], shapes: Readonly<Record<string, ValidatorShape>> = {}) =>
    keys.map(key => [key, formatShape(shapes[key] as ValidatorShape)] as const)
  return pairUniqueMatches(withTypes(gone, old?.fields), withTypes(required.length > 0 ? required : come, next?.fields))
}

/** Pairs old and new names that have the same description, unless a further name has it too. */
export function pairUniqueMatches(
  ...sides: Array<ReadonlyArray<readonly [name: string, description: string]>>
): Map<string, string> {
  const [olds, news] = sides.map(side => Map.groupBy(side, ([, description]) => description))
  return new Map(
    [...(olds ?? [])].flatMap(([description, [old, ...otherOlds]]) => {
      const [next, ...otherNews] = news?.get(description) ?? []
      return old && next && otherOlds.length + otherNews.length === 0 ? [[old[0], next[0]] as const] : []
    })
  )
}

/** Matches the reserved words that are likely as names of fields. */
const reservedWordPattern =
  /^(case|class|default|delete|enum|export|extends|for|function|import|in|interface|new|package|private|protected|public|return|static|switch|this|with)$/

function isVariableName(name: string): boolean {
  return isIdentifier(name) && !reservedWordPattern.test(name)
}

/** Whether a name can follow a dot in code. */
export function isIdentifier(name: string): boolean {
  return /^[A-Za-z_$][\w$]*$/.test(name)
}

/** Writes a name as the key of an object literal. */
export function toPropertyName(name: string): string {
  return isIdentifier(name) ? name : toStringLiteral(name)
}

/** Writes a text as a string in single quotes. */
export function toStringLiteral(text: string): string {
  return `'${JSON.stringify(text).slice(1, -1).replaceAll("'", "\\'")}'`
}
