// Runs the short check before a release is signed. It takes the running code from the peer, and the new code from the bundle that gets
// signed, so it needs no old sources.

import { rm } from 'node:fs/promises'
import { extname, join, resolve } from 'node:path'
import type { BuiltBundle } from '@instar/bundler'
import type { ReleaseUnderCheck, ReleaseVerdict, TopicsVerdict } from '@instar/check'
import {
  formatNameList,
  InstarError,
  mayRollbackLoseWrites,
  messageOf,
  sourceVersionOf,
  upgradeSharesState,
  stripFullStop,
  type CheckResult,
  type ClassUpgrade,
  type UndecidedCheck
} from '@instar/formats'
import { createTemporaryFolder } from '@instar/node/control'
import { describeForbiddenActions } from '@instar/sandbox/confinement'
import {
  maybeLoadPublishedClass,
  type BuiltClass,
  type Harm,
  type PlannerContext,
  type ReleaseDraft
} from '@instar/planner'
import { CommandRefusedError } from '../exit-code.js'
import type { Io } from '../io.js'
import { withOldClassModule } from '../project/old-sources.js'
import { createRefusal, listCheckedHarms, noCheckAdvice } from './check-faults.js'
import { openCheckProgress } from './check-progress.js'
import { countPassedHistories, findAdjacentSpecification } from './check-record.js'

/** What the plan says about the check of a release that the check has not stopped. */
export interface ReleaseCheckSummary {
  /** One sentence for each result that is no risk. */
  readonly lines: readonly string[]
  /** Sentences about changed results. */
  readonly warnings: readonly string[]
}

const releaseMessageCount = 200
const namesMax = 5
const exampleLengthMax = 200

/** The upgrade of a class, for all source versions that have the same code. */
interface CheckedUpgrade {
  readonly upgrade: ClassUpgrade
  readonly module: BuiltClass
  /** Undefined if the local peer lacks the running code. */
  readonly running: BuiltBundle | undefined
  readonly from: number
}

/** `recorded` is the number of histories in an earlier run of `instar upgrade check`, which replace those of this check. */
type Outcome = CheckResult<ReleaseVerdict> & { readonly recorded?: number | undefined }

const lacksRunningCode = { kind: 'inapplicable', cause: 'your peer lacks the code of the running version' } as const

/**
 * Checks each upgrade of a class in a release. Of a program, only the topics are checked. The caller must refuse the returned harms.
 *
 * @param out the folder of the proposal, which may hold the record of a longer check
 * @throws InstarError `UpgradeCheckFailed` if the release loses data, has a crash that the running version does not have, or gets no verdict
 */
export async function checkReleaseDraft(
  draft: ReleaseDraft,
  { published }: PlannerContext,
  out: string,
  io: Io
): Promise<ReleaseCheckSummary & { readonly harms: readonly Harm[] }> {
  const { version } = draft.descriptor
  const { programs = [], classes = [] } = Object.groupBy(await listCheckedUpgrades(draft, published), each =>
    each.upgrade.program === undefined ? 'classes' : 'programs'
  )
  const summaries: ReleaseCheckSummary[] = []
  for (const each of programs) summaries.push(await checkReleasedTopics(each, version, io))
  const outcomes = classes.length === 0 ? [] : await checkUpgrades(classes, out, io)
  const checked = classes.map((each, i) => ({ ...each, outcome: outcomes[i] as Outcome }))
  // Report a fault before a missing verdict, which would suggest --no-check.
  for (const { outcome, module, from } of checked)
    if ('report' in outcome && outcome.report.fault !== undefined)
      throw createRefusal(outcome.report.fault, module.source, [from, version])
  for (const each of checked) {
    const subject = classes.length === 1 ? '' : ` ${each.upgrade.newClass} from version ${each.from}`
    summaries.push(summariseOutcome(each.outcome, each, subject))
  }
  const hasSeveralClasses = new Set(classes.map(each => each.upgrade.newClass)).size > 1
  const harms = checked.flatMap(({ outcome, upgrade, from }) =>
    'report' in outcome
      ? listCheckedHarms(outcome.report, [from, version], hasSeveralClasses ? `${upgrade.newClass}: ` : '')
      : []
  )
  return { lines: summaries.flatMap(each => each.lines), warnings: summaries.flatMap(each => each.warnings), harms }
}

/** @throws InstarError `UpgradeCheckFailed` if the outcome has no verdict */
function summariseOutcome(outcome: Outcome, checked: CheckedUpgrade, subject: string): ReleaseCheckSummary {
  if (outcome.kind === 'undecided') throw createUndecidedError(outcome, checked)
  if (outcome.kind === 'inapplicable')
    return {
      lines: [`The check does not apply${subject && ` to${subject}`}, because ${toClause(outcome.cause)}.`],
      warnings: []
    }
  const { upgrade, module, from } = checked
  const { histories, change, remark, unreached, handled, logs, brokenMethod, attempts = [] } = outcome.report
  const [lines, warnings]: [string[], string[]] = [[], []]
  const found = upgrade.drops === undefined ? 'no lost data' : 'no undeclared loss'
  lines.push(
    outcome.recorded
      ? `Checked${subject} before: ${outcome.recorded} histories of instar upgrade check have passed.`
      : `Checked${subject}: ${found} and no new crash in ${histories} histories.`
  )
  if (handled !== undefined)
    lines.push(
      `Upgraded peers do not get the new initial data in ${formatNameList(handled, namesMax)}, which changed no result in the sample calls.`
    )
  if (logs !== undefined)
    lines.push(
      `The data in ${formatNameList(logs, namesMax)} begins with the upgrade, so new queries show no earlier calls there.`
    )
  if (unreached !== undefined)
    lines.push(
      `Not checked: ${formatNameList(unreached, namesMax)} never succeeded. To get past a login, give \`opening\` calls in ${toSpecificationName(module.source)}. You can give \`arguments\` there too.`
    )
  if (brokenMethod !== undefined)
    lines.push(`Not checked: ${brokenMethod}, in which version ${from} hangs or ends its process.`)
  if (attempts.length > 0)
    lines.push(`Not checked: the calls that failed because ${toClause(describeForbiddenActions(attempts))}.`)
  if (change !== undefined)
    warnings.push(`Results differ from version ${from}. For example, after some calls, ${toClause(change)}.`)
  if (remark !== undefined) warnings.push(`A conversion has a rounding error: ${toClause(remark)}.`)
  return { lines, warnings }
}

async function checkReleasedTopics(checked: CheckedUpgrade, version: number, io: Io): Promise<ReleaseCheckSummary> {
  const { upgrade, module, running, from } = checked
  // A release of only the program's files reuses the published module.
  if (running?.bundle === upgrade.bundle) return { lines: [], warnings: [] }
  const { checkTopics, describeCheckedTopics } = await import('@instar/check')
  const folder = createTemporaryFolder('instar-check-')
  const { showRetry: onRetry } = await openCheckProgress(io)
  const run = async (): Promise<CheckResult<TopicsVerdict>> => {
    const paths = running === undefined ? lacksRunningCode : await writeModules(running, module, folder, io.cwd)
    if ('kind' in paths) return paths
    const keepsContract = upgrade.compatible || upgrade.adds !== undefined
    // The seed is fixed, so that a release gets the same verdict each time.
    const options = { seed: 1, messages: releaseMessageCount, keepsContract, onRetry }
    return checkTopics({ versions: paths.modules, specifications: paths.specifications, ...options })
  }
  const result = await run().finally(() => rm(folder, { recursive: true, force: true }))
  if (result.kind === 'undecided') throw createUndecidedError(result, checked)
  if (result.kind === 'inapplicable')
    return { lines: [`The check of the topics does not apply, because ${toClause(result.cause)}.`], warnings: [] }
  const { fault, unreached = [] } = result.report
  if (fault !== undefined) throw createRefusal({ ...fault, steps: [] }, module.source, [from, version])
  const lines = [
    ...describeCheckedTopics(result.report, [from, version]).map(line => `Checked ${line}`),
    ...unreached.map(topic => `Not checked: ${topic}, because no generated message fits version ${from}.`)
  ]
  return { lines, warnings: [] }
}

async function listCheckedUpgrades(
  { descriptor, modules }: ReleaseDraft,
  published: PlannerContext['published']
): Promise<CheckedUpgrade[]> {
  const found = new Map<string, CheckedUpgrade>()
  for (const [i, upgrade] of descriptor.classes.entries()) {
    if (upgrade.oldClass === undefined || (upgrade.program !== undefined && upgrade.topics === undefined)) continue
    const from = sourceVersionOf(upgrade, descriptor.version)
    const running = (await maybeLoadPublishedClass({ published }, upgrade.oldClass, from))?.built
    const key = JSON.stringify([running?.bundle ?? from, upgrade.bundle, toTerms(upgrade)])
    if (!found.has(key)) found.set(key, { upgrade, module: modules[i] as BuiltClass, running, from })
  }
  return [...found.values()]
}

function toTerms(upgrade: ClassUpgrade): ReleaseUnderCheck['terms'] {
  const { compatible, back, drops } = upgrade
  return {
    sharesState: upgradeSharesState(upgrade),
    compatible,
    rollsBackData: back === 'exact' || back === 'transform',
    drops: drops ?? [],
    losesInRollback: back === 'transform' && mayRollbackLoseWrites(upgrade)
  }
}

async function checkUpgrades(upgrades: readonly CheckedUpgrade[], out: string, io: Io): Promise<Outcome[]> {
  const { checkRelease } = await import('@instar/check')
  const folder = createTemporaryFolder('instar-check-')
  const stopped = new AbortController()
  const release = io.onInterrupt(() => stopped.abort(new CommandRefusedError('Stopped, so nothing was signed.')))
  const progress = await openCheckProgress(io)
  try {
    const recorded: number[] = []
    const prepared = await Promise.all(
      upgrades.map(async ({ upgrade, module, running }, i): Promise<Outcome | ReleaseUnderCheck> => {
        if (running === undefined) return lacksRunningCode
        const histories = await countPassedHistories(running.bundle, module.built.bundle, out, io.cwd)
        recorded[i] = histories
        const paths = await writeModules(running, module, join(folder, String(i)), io.cwd)
        return 'kind' in paths ? paths : { ...paths, terms: toTerms(upgrade), skipsDatabase: histories > 0 }
      })
    )
    const waiting = prepared.filter(each => 'terms' in each)
    if (waiting.length > 0) progress.begin()
    const results = await checkRelease(waiting, {
      onProgress: (done, planned) => progress.show(`Checking: ${done} of ${planned} histories…`),
      onRetry: progress.showRetry,
      signal: stopped.signal
    })
    return prepared.map((each, i) =>
      'terms' in each ? { ...(results[waiting.indexOf(each)] as Outcome), recorded: recorded[i] } : each
    )
  } finally {
    progress.clear()
    release()
    await rm(folder, { recursive: true, force: true })
  }
}

/** Writes both bundles to a folder, and builds the specifications beside the module and beside the old sources that it imports. */
async function writeModules(
  running: BuiltBundle,
  { built, source }: BuiltClass,
  folder: string,
  cwd: string
): Promise<Omit<ReleaseUnderCheck, 'terms'> | UndecidedCheck> {
  const { buildSpecification, writeBundle } = await import('@instar/bundler')
  const write = async (name: string, bundle: BuiltBundle): Promise<string> => {
    await writeBundle(join(folder, name), bundle)
    return join(folder, name, 'files', bundle.entry)
  }
  try {
    const modules = [await write('old', running), await write('new', built)] as const
    const specifications = []
    for (const [i, entry] of (await withOldClassModule([resolve(cwd, source)])).entries()) {
      const [file, path] = [findAdjacentSpecification(entry), join(folder, `specification-${i}.mjs`)]
      if (file === undefined) continue
      await buildSpecification(file, path)
      specifications.push(path)
    }
    return { modules, specifications }
  } catch (thrown) {
    return {
      kind: 'undecided',
      cause: `its files cannot be prepared: ${messageOf(thrown)}`,
      remedy: 'Correct that error.'
    }
  }
}

function toSpecificationName(source: string): string {
  return `${source.slice(0, -extname(source).length)}.specification.ts`
}

/** Shortens a text from the check to one clause of a sentence. */
function toClause(text: string): string {
  const line = text.replace(/\s*\n\s*/g, ' ').replace(/\.$/, '')
  return line.length > exampleLengthMax ? `${line.slice(0, exampleLengthMax)}…` : line
}

function createUndecidedError({ cause, remedy }: UndecidedCheck, { module, from }: CheckedUpgrade): InstarError {
  const lines = [
    `The check of ${module.source} against version ${from} has no verdict, so nothing was signed.`,
    `${stripFullStop(cause.charAt(0).toUpperCase() + cause.slice(1))}.`,
    remedy,
    noCheckAdvice
  ]
  // oxlint-disable-next-line eslint-js/no-restricted-syntax -- a listing is printed line by line
  return new InstarError('UpgradeCheckFailed', lines.join('\n'), { detail: { isListing: true } })
}
