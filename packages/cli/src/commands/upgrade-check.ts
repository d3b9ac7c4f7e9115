import { defined } from '@instar/core'
import { relative, resolve } from 'node:path'
import { instarVersion } from '@instar/node/control'
import type { CheckCounts, CheckGap } from '@instar/check'
import { checkModules, type CheckedModules } from '../authoring/check-modules.js'
import { writeCheckRecord } from '../authoring/check-record.js'
import type { Command } from '../command.js'
import type { Io } from '../io.js'
import { addJsonOption, type JsonOptions } from '../options/common.js'
import { collect, parseCount } from '../options/numbers.js'
import { Refused } from '../refused.js'

interface Options extends JsonOptions {
  readonly specification?: readonly string[]
  readonly seed?: number
  readonly path?: string
  readonly budget: number
  readonly histories: number
  readonly workers?: number
  readonly out: string
}

export function addUpgradeCheck(upgrade: Command): void {
  const command = upgrade
    .command('check')
    .argument('<genesis>', 'the module of version 1')
    .argument('<upgrades...>', 'all later upgrade modules, in order')
    .summary('test an upgrade with random calls and failures')
    .description(
      'Tests your upgrade before you publish it. The command runs random histories. A history is a sequence of calls to all versions, with upgrades, crashes and restarts in between. Each answer is compared with your specification. If an answer is wrong, the command shows the shortest history that produces the wrong answer. If all answers are right, the command saves the result next to the proposal. Signers see that result when they run instar proposal sign. The tested code has no access to the network, the environment, or other files. The report lists any attempted access.'
    )
    .option(
      '--specification <file>',
      'the specification of an upgrade; may be repeated (default: <module>.specification.ts next to each module)',
      collect
    )
    .option('--seed <number>', 'the random seed, to repeat an earlier run (default: a new seed)', parseCount)
    .option('--path <path>', 'with --seed: repeat only one history; copy the path from the failure report')
    .duration('--budget <duration>', 'start no new history after this time', '60s')
    .option('--histories <number>', 'maximum number of histories to run', parseCount, 400)
    .option('--workers <number>', 'number of processes (default: one per core)', parseCount)
    .option('-o, --out <dir>', 'the folder of the proposal; if the check passes, the result is saved there', 'upgrade')
    .examples(
      'instar upgrade check ./counter.ts ./counter-with-history.ts',
      'instar upgrade check ./v1.ts ./v2.ts ./v3.ts --budget 10m --histories 20000',
      'instar upgrade check ./v1.ts ./v2.ts --seed 7 --path 12'
    )
    .run(async (io, genesis: string, upgrades: readonly string[], options: Options) => {
      const stopped = new AbortController()
      const release = io.onInterrupt(() =>
        stopped.abort(new Refused('Stopped before the end, so no record was written.'))
      )
      const progress = await createProgress(io)
      try {
        const checked = await checkModules({
          entries: [genesis, ...upgrades].map(each => resolve(io.cwd, each)),
          specifications: options.specification?.map(each => resolve(io.cwd, each)),
          budget: { histories: options.histories, timeMs: options.budget },
          ...defined({ seed: options.seed, path: options.path, workers: options.workers }),
          onProgress: progress.show,
          signal: stopped.signal
        })
        progress.done()
        // `--path` replays a single test case. That does not test the whole upgrade, so do not record it as a check for signers.
        if (options.path === undefined) await writeRecords(checked, resolve(io.cwd, options.out), io)
        await printReport(checked, io)
      } finally {
        progress.done()
        release()
      }
    })
  addJsonOption(command)
}

interface Progress {
  readonly show: (counts: CheckCounts) => void
  readonly done: () => void
}

async function createProgress({ openPage, isJson }: Io): Promise<Progress> {
  if (openPage === undefined || isJson) return { show: () => undefined, done: () => undefined }
  const page = await openPage()
  return {
    show: ({ histories, calls, events }) => page.draw(`${histories} histories, ${calls} calls, ${events} events …`),
    done: page.clear
  }
}

/** The gaps in test coverage that cause a warning for signers. Each means that a whole method or upgrade was not tested. */
const seriousGaps: ReadonlyArray<CheckGap['kind']> = ['neverUpgraded', 'neverSucceeded', 'neverChanged']

async function writeRecords({ report, bundles }: CheckedModules, out: string, io: Io): Promise<void> {
  const { describeGaps } = await import('@instar/check')
  const { failure, seed, histories, unspecified } = report
  const gaps = describeGaps(report.gaps.filter(gap => seriousGaps.includes(gap.kind)))
  for (const [i, bundle] of bundles.entries()) {
    if (i === 0) continue
    await writeCheckRecord(out, {
      format: 1,
      bundle,
      passed: failure === undefined,
      specified: !unspecified.includes(i + 1),
      seed,
      histories,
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
  if (report.failure !== undefined) throw new Refused(`The upgrade is wrong: ${report.failure.text}`)
  if (!report.passed) throw new Refused('No history ran: raise --histories or --budget.')
}
