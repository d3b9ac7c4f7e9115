// Runs the short check before a release is signed. It takes the running code from the peer, and the new code from the bundle that gets
// signed, so it needs no old sources.

import { rm } from 'node:fs/promises'
import { extname, join, resolve } from 'node:path'
import type { BuiltBundle } from '@instar/bundler'
import type { ReleaseFault, ReleaseUnderCheck, ReleaseVerdict } from '@instar/check'
import {
  formatCount,
  formatNameList,
  InstarError,
  mayRollbackLoseWrites,
  messageOf,
  sourceVersionOf,
  upgradeSharesState,
  type ClassUpgrade
} from '@instar/formats'
import { createTemporaryFolder } from '@instar/node/control'
import { maybeLoadPublishedClass, type BuiltClass, type PlannerContext, type ReleaseDraft } from '@instar/planner'
import { CommandRefusedError } from '../exit-code.js'
import type { Io } from '../io.js'
import { withOldClassModule } from '../project/old-sources.js'
import { countPassedHistories, findAdjacentSpecification } from './check-record.js'

/** What the plan says about the check of a release that the check has not stopped. */
export interface ReleaseCheckSummary {
  /** One sentence for each result that is no risk. */
  readonly lines: readonly string[]
  /** Sentences about changed results, and about upgrades that could not be checked. */
  readonly warnings: readonly string[]
}

/** The check may add ten seconds to a release. The rest is for ending its processes and deleting their files. */
const checkTimeMs = 9000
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

type Outcome = ReleaseVerdict & { readonly isRecorded?: true }

/**
 * Checks each upgrade of a class in a release, within ten seconds in all. Of a program, only the topics are checked.
 *
 * @param out the folder of the proposal, which may hold the record of a longer check
 * @throws InstarError `UpgradeCheckFailed` if the release loses data, or has a crash that the running version does not have
 */
export async function checkReleaseDraft(
  draft: ReleaseDraft,
  { published }: PlannerContext,
  out: string,
  io: Io
): Promise<ReleaseCheckSummary> {
  const all = await listCheckedUpgrades(draft, published)
  const [lines, warnings]: [string[], string[]] = [[], []]
  for (const each of all.filter(({ upgrade }) => upgrade.program !== undefined)) {
    const summary = await checkReleasedTopics(each, draft.descriptor.version, io.cwd)
    lines.push(...summary.lines)
    warnings.push(...summary.warnings)
  }
  const upgrades = all.filter(({ upgrade }) => upgrade.program === undefined)
  if (upgrades.length === 0) return { lines, warnings }
  const outcomes = await checkUpgrades(upgrades, out, io)
  const { releaseHistoryCount: planned } = await import('@instar/check')
  for (const [i, { upgrade, module, from }] of upgrades.entries()) {
    const { histories, fault, change, remark, unreached, missed, obstacle, isRecorded } = outcomes[i] as Outcome
    if (fault !== undefined) throw createRefusal(fault, module.source, [from, draft.descriptor.version])
    const subject = upgrades.length === 1 ? '' : ` ${upgrade.newClass} from version ${from}`
    if (obstacle !== undefined)
      warnings.push(`The check could not run${subject && ` for${subject}`}: ${toClause(obstacle)}.`)
    else if (isRecorded)
      lines.push(`Checked${subject} before: ${histories} histories of instar upgrade check have passed.`)
    else {
      const cut = histories < planned ? ' Then the time ran out.' : ''
      const found = upgrade.drops === undefined ? 'no lost data' : 'no undeclared loss'
      lines.push(`Checked${subject}: ${found} and no new crash in ${histories} of ${planned} histories.${cut}`)
    }
    if (unreached !== undefined)
      lines.push(
        `Not checked: ${formatNameList(unreached, namesMax)} never succeeded. To get past a login, give \`opening\` calls in ${toSpecificationName(module.source)}.`
      )
    if (change !== undefined)
      warnings.push(`Results differ from version ${from}. For example, after some calls, ${toClause(change)}.`)
    if (missed !== undefined) warnings.push(missed)
    if (remark !== undefined)
      warnings.push(`The check has found a violation that stops no release: ${toClause(remark)}.`)
  }
  return { lines, warnings }
}

async function checkReleasedTopics(
  { upgrade, module, running, from }: CheckedUpgrade,
  version: number,
  cwd: string
): Promise<ReleaseCheckSummary> {
  // A release of only the program's files reuses the published module.
  if (running?.bundle === upgrade.bundle) return { lines: [], warnings: [] }
  const warn = (obstacle: string) => ({
    lines: [],
    warnings: [`The topics could not be checked: ${toClause(obstacle)}.`]
  })
  if (running === undefined) return warn('your peer lacks the code of the running version')
  const { checkTopics, describeCheckedTopics } = await import('@instar/check')
  const folder = createTemporaryFolder('instar-check-')
  try {
    const { modules, specifications } = await writeModules(running, module, folder, cwd)
    const keepsContract = upgrade.compatible || upgrade.adds !== undefined
    // The seed is fixed, so that a release gets the same verdict each time.
    const options = { seed: 1, messages: releaseMessageCount, timeMs: checkTimeMs, keepsContract }
    const verdict = await checkTopics({ versions: modules, specifications, ...options })
    const { fault, obstacle } = verdict
    if (fault !== undefined) throw createRefusal({ ...fault, steps: [] }, module.source, [from, version])
    if (obstacle !== undefined) return warn(obstacle)
    return { lines: describeCheckedTopics(verdict, [from, version]).map(line => `Checked ${line}`), warnings: [] }
  } finally {
    await rm(folder, { recursive: true, force: true })
  }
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
  const endMs = performance.now() + checkTimeMs
  const { checkRelease, releaseHistoryCount } = await import('@instar/check')
  const folder = createTemporaryFolder('instar-check-')
  const stopped = new AbortController()
  const release = io.onInterrupt(() => stopped.abort(new CommandRefusedError('Stopped, so nothing was signed.')))
  const page = io.isJson ? undefined : await io.openPage?.()
  try {
    const prepared = await Promise.all(
      upgrades.map(async ({ upgrade, module, running }, i): Promise<Outcome | ReleaseUnderCheck> => {
        if (running === undefined) return { histories: 0, obstacle: 'your peer lacks the code of the running version' }
        const histories = await countPassedHistories(running.bundle, module.built.bundle, out, io.cwd)
        if (histories > releaseHistoryCount) return { histories, isRecorded: true }
        return writeModules(running, module, join(folder, String(i)), io.cwd).then(
          paths => ({ ...paths, terms: toTerms(upgrade) }),
          (thrown: unknown) => ({ histories: 0, obstacle: messageOf(thrown) })
        )
      })
    )
    const waiting = prepared.filter(each => 'terms' in each)
    const draw = (done: number) => page?.draw(`Checking: ${done} of ${waiting.length * releaseHistoryCount} histories…`)
    if (waiting.length > 0 && page === undefined) io.line('Checking…')
    draw(0)
    const timeMs = endMs - performance.now()
    const verdicts = await checkRelease(waiting, { timeMs, onProgress: draw, signal: stopped.signal })
    return prepared.map(each => ('terms' in each ? (verdicts[waiting.indexOf(each)] as ReleaseVerdict) : each))
  } finally {
    page?.clear()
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
): Promise<Omit<ReleaseUnderCheck, 'terms'>> {
  const { buildSpecification, writeBundle } = await import('@instar/bundler')
  const write = async (name: string, bundle: BuiltBundle): Promise<string> => {
    await writeBundle(join(folder, name), bundle)
    return join(folder, name, 'files', bundle.entry)
  }
  const modules = [await write('old', running), await write('new', built)] as const
  const specifications = []
  for (const [i, entry] of (await withOldClassModule([resolve(cwd, source)])).entries()) {
    const [file, path] = [findAdjacentSpecification(entry), join(folder, `specification-${i}.mjs`)]
    if (file === undefined) continue
    await buildSpecification(file, path)
    specifications.push(path)
  }
  return { modules, specifications }
}

function toSpecificationName(source: string): string {
  return `${source.slice(0, -extname(source).length)}.specification.ts`
}

/** Shortens a text from the check to one clause of a sentence. */
function toClause(text: string): string {
  const line = text.replace(/\s*\n\s*/g, ' ').replace(/\.$/, '')
  return line.length > exampleLengthMax ? `${line.slice(0, exampleLengthMax)}…` : line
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
    'To release it anyway, add --no-check. The signers see that.'
  ]
  // oxlint-disable-next-line eslint-js/no-restricted-syntax -- a listing is printed line by line
  return new InstarError('UpgradeCheckFailed', lines.join('\n'), {
    detail: { isListing: true, steps: steps.map(renumber) }
  })
}
