// Writes the options of a derived upgrade for two classes, as `instar upgrade draft` saves them. The author must replace each `FILL_IN`.
// That name is declared nowhere, so the compiler and the build both refuse an unfinished upgrade.

import type { StandardSchemaV1 } from '@standard-schema/spec'
import type { ClassDefinition } from '../define-class.js'
import {
  isIdentifier,
  pairUniqueMatches,
  toPropertyName,
  toStringLiteral,
  writeChangeOptions,
  type UnexplainedType
} from './change-stub.js'
import { inspectCollections, listCollectionTypes, pairCollections } from './collections.js'
import { listUnexplainedTypes, type TopLevelTypePair } from './differences.js'
import {
  findObjectShapesConvertedByField,
  listLinksRecursively,
  ShapeLinker,
  type OldAndNew,
  type ShapeLink
} from './link.js'
import { listTopLevelTypes, pairContractMethods } from './methods.js'
import { addRewrittenTypes, type HiddenDifferences } from './rewritten-types.js'
import { inspectContract, inspectValidator, type ContractShape } from './shapes/inspect.js'
import { formatShape, listShapesRecursively, listUnionOptions, type ValidatorShape } from './shapes/shape.js'
import { findPathOfLostValue, isObjectWithFields } from './values.js'

/** The name that marks a gap in a drafted upgrade. */
export const draftGapName = 'FILL_IN'

/** One version of a class, as the drafted file imports it. */
export interface DraftedVersion {
  readonly definition: ClassDefinition
  /** The name under which the file imports the class, such as `v1`. */
  readonly name: string
  /** The exports of the class's source files, by the name under which the file would import each of them, such as `V1`. */
  readonly modules: Readonly<Record<string, object>>
}

/** What the old class is known to store under one name. */
export interface StoredDataSample {
  /** A name for the option `stored` or `unchanged`. The name of an old collection is ignored. */
  readonly name: string
  /** Some stored values. Empty if the sources have this name, but no sample call has written to it. */
  readonly values: readonly unknown[]
  /** Whether the new class has stored other fields after the same calls. */
  readonly hasChanged: boolean
  /** Whether the new class has stored nothing under this name after the same calls. */
  readonly isAbandoned?: boolean
}

/** The input of {@link draftUpgradeOptions}. */
interface DraftUpgradeOptionsInit extends OldAndNew<DraftedVersion> {
  readonly hidden: HiddenDifferences
  readonly stored: readonly StoredDataSample[]
  /** The commands whose writes are unknown, because no sample call of them has succeeded. */
  readonly unsampled: readonly string[]
}

/**
 * Returns the lines of the options of `defineUpgrade`, without indentation of the whole.
 * `isNeeded` is false if the new class can be released without an upgrade, as far as its types show.
 */
export function draftUpgradeOptions(init: DraftUpgradeOptionsInit): { lines: string[]; isNeeded: boolean } {
  const contracts = {
    old: inspectContract(init.old.definition.contract),
    new: inspectContract(init.new.definition.contract)
  }
  const names = { old: nameValidators(init.old), new: nameValidators(init.new) }
  const renamed = guessRenamedMethods(contracts)
  const linker = new ShapeLinker()
  const { methods } = pairContractMethods(contracts, linker, { renamed: Object.fromEntries(renamed) })
  const ofMethods = listTopLevelTypes(methods)
  const collections = draftCollections(init, linker)
  const known = listLinksRecursively(...[...ofMethods, ...collections.types].map(each => each.link))
  const stored = init.stored
    .filter(({ name }) => !collections.old.includes(name))
    .map(sample => ({ ...sample, link: linkStoredSample(sample, init, names, linker, known) }))
  const ofStored = stored.flatMap(({ name, link }): TopLevelTypePair[] =>
    link ? [{ name, link, role: 'stored' }] : []
  )
  const unexplained = listUnexplainedTypes([...ofMethods, ...collections.types, ...ofStored])
  const types = addRewrittenTypes(unexplained, collections.pairs, init.hidden)
  // A `change(…)` converts one value, so it does not suit a changed list of arguments.
  const needsMethod = ({ link }: UnexplainedType) =>
    link.old.source === undefined || methods.some(each => each.args === link)
  const changes = types.filter(each => !needsMethod(each))
  const byHand = new Set(types.filter(needsMethod).flatMap(each => each.methods))
  const paired = new Set(methods.map(each => each.old).filter(name => !byHand.has(name)))
  const past = Object.keys(contracts.old).filter(name => !paired.has(name))
  const future = past.map(name => renamed.get(name) ?? name).filter(name => Object.hasOwn(contracts.new, name))
  const untyped = stored.map(each => ({ name: each.name, lines: writeStored(each, changes, names, known) }))
  const entries = [...renamed].map(([old, next]) => `${toPropertyName(old)}: ${toStringLiteral(next)}`)
  const options = [
    [`from: ${init.old.name}`],
    [`to: ${init.new.name}`],
    writeBlock(
      'changes: [',
      changes.map(each => writeChange(each, names)),
      ']'
    ),
    renamed.size === 0 ? [] : [`renamed: { ${entries.join(', ')} }`],
    writeMethodsByHand('past', past),
    writeMethodsByHand('future', future),
    collections.lines,
    init.new.definition.program === undefined
      ? writeUntypedData(untyped, init.unsampled, collections.old.length > 0, changes.length > 0)
      : []
  ]
  const differences = changes.length + renamed.size + past.length + collections.lines.length
  return { lines: joinItems(options), isNeeded: differences > 0 || stored.some(each => each.hasChanged) }
}

/** Pairs the collections of two classes. Writes the option `collections` for those that seem renamed, or that are gone. */
function draftCollections({ old, new: next }: OldAndNew<DraftedVersion>, linker: ShapeLinker) {
  const shapes = inspectCollections({ old: old.definition, new: next.definition })
  const renamed = guessRenamedMethods(shapes)
  const collections = Object.fromEntries(Array.from(renamed, ([name, newName]) => [name, { renamed: newName }]))
  const { pairs } = pairCollections(shapes, linker, { collections })
  const gone = Object.keys(shapes.old).filter(name => !pairs.some(each => each.old === name))
  const items = [
    ...Array.from(renamed, ([name, newName]) => [`${toPropertyName(name)}: { renamed: ${toStringLiteral(newName)} }`]),
    ...gone.map(name => [
      `// Write each entry to its new place, or give the new name in \`renamed\`. To delete them, write drops: ['${name}'] instead.`,
      `${toPropertyName(name)}: { up: (key, value, { newCollections }) => ${draftGapName} }`
    ])
  ]
  const lines = items.length === 0 ? [] : writeBlock('collections: {', items, '}')
  return { old: Object.keys(shapes.old), pairs, types: listCollectionTypes(pairs), lines }
}

/**
 * Writes the options `stored` and `unchanged`. It never writes `stored: {}`, which would also cover the data that no sample has shown.
 * @param untyped the names outside collections, each with its item of `stored`. The item is empty if the values keep their type
 */
function writeUntypedData(
  untyped: ReadonlyArray<{ readonly name: string; readonly lines: readonly string[] }>,
  unsampled: readonly string[],
  hasCollections: boolean,
  hasChanges: boolean
): string[] {
  if (hasCollections && untyped.length === 0) return []
  const items = untyped.map(each => each.lines).filter(lines => lines.length > 0)
  const isOpen = !hasCollections && hasChanges && unsampled.length > 0 && items.length === 0
  const stored = isOpen ? [[`...${draftGapName}`]] : items
  const unchanged = untyped.flatMap(({ name, lines }) => (lines.length === 0 ? toStringLiteral(name) : []))
  return [
    '// Name each sublevel or key prefix outside collections: in `stored` if its type changes, and otherwise in `unchanged`.',
    ...(unsampled.length === 0 ? [] : [`// Instar could not see what these commands store: ${unsampled.join(', ')}.`]),
    ...joinItems([
      stored.length === 0 ? [] : writeBlock('stored: {', stored, '}'),
      unchanged.length === 0 && stored.length > 0 ? [] : [`unchanged: [${unchanged.join(', ')}]`]
    ])
  ]
}

type ValidatorNames = ReadonlyMap<unknown, string>

/** The properties through which zod and valibot expose nested validators. */
const nestingProperties =
  /* @__PURE__ */ 'contract methods input output key shape element entries item wrapped value items options def innerType valueType in'.split(
    ' '
  )
/** The properties that hold validators under arbitrary keys. */
const containerPattern = /\.(collections!?|methods|shape|entries|items|options)$/

/**
 * Finds the shortest expression for each validator, such as `V1.Task`. A `change(…)` needs the very validator that the contract uses, and
 * old sources cannot be edited to export it. So the search also follows properties, as in `V1.Issue.shape.author`.
 */
function nameValidators({ definition, name, modules }: DraftedVersion): ValidatorNames {
  const names = new Map<unknown, string>()
  const add = (value: unknown, owner: string, key: string): void => {
    if (Object(value) !== value || names.has(value)) return
    names.set(value, owner + (isIdentifier(key) ? `.${key}` : `[${/^\d+$/.test(key) ? key : toStringLiteral(key)}]`))
  }
  for (const [module, exports] of Object.entries(modules))
    for (const [key, value] of Object.entries(exports)) if (isValidator(value)) add(value, module, key)
  add(definition.contract, name, 'contract')
  for (const [module, exports] of Object.entries(modules))
    if ('collections' in exports) add(exports.collections, module, 'collections')
  // The type of a class does not promise collections.
  if (definition.collections !== undefined && !names.has(definition.collections))
    names.set(definition.collections, `${name}.collections!`)
  for (const [value, expression] of names) {
    const owner = value as Readonly<Record<string, unknown>>
    if (isValidator(owner) && owner['~standard'].vendor === 'arktype') continue
    const isContainer = !isValidator(owner) && containerPattern.test(expression)
    for (const key of isContainer ? Object.keys(owner) : nestingProperties) add(owner[key], expression, key)
  }
  return names
}

function isValidator(value: unknown): value is StandardSchemaV1 {
  return '~standard' in Object(value)
}

/** Pairs each name that is gone with the only new name of the same types. It suits collections too. */
function guessRenamedMethods(contracts: OldAndNew<ContractShape>): Map<string, string> {
  const onlyIn = (own: ContractShape, other: ContractShape) =>
    Object.entries(own)
      .filter(([name]) => !Object.hasOwn(other, name))
      .map(([name, { kind, input, output }]) => {
        const types = [...(input.kind === 'list' ? input.items : []), output].map(formatShape)
        return [name, `${kind} ${types.join()}`] as const
      })
  return pairUniqueMatches(onlyIn(contracts.old, contracts.new), onlyIn(contracts.new, contracts.old))
}

/** Finds the old validator that describes some stored values, and pairs it with the new one. Undefined if either is unknown. */
function linkStoredSample(
  { values }: StoredDataSample,
  versions: OldAndNew<DraftedVersion>,
  names: OldAndNew<ValidatorNames>,
  linker: ShapeLinker,
  known: readonly ShapeLink[]
): ShapeLink | undefined {
  if (values.length === 0) return undefined
  const [validator, expression = ''] =
    [...names.old].find(([each]) => isValidator(each) && describesAll(each, values)) ?? []
  if (!isValidator(validator)) return undefined
  const old = inspectValidator(validator)
  const [, module = '', path = ''] = /^(\w+)(.*)$/.exec(expression) ?? []
  const sameName = module.replace(new RegExp(`^${versions.old.name}`, 'i'), '') + path
  const [next] = [...names.new].find(([, each]) => each.slice(versions.new.name.length) === sameName) ?? []
  return (
    known.find(each => each.old === old) ?? (isValidator(next) ? linker.link(old, inspectValidator(next)) : undefined)
  )
}

/** Whether a validator accepts these values, and declares all their fields. A type without fields would match by chance. */
function describesAll(validator: StandardSchemaV1, values: readonly unknown[]): boolean {
  const declared = new Set(listShapesRecursively(inspectValidator(validator)).flatMap(listFieldNames))
  const hasRecord = listShapesRecursively(inspectValidator(validator)).some(
    each => each.kind === 'any' || 'keys' in each
  )
  return (
    declared.size > 0 &&
    values.every(value => {
      const result = validator['~standard'].validate(value)
      if (result instanceof Promise) return void result.catch(() => undefined)
      const keepsAll = result.issues === undefined && findPathOfLostValue(value, result.value) === undefined
      return keepsAll && (hasRecord || listNestedKeys(value).every(key => declared.has(key)))
    })
  )
}

function listFieldNames(shape: ValidatorShape): string[] {
  return shape.kind === 'object' ? Object.keys(shape.fields) : []
}

function listNestedKeys(value: unknown): string[] {
  if (Array.isArray(value)) return value.flatMap(listNestedKeys)
  return isObjectWithFields(value) ? Object.entries(value).flatMap(([key, part]) => [key, ...listNestedKeys(part)]) : []
}

/** Writes the item of `stored` for one name. Returns no lines if its values certainly keep their type. */
function writeStored(
  { name, values, hasChanged, isAbandoned, link }: StoredDataSample & { readonly link: ShapeLink | undefined },
  changes: readonly UnexplainedType[],
  names: OldAndNew<ValidatorNames>,
  known: readonly ShapeLink[]
): string[] {
  const key = toPropertyName(name)
  if (isAbandoned === true)
    return [
      '// The new class stores nothing here. To move these values, replace `stored` and `unchanged` with a `transform`.',
      `${key}: ${draftGapName}`
    ]
  if (link !== undefined && listLinksRecursively(link).some(each => each.notes.length > 0)) {
    const [old, next] = [nameOf(link, 'old', names), nameOf(link, 'new', names)]
    const isInferred = known.includes(link) && link.old.source?.validator['~standard'].vendor !== 'arktype'
    return [`${key}: ${isInferred ? old : `[${old}, ${next}]`}`]
  }
  const changedFields = changes.flatMap(each => listUnionOptions(each.link.old).flatMap(listFieldNames))
  const mayHaveChangedType =
    values.length === 0 ? changes.length > 0 : values.flatMap(listNestedKeys).some(each => changedFields.includes(each))
  if (!hasChanged && (link !== undefined || !mayHaveChangedType)) return []
  return [
    '// Give the validator of these values, or move the name to `unchanged` if their type is the same.',
    `${key}: ${draftGapName}`
  ]
}

function nameOf(link: ShapeLink, side: 'old' | 'new', names: OldAndNew<ValidatorNames>): string {
  return names[side].get(link[side].source?.validator) ?? draftGapName
}

function writeChange(type: UnexplainedType, names: OldAndNew<ValidatorNames>): string[] {
  const { link, path } = type
  const gap = (shape: ValidatorShape): string => {
    const text = formatShape(shape).replace('true | false', 'boolean').replaceAll('*/', '')
    return `${draftGapName} /* ${text} */`
  }
  const options = writeChangeOptions(type, gap).map(option => [
    ...(option.startsWith('removed')
      ? ['// The upgrade deletes these fields. Old callers get these values instead.']
      : []),
    ...(/^up: \(\{/.test(option)
      ? ['// If the old and the new fields are unrelated, use `removed` and `added` instead.']
      : []),
    ...(option.startsWith('added') ? ['// Old entries and the calls of old callers get these values.'] : []),
    option
  ])
  const [old, next] = [nameOf(link, 'old', names), nameOf(link, 'new', names)]
  const isNamed = [old, next].every(each => /^\w+\.\w+$/.test(each))
  const kind = findObjectShapesConvertedByField(link) === undefined ? 'value' : 'object'
  const isRewrite = options.flat().every(each => each.startsWith('loses'))
  return [
    ...(isNamed ? [] : [`// The ${kind} at ${path}`]),
    ...(isRewrite ? ['// This stores each entry again. It keeps the defaults that its readers have seen.'] : []),
    ...writeBlock(`change(${old}, ${next}, {`, options, '})')
  ]
}

function writeMethodsByHand(role: 'past' | 'future', methods: readonly string[]): string[] {
  if (methods.length === 0) return []
  const [served, running] = role === 'past' ? ['old', 'new'] : ['new', 'old']
  return [
    `// Serve each ${served} method with the ${running} class, which is \`ctx.delegate\`. Or refuse it: write the reason as a string.`,
    ...writeBlock(
      `${role}: {`,
      methods.map(name => [`${toPropertyName(name)}: (args, ctx) => ${draftGapName}`]),
      '}'
    )
  ]
}

function writeBlock(open: string, items: ReadonlyArray<readonly string[]>, close: string): string[] {
  return items.length === 0 ? [open + close] : [open, ...joinItems(items).map(line => `  ${line}`), close]
}

/** Puts a comma behind the last line of each item except the last one. */
function joinItems(items: ReadonlyArray<readonly string[]>): string[] {
  const filled = items.filter(each => each.length > 0)
  return filled.flatMap((lines, i) => (i === filled.length - 1 ? lines : [...lines.slice(0, -1), `${lines.at(-1)},`]))
}
