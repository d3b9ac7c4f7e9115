import type { ModuleMetadata, ValidatorDifference } from '@instar/bundler'
import { compareContracts, hasRulesInCode } from '@instar/bundler/contracts'
import {
  type ClassUpgrade,
  type DeclaredHealthPolicy,
  extensionDescriptionLengthMax,
  findRemovedFeature,
  formatCount,
  formatNameList,
  InstarError,
  omitUndefined,
  shortenCommit
} from '@instar/formats'
import { type BuiltClass, createBadInputError } from './inputs.js'
import type { MergeState } from './source-commits.js'

/** The fields of a class upgrade that come from the author's code rather than from command-line options. */
export interface ClassChange {
  readonly fields: Pick<
    ClassUpgrade,
    'oldClass' | 'newClass' | 'compatible' | 'adds' | 'future' | 'past' | 'transform' | 'state' | 'program'
  >
  /** Present if the module has a reverse transform for rolling back the upgrade. `loses` describes the data lost in a rollback. */
  readonly reverse?: { readonly loses: string }
  /** The health policy that the module defines. It decides whether a trial has failed (§15). */
  readonly health?: DeclaredHealthPolicy
  /** The data that the module's transform removes on purpose (R28). */
  readonly drops?: readonly string[]
  /** The methods with a narrowing, which the author has declared. */
  readonly narrows?: readonly string[]
  readonly hints: readonly string[]
}

/**
 * Determines what an upgrade module changes.
 *
 * @throws InstarError `BadInput` if the network does not have the old class
 */
export function deriveChangeFromUpgradeModule(
  { facts, source, builtProgram }: BuiltClass,
  known: ReadonlyMap<string, ClassUpgrade>,
  version?: number
): ClassChange {
  const { newClass, oldClass, future, past, transform, state, compatible } = facts
  if (oldClass !== undefined && !known.has(oldClass))
    throw createBadInputError(
      `${source} upgrades the class ${oldClass}, but ${version === undefined ? 'the newest version of the network' : `version ${version}`} has only ${[...known.keys()].join(', ')}.`
    )
  if (builtProgram !== undefined && [future, past].some(model => model === 'shadowed' || model === 'twin'))
    throw createBadInputError(
      `${source} has a twin or a shadowed simulation object, which does not work with a program. Use the direct model or an interceptor.`
    )
  return {
    fields: {
      ...omitUndefined({ oldClass }),
      newClass,
      compatible,
      ...omitUndefined({ future, past, program: builtProgram?.program }),
      transform,
      state
    },
    ...omitUndefined({ reverse: facts.reverse, health: facts.health, drops: facts.drops }),
    hints: [
      ...Object.entries(facts.losses ?? {}).map(([method, loss]) => `Callers of ${method} lose ${loss}.`),
      ...warnOfQueuedCalls(facts, facts.refusable)
    ]
  }
}

/**
 * Warns of queued calls that a receiving peer may reject as `Disallowed` until it has upgraded. Such a call blocks all later calls in its
 * queue (§9), and no trial detects the blockage.
 */
function warnOfQueuedCalls({ queued = [] }: ModuleMetadata, refusable: readonly string[] = []): string[] {
  const methods = refusable.filter(each => queued.includes(each))
  if (methods.length === 0) return []
  return [
    `Before its switch, a peer disallows each call of ${methods.join(' or ')} that the old contract cannot express. In ctx.after, such a call holds up all later calls to that peer until it upgrades.`
  ]
}

type PublishedClass = ModuleMetadata & MergeState & { readonly version: number }

/**
 * Determines what a plain class (one without upgrade code) changes. If the contract stays the same, the release is a patch (§6). If the
 * class only adds to the contract, the release is an extension.
 * @param isRepair whether the author may have written the class for a superseded version instead of `before`
 * @param narrows whether the author has declared a narrowing of a method
 * @throws InstarError `BadInput` if the contract differs in another way
 */
export function deriveChangeFromPlainClass(
  { facts, source, builtProgram }: BuiltClass,
  before: PublishedClass,
  isRepair = false,
  narrows?: (method: string) => boolean
): ClassChange {
  const { newClass, contract, state } = facts
  const comparison = compareContracts(before.contract, contract, narrows)
  const { difference, additions, refusable, unexplained, uncompared } = comparison
  const fields = {
    oldClass: newClass,
    newClass,
    transform: 'none',
    state,
    ...omitUndefined({ program: builtProgram?.program })
  } as const
  const hints = warnOfUncomparedRules(facts, uncompared, before.version)
  if (additions !== undefined)
    return {
      fields: { ...fields, compatible: false, adds: formatAdditions(additions), future: 'direct', past: 'direct' },
      hints: [...hints, ...warnOfQueuedCalls(facts, refusable)]
    }
  if (difference === undefined) return { fields: { ...fields, compatible: true }, hints }
  const refusal = `${source} is neither a patch nor an extension of ${newClass}, because its contract differs from version ${before.version}`
  const ofRepair = isRepair ? ` You can also add that upgrade with --from ${before.version}=<module>.` : ''
  const remedy = `${suggestMerge(facts, before)}To write the upgrade that a changed contract needs, run instar upgrade draft ${source}.${ofRepair}`
  if (unexplained === undefined) throw createBadInputError(`${refusal}: ${difference}. ${remedy}`)
  const toDeclare = comparison.isDeclarable ? [suggestNarrowing(comparison.ofValidators)] : []
  throw new InstarError('BadInput', [`${refusal}.`, ...unexplained, '', remedy, ...toDeclare].join('\n'), {
    detail: { isListing: true }
  })
}

/** Returns the sentence that shows how to declare the narrowings of these methods. */
export function suggestNarrowing(differences: readonly ValidatorDifference[]): string {
  const methods = listNarrowedMethods(differences).join(',')
  const argument = /^[\w,.-]+$/.test(methods) ? methods : `'${methods.replaceAll("'", `'\\''`)}'`
  return `If these calls may fail or change, as in a security fix, add --narrows ${argument}`
}

/** Returns the names of the methods that these differences narrow, sorted. */
export function listNarrowedMethods(differences: readonly ValidatorDifference[]): string[] {
  return [...new Set(differences.flatMap(each => (each.isWidening ? [] : each.method)))].sort()
}

/** Suggests a merge if the class lacks released methods, unless the author's branch contains their release and has removed them since. */
function suggestMerge({ contract }: ModuleMetadata, { version, commit, isMerged, ...before }: PublishedClass): string {
  const missing = before.contract.methods.filter(({ name }) => !contract.methods.some(each => each.name === name))
  if (missing.length === 0 || isMerged === true) return ''
  const names = formatNameList(missing.map(each => each.name))
  return commit !== undefined && isMerged === false
    ? `Your branch lacks the commit of version ${version}, which has ${names}: first run git merge ${shortenCommit(commit)}. `
    : `If ${names} was released from another branch, first merge that branch. `
}

/** Names the parts of a contract whose changes the build cannot see. */
function warnOfUncomparedRules({ contract }: ModuleMetadata, uncompared: readonly string[], version: number): string[] {
  const parts = [
    ...(hasRulesInCode(contract) ? ['conditions in code, such as refine'] : []),
    ...(uncompared.length === 0 ? [] : [`the validators of ${uncompared.join(', ')}`])
  ]
  return parts.length === 0
    ? []
    : [`Instar cannot compare ${parts.join(', or ')}: check that they are the same as in version ${version}.`]
}

/**
 * Formats the list of what a contract has added, as the text for `ClassUpgrade.adds`. If the text would be too long, the last items are
 * replaced by their number.
 */
function formatAdditions(additions: readonly string[]): string {
  for (let shown = additions.length; shown > 0; shown--) {
    const rest = shown < additions.length ? [formatCount(additions.length - shown, 'more addition')] : []
    const text = [...additions.slice(0, shown), ...rest].join(', ')
    if (text.length <= extensionDescriptionLengthMax) return text
  }
  return formatCount(additions.length, 'addition')
}

/**
 * Combines the health policy of the module with that of the command line. The command line has priority.
 *
 * @param fromOptions the value of `--health`
 * @throws InstarError `BadInput` if the health probe calls a query that the class does not have
 */
export function mergeHealthPolicy(
  { facts, source }: BuiltClass,
  change: ClassChange,
  fromOptions: DeclaredHealthPolicy | undefined
): DeclaredHealthPolicy | undefined {
  if (change.health === undefined && fromOptions === undefined) return undefined
  const health = { ...change.health, ...fromOptions }
  const { probe } = health
  const method = facts.contract.methods.find(each => each.name === probe?.method)
  if (probe !== undefined && method?.kind !== 'query')
    throw createBadInputError(
      `${source} cannot use the probe ${probe.method}, because ${facts.newClass} has no query of that name. Its queries are: ${formatQueryNames(facts)}.`
    )
  return health
}

function formatQueryNames({ contract }: ModuleMetadata): string {
  const names = contract.methods.filter(each => each.kind === 'query').map(each => each.name)
  return names.length === 0 ? 'none' : names.join(', ')
}

/**
 * Refuses a class upgrade that needs a feature which Instar no longer supports. Peers would refuse such an upgrade too.
 * @param before the class that the upgrade replaces
 * @throws InstarError BadInput
 */
export function assertUsesOnlySupportedFeatures(
  source: string,
  ...upgrade: Parameters<typeof findRemovedFeature>
): void {
  const removed = findRemovedFeature(...upgrade)
  if (removed !== undefined)
    throw createBadInputError(`${source} needs ${removed.what}, which Instar no longer supports: ${removed.instead}.`)
}
