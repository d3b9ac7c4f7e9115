// Summarizes and compares the collections of classes. Their types are compared like those of a contract, in the same normal form.

import type { CollectionDefinitions, UpgradeDefinition } from '@instar/simulator-runtime'
import {
  formatContractDifferences,
  listCollectionTypes,
  pairCollections,
  toCollectionContract,
  toContractShape,
  type ContractDifference,
  type ContractDiffLine,
  type SerialisedContractTypes
} from '@instar/simulator-runtime/derive'
import {
  compileCollections,
  formatIndexPaths,
  inspectValidator,
  listExcess,
  ShapeLinker,
  type CollectionPair,
  type CollectionType,
  type IndexDefinition
} from '@instar/simulator-runtime/shapes'
import { serialiseTypesWithDetails } from './contract-facts.js'
import { compareDetails } from './validators/compare-details.js'
import { exceedsNormalForm, hashJson, hashNormalForm } from './validators/normal-form.js'

/** A serializable summary of the collections of a class. */
export interface CollectionsSummary {
  /** Identifies the names, the types, the normalisations and the indexes, for `ClassUpgrade.collections`. */
  readonly hash: string
  readonly types: SerialisedContractTypes
  readonly byName: Readonly<Record<string, CollectionSummary>>
}

interface CollectionSummary {
  /** A hash of the normal forms of the key and the value. */
  readonly typeHash: string
  /** The description of each index, such as `email (unique)`, by its name. */
  readonly indexes: Readonly<Record<string, string>>
  /** The names of the fields whose default is a time or a random value. */
  readonly computedFields: readonly string[]
}

/**
 * Validates and summarizes the option `collections` of a class. Returns undefined if the class has none. It runs the author's functions for
 * default values, so call it only in a confined process.
 * @throws TypeError that names the first invalid collection
 */
export function summarizeCollections(definitions: CollectionDefinitions | undefined): CollectionsSummary | undefined {
  const compiled = [...compileCollections(definitions).values()].sort((a, b) => (a.name < b.name ? -1 : 1))
  if (compiled.length === 0) return undefined
  const identities = compiled.map(each => [
    each.name,
    hashTypes(each),
    each.hasHiddenRules,
    each.indexes.map(formatIndex).sort(),
    ...each.hashNormalisations()
  ])
  const summarize = (type: CollectionType): CollectionSummary => ({
    typeHash: hashTypes(type),
    indexes: Object.fromEntries(type.indexes.map(index => [index.name, formatIndex(index)])),
    computedFields: type.defaults.computedFields
  })
  return {
    hash: hashJson(identities).slice(0, 16),
    types: serialiseTypesWithDetails(toCollectionContract(definitions)),
    byName: Object.fromEntries(compiled.map(each => [each.name, summarize(each)]))
  }
}

function hashTypes({ definition: { key, value } }: CollectionType): string {
  return hashJson([key, value].map(each => hashNormalForm(inspectValidator(each))))
}

function formatIndex(index: IndexDefinition): string {
  return formatIndexPaths(index).join(', ') + (index.isUnique ? ' (unique)' : '')
}

/** The result of comparing the collections of two classes. */
export interface CollectionsComparison {
  /** A phrase that describes the first difference that needs a conversion. Absent if the newer class reads all entries as they are. */
  readonly difference?: string
  /** The lines of an error message. They list all such differences, each with a stub of the missing code. */
  readonly unexplained: readonly string[]
}

/**
 * Compares the collections of two classes that share one state. New collections, new fields that may be absent, indexes and rules in code
 * need no conversion. Nor does a validator that cannot be inspected. For all of those, each peer validates its entries instead.
 */
export function compareCollections(
  before: CollectionsSummary | undefined,
  after: CollectionsSummary | undefined
): CollectionsComparison {
  const differences = [...listTypeDifferences(before, after), ...listNewComputedDefaults(before, after)]
  const difference = describeFirst(differences)
  return { ...(difference !== undefined && { difference }), unexplained: formatContractDifferences(differences) }
}

/** Whether the types of `after` differ from those of `before` only by additions. */
export function onlyAddsToCollections(
  before: CollectionsSummary | undefined,
  after: CollectionsSummary | undefined
): boolean {
  return listTypeDifferences(before, after).length === 0
}

function listTypeDifferences(
  before: CollectionsSummary | undefined,
  after: CollectionsSummary | undefined
): ContractDifference[] {
  // Skip a collection whose normal form is the same. Only the release of its library could make a difference there.
  const [old = {}, next = {}] = [before, after].map(summary => summary && toContractShape(summary.types))
  const mayDiffer = (name: string): boolean =>
    before?.byName[name]?.typeHash !== after?.byName[name]?.typeHash ||
    [old[name], next[name]].some(each => each !== undefined && exceedsNormalForm(each.output))
  const changedIn = (shapes: typeof old) =>
    Object.fromEntries(Object.entries(shapes).filter(([name]) => mayDiffer(name)))
  const { pairs, differences } = pairCollections({ old: changedIn(old), new: changedIn(next) }, new ShapeLinker())
  return [...differences.filter(each => !each.isUncertain), ...pairs.flatMap(listDetailDifferences)]
}

/** The running version writes entries without such a field until the switch, so no rehearsal can show that all entries have it. */
function listNewComputedDefaults(
  before: CollectionsSummary | undefined,
  after: CollectionsSummary | undefined
): ContractDifference[] {
  return Object.entries(before?.byName ?? {}).flatMap(([name, old]) => {
    const fields = listExcess(after?.byName[name]?.computedFields ?? [], old.computedFields)
    return fields.map(field => ({
      path: `collections.${name}`,
      what: `has a new field ${field}, whose default is a time or a random value`,
      stub: '// An upgrade stores that value once in each entry\nchanges: []',
      isUncertain: false
    }))
  })
}

/** Lists the defaults and the options in which the two types of a collection differ. */
export function listDetailDifferences(pair: CollectionPair): ContractDifference[] {
  const options = pair.value.old.kind === 'object' ? '{}' : '{ up: value => value, down: value => value }'
  const stub = `// This change stores each entry again, with its old defaults\nchange(Old, New, ${options})`
  return listCollectionTypes([pair])
    .flatMap(root => compareDetails(root, false))
    // The release of a library can decide whether a key may be absent, so the peers check that on their entries.
    .filter(each => !each.isWidening && !each.what.endsWith(' be absent'))
    .map(({ path, what }) => ({ path, what, stub, isUncertain: false }))
}

/** Returns the lines of an error message for the collections that a derived upgrade leaves as they are, although their defaults or options differ. */
export function describeUnconvertedCollections({ derivation }: Partial<UpgradeDefinition>): string[] {
  const unconverted = (derivation?.collections ?? []).filter(pair => {
    const { up, down } = derivation?.compileStored?.(pair.value) ?? {}
    return up === down
  })
  return formatContractDifferences(unconverted.flatMap(listDetailDifferences))
}

function describeFirst([first]: readonly ContractDifference[]): string | undefined {
  return first && `${first.path} ${first.what}`
}

/** Describes the first difference between the names or the types of two sets of collections. An addition counts, but an index does not. */
export function findCollectionMismatch(
  published: CollectionsSummary | undefined,
  sources: CollectionsSummary | undefined
): string | undefined {
  const lacking = Object.keys(published?.byName ?? {}).find(name => sources?.byName[name] === undefined)
  if (lacking !== undefined) return `the collection ${lacking} is missing`
  const reverse = describeFirst(listTypeDifferences(sources, published))
  return describeFirst(listTypeDifferences(published, sources)) ?? reverse?.replace(/ is gone$/, ' is new')
}

/** Returns the diff of the indexes of those collections that both classes have, for the plan of a release. */
export function diffIndexes(
  before: CollectionsSummary | undefined,
  after: CollectionsSummary | undefined
): ContractDiffLine[] {
  return Object.entries(after?.byName ?? {}).flatMap(([collection, { indexes: next }]) => {
    const old = before?.byName[collection]?.indexes ?? next
    return Object.keys({ ...old, ...next }).flatMap(name => {
      const [was, is] = [old[name], next[name]]
      if (was === is) return []
      const subject = `index ${name} of ${collection}`
      const text =
        is === undefined
          ? `- ${subject}`
          : was === undefined
            ? `+ ${subject}, on ${is}`
            : `~ ${subject} is on ${is}, and was on ${was}`
      return { text, methods: [], stored: [] }
    })
  })
}
