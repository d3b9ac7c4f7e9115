// A release must not refuse or change a value that the running version accepts, unless its author declares that with `--narrows`.

import type { ValidatorComparison, ValidatorDifference } from '@instar/bundler'
import { compareContracts } from '@instar/bundler/contracts'
import { InstarError, stripFullStop } from '@instar/formats'
import { listNarrowedMethods, suggestNarrowing, type ClassChange } from './class-change.js'
import { maybeLoadPublishedClass, type BuiltClass, type PlannerContext, type ReleaseSettings } from './inputs.js'

type ReviewInit = Pick<ReleaseSettings, 'narrows' | 'isUnchecked'> &
  Pick<PlannerContext, 'published' | 'compareValidators'>

/** A message or a plan shows at most this many differences of one kind. */
const linesMax = 8

/** Returns a function that checks whether the author has declared a narrowing of a method. */
export function toNarrowingTest({ narrows = [] }: Pick<ReleaseSettings, 'narrows'>): (method: string) => boolean {
  return method => narrows === 'any' || narrows.includes(method)
}

/**
 * Compares the validators of a module with those of version `version`, and adds the findings to its change.
 * @throws InstarError BadInput if the module has a narrowing that the author has not declared, or UpgradeCheckFailed if the
 *   comparison has no verdict
 */
export async function reviewValidators(
  module: BuiltClass,
  change: ClassChange,
  version: number,
  init: ReviewInit
): Promise<ClassChange> {
  if (init.narrows === 'any') return change
  const { differences, tried } = await findDifferences(module, change, version, init)
  const encoding = differences.find(each => each.isEncoding)
  if (encoding !== undefined)
    throw new InstarError('BadInput', `In ${module.source}, the topic ${encoding.path} ${encoding.what}.`)
  const isDeclared = toNarrowingTest(init)
  const narrowings = differences.filter(each => !each.isWidening)
  const undeclared = narrowings.filter(each => !isDeclared(each.method))
  if (undeclared.length > 0) {
    const lines = [
      `${module.source} treats some values differently than version ${version}, so calls that work today may fail or change.`,
      '',
      ...formatDifferences(undeclared).map(line => `  ${line}`),
      '',
      'Restore these validators, or the earlier release of their library. To convert the values, write an upgrade with a change of these types.',
      suggestNarrowing(narrowings)
    ]
    throw new InstarError('BadInput', lines.join('\n'), { detail: { isListing: true } })
  }
  if (tried?.kind === 'undecided' && init.isUnchecked !== true)
    throw new InstarError(
      'UpgradeCheckFailed',
      `The comparison of the validators of ${module.source} with those of version ${version} has no verdict, because ${stripFullStop(tried.cause)}. ${tried.remedy} To release it anyway, add --no-check. The signers see that.`
    )
  const widenings = differences.filter(each => each.isWidening && !narrowings.some(({ path }) => path === each.path))
  const hints = [
    ...formatDifferences(narrowings).map(line => `Unlike version ${version}, ${line}.`),
    ...(change.fields.compatible ? formatDifferences(widenings) : []).map(
      line => `${line}. Peers refuse such values until they have upgraded.`
    ),
    ...(tried && 'report' in tried && tried.report.untried !== undefined ? [tried.report.untried] : []),
    ...(tried && 'cause' in tried
      ? [`The validators were not compared with sample values, because ${stripFullStop(tried.cause)}.`]
      : [])
  ]
  return { ...change, narrows: listNarrowedMethods(narrowings), hints: [...change.hints, ...hints] }
}

async function findDifferences(
  { built, facts }: BuiltClass,
  { fields }: ClassChange,
  version: number,
  { published, compareValidators }: ReviewInit
): Promise<{ differences: readonly ValidatorDifference[]; tried?: ValidatorComparison | undefined }> {
  if (fields.oldClass === undefined) return { differences: [] }
  const isUpgrade = !fields.compatible && fields.adds === undefined
  const running = await maybeLoadPublishedClass({ published }, fields.oldClass, version)
  const served = (isUpgrade ? facts.oldContract : undefined) ?? facts.contract
  const comparison = running && compareContracts(running.facts.contract, served)
  // With `--from`, an upgrade can claim another contract than the published one. Its validators then have no counterparts.
  const isComparable = running?.built.bundle !== built.bundle && (!isUpgrade || comparison?.difference === undefined)
  const old = isComparable ? running?.built : undefined
  const known = old === undefined ? [] : (comparison?.ofValidators ?? [])
  const hasValidators = facts.contract.types !== undefined && served.methods.length > 0
  const isNeeded = hasValidators && (old !== undefined || (isUpgrade && facts.diff !== undefined))
  const tried = isNeeded ? await compareValidators?.({ published: old, next: built, isUpgrade }) : undefined
  return { differences: [...(tried && 'report' in tried ? tried.report.differences : []), ...known], tried }
}

/** Returns one line for each distinct difference. At each path it takes the first one, which shows a value if the samples have found one. */
function formatDifferences(differences: readonly ValidatorDifference[]): string[] {
  const firsts = [...Map.groupBy(differences, each => each.path).values()].flatMap(same => same.slice(0, 1))
  const lines = [...Map.groupBy(firsts, each => each.what)].map(([what, [first, ...others]]) => {
    const also = others.length === 0 ? '' : `, as does ${others.map(each => each.path).join(', ')}`
    return `${first?.path} ${what}${also}`
  })
  const more = lines.length - linesMax + 1
  return more <= 1 ? lines : [...lines.slice(0, linesMax - 1), `${more} more places differ too`]
}
