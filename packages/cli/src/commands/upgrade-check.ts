import { randomInt } from 'node:crypto'
import { rm } from 'node:fs/promises'
import { relative, resolve, join } from 'node:path'
import type { CheckBudget, CheckGap, CheckReport, CheckUpgradeInit, TopicsVerdict } from '@instar/check'
import { InstarError, omitUndefined, stripFullStop, type CheckResult } from '@instar/formats'
import { createTemporaryFolder, instarVersion } from '@instar/node/control'
import { InvalidArgumentError } from 'commander'
import { inspectClassBundle } from '../authoring/build-class.js'
import { openCheckProgress } from '../authoring/check-progress.js'
import { findAdjacentSpecification, writeCheckRecord } from '../authoring/check-record.js'
import type { CliCommand } from '../command.js'
import { CommandRefusedError } from '../exit-code.js'
import type { Io } from '../io.js'
import type { JsonOptions } from '../options/global.js'
import { defaultProposalFolder } from '../options/upgrade.js'
import { collectOptionValues, parseCount, parseDuration } from '../options/values.js'
import { buildWithOldSources, withOldClassModule } from '../project/old-sources.js'

/** The random seed of a check. If `path` is set, the check repeats only that one history. */
type Seed = Pick<CheckUpgradeInit, 'seed' | 'path'>

const defaultMessageCount = 400

interface Options extends JsonOptions {
  readonly specification?: readonly string[]
  readonly seed?: Seed
  readonly budget?: number
  readonly histories?: number
  readonly out: string
}

export function addUpgradeCheckCommand(upgrade: CliCommand): void {
  upgrade
    .command('check')
    .argument(
      '<genesis>',
      'the module of version 1, or an upgrade from instar upgrade draft, which names that module itself'
    )
    .argument('[upgrades...]', 'all later upgrade modules, in order')
    .summary('test an upgrade with random calls and failures')
    .description(
      'Tests your upgrade before you publish it. The command runs random histories. A history is a sequence of calls to all versions, with upgrades, crashes and restarts in between. Each result is compared with the result that the class of the called version returns. Patches, extensions and derived upgrades need no specification for this. If a result is wrong, the command shows the shortest history that produces it. The command saves the result next to the proposal. Signers see that result when they run instar proposal sign. The tested code has no access to the network, the environment, or other files. The report lists any attempted access. For a program, the command tests only the codecs and converters of its topics, with one generated message for each history.'
    )
    .option(
      '--specification <file>',
      'a file with a specification, a network or opening calls; may be repeated (default: <module>.specification.ts next to each module)',
      collectOptionValues
    )
    .option(
      '--seed <number>[:<path>]',
      'repeat an earlier run, or only the history whose path a failure report names (default: a new seed)',
      parseSeed
    )
    .option('--budget <duration>', 'give up without a verdict after this time (default: no limit)', parseDuration)
    .option('--histories <number>', 'the number of histories (default: 400, or more for a large contract)', parseCount)
    .option('-o, --out <dir>', 'the folder of the proposal, in which the result is saved', defaultProposalFolder)
    .withoutGlobals('--data', '--timeout')
    .examples(
      'instar upgrade check src/upgrade-from-v1.ts',
      'instar upgrade check ./counter.ts ./counter-with-history.ts',
      'instar upgrade check ./v1.ts ./v2.ts ./v3.ts --histories 20000',
      'instar upgrade check ./v1.ts ./v2.ts --seed 7:12'
    )
    .run(async (io, genesis: string, upgrades: readonly string[], options: Options) => {
      const stopped = new AbortController()
      const release = io.onInterrupt(() =>
        stopped.abort(new CommandRefusedError('Stopped before the end, so no record was written.'))
      )
      const progress = await openCheckProgress(io)
      try {
        const entries = await withOldClassModule([genesis, ...upgrades].map(each => resolve(io.cwd, each)))
        if (entries.length === 1)
          throw new InstarError(
            'BadInput',
            `${genesis} imports no old sources: name the old class first, and then the upgrade.`
          )
        const specifications =
          options.specification?.map(each => resolve(io.cwd, each)) ??
          entries.flatMap(each => findAdjacentSpecification(each) ?? [])
        const checked = await checkModules(entries, specifications, {
          budget: { histories: options.histories, timeMs: options.budget },
          ...options.seed,
          onProgress: ({ histories, plannedHistories, calls }) =>
            progress.show(`Checking: ${histories} of ${plannedHistories} histories, ${calls} calls…`),
          signal: stopped.signal
        })
        progress.clear()
        if ('result' in checked) {
          await printTopicsVerdict(checked, io)
          return
        }
        // If the seed includes a `path`, the command has repeated only one generated test. That does not test the whole upgrade, so write
        // no record of a check for the signers. A check without a verdict writes none either.
        if (options.seed?.path === undefined && !checked.report.isOutOfTime) {
          await writeCheckRecords(checked, resolve(io.cwd, options.out), io)
          io.line(
            `Saved the result for the signers in ${join(options.out, 'checks/')}. You may delete that folder after the release.`
          )
        }
        await printReport(checked, io)
      } finally {
        progress.clear()
        release()
      }
    })
}

function parseSeed(text: string): Seed {
  const [, seed, path] = /^(\d{1,10})(?::(\w+))?$/.exec(text) ?? []
  if (seed === undefined) throw new InvalidArgumentError('Copy the value from the report, such as 7 or 7:12.')
  return { seed: Number(seed), ...omitUndefined({ path }) }
}

/** The kinds of gap in test coverage for which signers see a warning. Each kind means that a whole method or upgrade was not tested. */
const seriousGaps: ReadonlyArray<CheckGap['kind']> = [
  'neverUpgraded',
  'neverSucceeded',
  'neverChanged',
  'neverStored',
  'neverFinished',
  'declaredLoss'
]

async function writeCheckRecords({ report, bundles }: CheckedModules, out: string, io: Io): Promise<void> {
  const { describeGaps } = await import('@instar/check')
  const { failure, seed, histories, releaseHistories, unspecified } = report
  const gaps = describeGaps(report.gaps.filter(gap => seriousGaps.includes(gap.kind)))
  for (const [i, bundle] of bundles.entries()) {
    if (i === 0) continue
    await writeCheckRecord(out, {
      format: 1,
      bundle,
      oldBundle: bundles[i - 1],
      passed: failure === undefined,
      specified: !unspecified.includes(i + 1),
      seed,
      histories,
      releaseHistories,
      gaps,
      instar: instarVersion,
      checkedAt: new Date(io.now()).toISOString()
    })
  }
}

async function printReport({ report, bundles, specifications }: CheckedModules, io: Io): Promise<void> {
  const { describeReport } = await import('@instar/check')
  const files = specifications.map(each => relative(io.cwd, each))
  io.result({ ...report, bundles, specifications: files }, () => [
    ...(files.length === 0 ? [] : [`Specified by ${files.join(', ')}.`]),
    ...describeReport(report).split('\n')
  ])
  if (report.failure !== undefined) throw new CommandRefusedError(`The upgrade is wrong: ${report.failure.text}`)
  if (report.isOutOfTime) throw new CommandRefusedError('The check has no verdict: raise or omit --budget.')
  if (!report.passed) throw new CommandRefusedError('No history ran: raise --histories.')
}

async function printTopicsVerdict({ result, bundles, seed }: CheckedTopics, io: Io): Promise<void> {
  const { describeCheckedTopics } = await import('@instar/check')
  if (!('report' in result)) {
    const remedy = result.kind === 'undecided' ? ` ${result.remedy}` : ''
    throw new InstarError('BadInput', `The topics cannot be checked, because ${stripFullStop(result.cause)}.${remedy}`)
  }
  const { report: verdict } = result
  const { fault, unreached } = verdict
  if (unreached !== undefined)
    throw new InstarError(
      'BadInput',
      `No generated message fits the old version of the topic ${unreached.join(', ')}. Provide some with \`arguments\` in defineCalls.`
    )
  const versions = bundles.map((_, i) => i + 1)
  io.result({ passed: fault === undefined, ...verdict, seed, bundles }, () => [
    ...describeCheckedTopics(verdict, versions),
    ...(fault === undefined
      ? [`The topics have passed, with the seed ${seed}. The check tests no routes and no migrations of a program.`]
      : [`Failed: ${fault.text}.`, fault.remedy])
  ])
  if (fault !== undefined)
    throw new CommandRefusedError(`The upgrade is wrong. To repeat this check, add --seed ${seed}.`)
}

interface CheckedTopics {
  readonly result: CheckResult<TopicsVerdict>
  readonly bundles: readonly string[]
  readonly seed: number
}

interface CheckedModules {
  readonly report: CheckReport
  readonly bundles: readonly string[]
  readonly specifications: readonly string[]
}

/**
 * Builds the modules like `instar upgrade build`, and checks the resulting bundles.
 *
 * @throws InstarError `BundleBuildFailed`, `BadInput`, or the reason of the aborted signal
 */
async function checkModules(
  entries: readonly string[],
  specifications: readonly string[],
  init: Omit<CheckUpgradeInit, 'versions' | 'specifications' | 'budget'> & { readonly budget: CheckBudget }
): Promise<CheckedModules | CheckedTopics> {
  const { buildSpecification, inspectModule, mayHaveAssets, writeBundle } = await import('@instar/bundler')
  const { checkTopics, checkUpgrade } = await import('@instar/check')
  const folder = createTemporaryFolder('instar-check-')
  try {
    const built = []
    for (const [i, entry] of entries.entries()) {
      const { built: bundle } = await buildWithOldSources(entry)
      await writeBundle(join(folder, String(i)), bundle)
      // The record of the check must name the ids that the bundles have when they are released. An id depends on the bundle's assets, so
      // build them too. If they fail to build, continue, because the check itself needs no assets.
      const released = mayHaveAssets(bundle)
        ? await inspectClassBundle(bundle, entry).catch(() => undefined)
        : undefined
      built.push({
        bundle,
        id: (released?.built ?? bundle).bundle,
        path: join(folder, String(i), 'files', bundle.entry)
      })
    }
    const modules = specifications.map((_, i) => join(folder, `specification-${i}.mjs`))
    for (const [i, file] of specifications.entries()) await buildSpecification(file, modules[i] ?? '')
    const [paths, bundles] = [
      { versions: built.map(each => each.path), specifications: modules },
      built.map(each => each.id)
    ]
    // If the first module fails to load, continue, because the check of classes explains that.
    const first = await inspectModule(paths.versions[0] ?? '').catch(() => undefined)
    const later = []
    for (const [i, { bundle }] of first?.program === undefined ? [] : [...built.entries()].slice(1))
      later.push(await inspectClassBundle(bundle, entries[i] ?? ''))
    if (later.every(each => each.facts.contract.topics === undefined))
      return { report: await checkUpgrade({ ...init, ...paths }), bundles, specifications }
    const { seed = randomInt(2 ** 31), budget, signal } = init
    const result = await checkTopics({ ...paths, seed, messages: budget.histories ?? defaultMessageCount, signal })
    return { result, bundles, seed }
  } catch (error) {
    if (!(error instanceof TypeError)) throw error
    // The checker throws a TypeError for mistakes of the author, such as a missing generator or modules in the wrong order.
    throw new InstarError('BadInput', error.message, {
      cause: error,
      detail: { isListing: error.message.includes('\n') }
    })
  } finally {
    await rm(folder, { recursive: true, force: true })
  }
}
