// Runs the short check before a release is signed. It takes the running code from the peer, and the new code from the bundle that gets
// signed, so it needs no old sources.

import { rm } from 'node:fs/promises'
import { extname, join, resolve } from 'node:path'
import type { BuiltBundle } from '@instar/bundler'
import type { ReleaseFault, ReleaseUnderCheck, ReleaseVerdict, TopicsVerdict } from '@instar/check'
import {
  formatCount,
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
import { maybeLoadPublishedClass, type BuiltClass, type PlannerContext, type ReleaseDraft } from '@instar/planner'
import { CommandRefusedError } from '../exit-code.js'
import type { Io } from '../io.js'
import { withOldClassModule } from '../project/old-sources.js'
import { openCheckProgress } from './check-progress.js'
import { countPassedHistories, findAdjacentSpecification } from './check-record.js'

/** What the plan says about the check of a release that the check has not stopped. */
export interface ReleaseCheckSummary {
  /** One sentence for each result that is no risk. */
  readonly lines: readonly string[]
  /** Sentences about changed results, and about violations that stop no release. */
  readonly warnings: readonly string[]
}

const releaseMessageCount = 200
const namesMax = 5
const shownStepsMax = 12
const exampleLengthMax = 200

/** The upgrade of a class, for all source versions that have the same code. */
interface CheckedUpgrade {
  readonly upgrade: ClassUpgrade
  readonly module: BuiltClass
  /** Undefined if the local peer lacks the running code. */
  readonly running: BuiltBundle | undefined
  readonly from: number
}

/** `isRecorded` is set if an earlier run of `instar upgrade check` replaces the check. */
type Outcome = CheckResult<ReleaseVerdict & { readonly isRecorded?: true }>

const lacksRunningCode = { kind: 'inapplicable', cause: 'your peer lacks the code of the running version' } as const

/**
 * Checks each upgrade of a class in a release. Of a program, only the topics are checked.
 *
 * @param out the folder of the proposal, which may hold the record of a longer check
 * @throws InstarError `UpgradeCheckFailed` if the release loses data, has a crash that the running version does not have, or gets no verdict
 */
export async function checkReleaseDraft(
  draft: ReleaseDraft,
  { published }: PlannerContext,
  out: string,
  io: Io
): Promise<ReleaseCheckSummary> {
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
  return { lines: summaries.flatMap(each => each.lines), warnings: summaries.flatMap(each => each.warnings) }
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
  const { histories, change, remark, unreached, missed, brokenMethod, attempts = [], isRecorded } = outcome.report
  const [lines, warnings]: [string[], string[]] = [[], []]
  const found = upgrade.drops === undefined ? 'no lost data' : 'no undeclared loss'
  lines.push(
    isRecorded
      ? `Checked${subject} before: ${histories} histories of instar upgrade check have passed.`
      : `Checked${subject}: ${found} and no new crash in ${histories} histories.`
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
  if (missed !== undefined) warnings.push(missed)
  if (remark !== undefined) warnings.push(`The check has found a violation that stops no release: ${toClause(remark)}.`)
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
    const prepared = await Promise.all(
      upgrades.map(async ({ upgrade, module, running }, i): Promise<Outcome | ReleaseUnderCheck> => {
        if (running === undefined) return lacksRunningCode
        const histories = await countPassedHistories(running.bundle, module.built.bundle, out, io.cwd)
        if (histories > 0) return { kind: 'pass', report: { histories, planned: histories, isRecorded: true } }
        const paths = await writeModules(running, module, join(folder, String(i)), io.cwd)
        return 'kind' in paths ? paths : { ...paths, terms: toTerms(upgrade) }
      })
    )
    const waiting = prepared.filter(each => 'terms' in each)
    if (waiting.length > 0) progress.begin()
    const results = await checkRelease(waiting, {
      onProgress: (done, planned) => progress.show(`Checking: ${done} of ${planned} histories…`),
      onRetry: progress.showRetry,
      signal: stopped.signal
    })
    return prepared.map(each => ('terms' in each ? (results[waiting.indexOf(each)] as Outcome) : each))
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

const lastResort = 'To release it anyway, add --no-check. The signers see that.'

function createUndecidedError({ cause, remedy }: UndecidedCheck, { module, from }: CheckedUpgrade): InstarError {
  const lines = [
    `The check of ${module.source} against version ${from} has no verdict, so nothing was signed.`,
    `${stripFullStop(cause.charAt(0).toUpperCase() + cause.slice(1))}.`,
    remedy,
    lastResort
  ]
  // oxlint-disable-next-line eslint-js/no-restricted-syntax -- a listing is printed line by line
  return new InstarError('UpgradeCheckFailed', lines.join('\n'), { detail: { isListing: true } })
}

/** @param versions the numbers that the network gives the two versions, which the check calls 1 and 2 */
function createRefusal(
  fault: Omit<ReleaseFault, 'kind'>,
  source: string,
  versions: readonly [number, number]
): InstarError {
  const renumber = (text: string): string =>
    text.replace(
      /(?<=\bversion |\bv(?=[12]\.[a-z_$])|^(?:upgrade to|roll back to|introduce|withdraw|retire) )[12]\b/gi,
      digit => String(versions[Number(digit) - 1])
    )
  const { text, expected, actual, remedy, steps } = fault
  const omitted = steps.length - shownStepsMax
  const lines = [
    `${source} has failed its check against version ${versions[0]}, so nothing was signed.`,
    renumber(text.charAt(0).toUpperCase() + text.slice(1)).replace(/\.?$/, '.'),
    ...(expected === undefined ? [] : [`  expected  ${expected}`]),
    ...(actual === undefined ? [] : [`  actual    ${actual}`]),
    ...(steps.length === 0 ? [] : ['These steps reproduce it, and so does this command with --dry-run:']),
    ...(omitted > 0 ? [`  (${formatCount(omitted, 'earlier step')}, which --json lists)`] : []),
    ...steps.slice(-shownStepsMax).map(step => `  ${renumber(step)}`),
    renumber(remedy),
    lastResort
  ]
  // oxlint-disable-next-line eslint-js/no-restricted-syntax -- a listing is printed line by line
  return new InstarError('UpgradeCheckFailed', lines.join('\n'), {
    detail: { isListing: true, steps: steps.map(renumber) }
  })
}
