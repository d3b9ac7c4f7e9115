// The code of a release must agree with the published class about the types of the stored entries. A release that keeps the state may
// only add to the collections. An upgrade that converts the state must start from the published collections.

import { compareCollections, findCollectionMismatch, onlyAddsToCollections } from '@instar/bundler/collections'
import { classesAtVersion, haveCompatibleState, InstarError, type Descriptor } from '@instar/formats'
import {
  createBadInputError,
  maybeLoadPublishedClass,
  type PlannerContext,
  type SourceVersionOptions
} from './inputs.js'
import type { ReleaseAncestry } from './release-position.js'
import type { BuiltClassUpgrade } from './superseding.js'

type Context = PlannerContext &
  Pick<SourceVersionOptions, 'reads'> & { readonly place: ReleaseAncestry; readonly reverts?: Descriptor['reverts'] }

/**
 * Refuses an upgrade whose code misreads the collections of its source version. A revert is never refused.
 *
 * Code is written for the release's base. So it also suits each other source version that has kept the state of the base, such as a
 * superseded patch that has added a field.
 *
 * @throws InstarError BadInput
 */
export async function assertCollectionsAreExplained(built: BuiltClassUpgrade, context: Context): Promise<void> {
  const { log, place } = context
  const { oldClass } = built.change.fields
  if (oldClass === undefined || context.reverts !== undefined) return
  const { facts, source } = built.module
  if (facts.unconverted !== undefined && built.change.fields.transform !== 'none') {
    const lines = [`${source} has no change for collections whose defaults or options differ.`, ...facts.unconverted]
    throw new InstarError('BadInput', lines.join('\n'), { detail: { isListing: true } })
  }
  const refusal = await findRefusal(built, oldClass, built.sourceVersion, context)
  if (refusal === undefined) return
  const suitsBase =
    haveCompatibleState(log, oldClass, place.mainBase, built.sourceVersion) &&
    (await findRefusal(built, oldClass, place.mainBase, context)) === undefined
  if (!suitsBase) throw refusal
}

async function findRefusal(
  { module: { facts, source }, change }: BuiltClassUpgrade,
  className: string,
  version: number,
  context: Context
): Promise<InstarError | undefined> {
  const { transform } = change.fields
  const keepsState = transform === 'none'
  // A hand-written transform that gets only the old contract reads the old entries without types.
  const isUntyped = transform !== 'mapping' && facts.stored === undefined && facts.oldCollections === undefined
  if (!keepsState && isUntyped) return undefined
  const expected = keepsState ? facts.collections : facts.oldCollections
  const hash = classesAtVersion(context.log, version).get(className)?.collections
  if (hash === expected?.hash || (keepsState && hash === undefined)) return undefined
  const published = await maybeLoadPublishedClass(context, className, version)
  // Lost code must not block its replacement. Each peer still validates its entries.
  if (published === undefined) return undefined
  const { collections } = published.facts
  if (keepsState) {
    const mayUndo = version !== context.place.mainBase || context.reads?.includes(version) === true
    return mayUndo && onlyAddsToCollections(expected, collections)
      ? undefined
      : refuseUnconvertedEntries(source, version, compareCollections(collections, expected).unexplained, facts)
  }
  const mismatch = findCollectionMismatch(collections, expected)
  if (mismatch === undefined) return undefined
  return createBadInputError(
    `${source} does not start from the collections of version ${version}: in its \`from\`, ${mismatch}. Pass the class of version ${version} as \`from\`, or write a new upgrade with instar upgrade draft.`
  )
}

function refuseUnconvertedEntries(
  source: string,
  version: number,
  unexplained: readonly string[],
  { kind, collections }: BuiltClassUpgrade['module']['facts']
): InstarError | undefined {
  if (unexplained.length === 0) return undefined
  const lines = [
    `${source} converts no data, but its collections differ from version ${version}.`,
    ...unexplained,
    '',
    ...(collections === undefined
      ? ['The new class declares no collections. To keep them, pass the option `collections` to its defineClass.']
      : []),
    `To write the upgrade that converts them, run instar upgrade draft ${kind === 'class' ? source : '<module of the class>'}.`
  ]
  return new InstarError('BadInput', lines.join('\n'), { detail: { isListing: true } })
}
