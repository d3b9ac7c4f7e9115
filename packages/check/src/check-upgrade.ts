import { rm } from 'node:fs/promises'
import { availableParallelism } from 'node:os'
import { join } from 'node:path'
import { assertNodeVersion, omitUndefined } from '@instar/formats'
import { createTemporaryFolder } from '@instar/simulator-runtime/internal'
import type { ArgumentsByMethod } from './arguments/call-pools.js'
import type { CallsSpecification } from './calls-specification.js'
import { emptyTestCoverage, mergeCoverage } from './coverage/gaps.js'
import {
  InProcessHistoryChecker,
  resolveGeneratedTestId,
  type CheckSummary,
  type GeneratedTest,
  type HistoryChecker
} from './history-checker.js'
import type { NetworkSpecification } from './network-specification.js'
import { determinismAdvice } from './remedies.js'
import type { CheckCounts, CheckFailure, CheckReport } from './report.js'
import type { Specification } from './specification.js'
import { prepareVersionsUnderTest, type VersionDefinitions } from './versions.js'
import { toModuleUrls, WorkerHistoryChecker } from './workers/worker-history-checker.js'

/** Limits on the work of a check. */
export interface CheckBudget {
  /**
   * The number of histories. If the specifications define a network, three of every four histories run several nodes. Default: 400, or
   * more if a large contract needs more to try each method.
   */
  readonly histories?: number | undefined
  /** If histories remain after this many milliseconds, the check ends without a verdict. Default: no limit. */
  readonly timeMs?: number | undefined
}

const defaultHistoryCount = 400
/**
 * The number of generated tests that check only the specifications and converters, in memory. These tests are fast, and 80 are enough to
 * find most mistakes.
 */
const inMemoryTestCount = 80

/** The maximum number of reruns of a failed history, which show whether its failure is reproducible. */
const rerunsMax = 8

/** The input of a check. */
export interface CheckUpgradeInit {
  /**
   * Version 1, followed by the upgrades to versions 2, 3 and so on. There are two forms:
   *
   * - Definitions are checked in this process.
   * - Built modules (paths or `file:` addresses) are checked in several other processes. Their code can only import files from its own
   *   folder and installed packages. It cannot use other files, the network or environment variables.
   */
  readonly versions: VersionDefinitions | ReadonlyArray<string | URL>
  /**
   * The results of `defineSpecification`, `defineNetwork` and `defineCalls`, as definitions or modules. Patches, extensions and derived
   * upgrades need no specification. If any other kind of upgrade has no specification, the check skips the rules that require a
   * specification.
   */
  readonly specifications?:
    | ReadonlyArray<Specification | NetworkSpecification | CallsSpecification | undefined>
    | ReadonlyArray<string | URL>
  /** Argument generators, by method. They override the generators in the specifications. */
  readonly arguments?: ArgumentsByMethod
  readonly budget?: CheckBudget
  /** The same seed generates the same tests. Default: random. */
  readonly seed?: number
  /** Reruns a single generated test. Pass the `path` of the failure in an earlier report. */
  readonly path?: string
  /** The number of worker processes that check built modules. Default: the number of cores. */
  readonly workers?: number
  /** Called after each generated test. */
  readonly onProgress?: (progress: CheckCounts & Pick<CheckReport, 'plannedHistories'>) => void
  readonly signal?: AbortSignal
}

/**
 * Searches for a sequence of calls and events in which an upgrade breaks a rule (R6–R10, R12, R13). It runs the real code, and compares the
 * responses with the specifications. An in-process check temporarily changes the time zone of this process.
 *
 * @throws TypeError if the versions are not consecutive, if the arguments of a method cannot be generated, or if an opening call fails. InstarError
 *   `HostFailed` if a built module hangs or ends its process twice. If aborted, throws the abort reason.
 */
export async function checkUpgrade(init: CheckUpgradeInit): Promise<CheckReport> {
  assertNodeVersion(process.versions.node)
  const seed = init.seed ?? Math.floor(Math.random() * 0x7fff_ffff)
  const folder = createScratchFolder()
  try {
    return await runCheckInFolder(folder, init, seed)
  } catch (error) {
    init.signal?.throwIfAborted()
    throw error
  } finally {
    await rm(folder, { recursive: true, force: true })
  }
}

async function runCheckInFolder(folder: string, init: CheckUpgradeInit, seed: number): Promise<CheckReport> {
  const { examiners, ...summary } = await createCheckers(init, seed, folder)
  const stop = (): void => void Promise.all(examiners.map(each => each.close()))
  init.signal?.addEventListener('abort', stop, { once: true })
  try {
    const planned = planGeneratedTests(init, summary)
    const plannedHistories = countHistories(planned)
    const { failed, counts, coverage, unrepeated } = await runGeneratedTests(init, planned, examiners)
    // If the code hangs or crashes during the shrinking, report the failure as it was found.
    const failure = failed && (await explainFailure(failed).catch(() => failed.failure))
    init.signal?.throwIfAborted()
    const isOutOfTime = failure === undefined && counts.histories < plannedHistories
    return {
      passed: failure === undefined && !isOutOfTime && (counts.histories > 0 || init.path !== undefined),
      ...omitUndefined({ failure, unrepeated: failure === undefined ? unrepeated : undefined }),
      seed,
      ...counts,
      plannedHistories,
      releaseHistories: summary.releaseHistories,
      isOutOfTime,
      unspecified: summary.unspecified,
      gaps: failure === undefined && init.path === undefined ? coverage.open : [],
      attempts: [...new Set(examiners.flatMap(each => each.attempts()))]
    }
  } finally {
    init.signal?.removeEventListener('abort', stop)
    await Promise.all(examiners.map(each => each.close()))
  }
}

function countHistories(units: readonly GeneratedTest[]): number {
  return units.filter(each => each.kind !== 'rehearsal').length
}

function planGeneratedTests(
  { budget = {}, path }: CheckUpgradeInit,
  { hasNetwork, releaseHistories }: CheckSummary
): readonly GeneratedTest[] {
  if (path !== undefined) {
    const unit = resolveGeneratedTestId(path)
    if (unit.kind !== 'network' || hasNetwork) return [unit]
    throw new TypeError(`The path ${path} is a history of a network. Add the specification that defines the network.`)
  }
  const histories = budget.histories ?? Math.max(defaultHistoryCount, 2 * releaseHistories)
  const units = (kind: GeneratedTest['kind'], length: number) =>
    Array.from({ length }, (_, number) => ({ kind, number }))
  const rehearsed = Math.min(Math.max(inMemoryTestCount, releaseHistories), 2 * histories) / (hasNetwork ? 4 : 1)
  // Interleave single-node tests and network tests, so that a mistake of either kind shows early.
  const mixed = ({ number }: GeneratedTest): GeneratedTest =>
    number % 4 === 0 ? { kind: 'history', number: number / 4 } : { kind: 'network', number }
  return [
    ...units('rehearsal', rehearsed),
    ...units('history', histories).map(unit => (hasNetwork ? mixed(unit) : unit))
  ]
}

async function createCheckers(
  init: CheckUpgradeInit,
  seed: number,
  folder: string
): Promise<{ examiners: readonly HistoryChecker[] } & CheckSummary> {
  const [first] = init.versions
  if (typeof first === 'string' || first instanceof URL) {
    const modules = toModuleUrls(init.versions as readonly string[], (init.specifications ?? []) as readonly string[])
    const workers = init.path === undefined ? Math.max(init.workers ?? availableParallelism(), 1) : 1
    const started = await Promise.allSettled(
      Array.from({ length: workers }, (_, i) =>
        WorkerHistoryChecker.start({ modules, seed, folder: join(folder, String(i)) })
      )
    )
    const examiners = started.flatMap(each => (each.status === 'fulfilled' ? each.value : []))
    const refused = started.find(each => each.status === 'rejected')
    if (refused === undefined) return { examiners, ...(examiners[0] as WorkerHistoryChecker).summary }
    await Promise.all(examiners.map(each => each.close()))
    throw refused.reason
  }
  const lineage = prepareVersionsUnderTest(
    init.versions as VersionDefinitions,
    (init.specifications ?? []) as readonly Specification[]
  )
  const examiner = new InProcessHistoryChecker({ lineage, arguments: init.arguments ?? {}, seed, folder })
  return { examiners: [examiner], ...(await examiner.summarise()) }
}

interface FailedTest {
  readonly unit: GeneratedTest
  readonly failure: CheckFailure
  readonly at: number
  readonly examiner: HistoryChecker
}

/**
 * Runs the generated tests in several processes. If several tests fail, returns the one with the lowest number, so that the result does not
 * depend on which process is faster. A failure stands even if the code then hangs or crashes in another test.
 */
async function runGeneratedTests(
  init: CheckUpgradeInit,
  units: readonly GeneratedTest[],
  examiners: readonly HistoryChecker[]
) {
  const counts = { histories: 0, calls: 0, events: 0 }
  const { timeMs = Infinity } = init.budget ?? {}
  const plannedHistories = countHistories(units)
  const startMs = performance.now()
  let next = 0
  let coverage = emptyTestCoverage
  let unrepeated: CheckFailure | undefined
  const failures: FailedTest[] = []
  const errors: unknown[] = []
  async function work(examiner: HistoryChecker): Promise<void> {
    for (let at = next++; at < units.length; at = next++) {
      init.signal?.throwIfAborted()
      if (failures.length + errors.length > 0 || performance.now() - startMs >= timeMs) return
      const unit = units[at] as GeneratedTest
      const examined = await examiner.examine(unit)
      const { failure } = examined
      if (failure !== undefined && (await failsAgain(examiner, unit).catch(() => true)))
        failures.push({ unit, at, examiner, failure })
      else unrepeated ??= failure
      coverage = mergeCoverage(coverage, examined.coverage)
      if (unit.kind === 'rehearsal') continue
      counts.histories++
      counts.calls += examined.calls
      counts.events += examined.events
      init.onProgress?.({ ...counts, plannedHistories })
    }
  }
  await Promise.all(examiners.map(examiner => work(examiner).catch((error: unknown) => errors.push(error))))
  const [failed] = failures.sort((a, b) => a.at - b.at)
  if (failed === undefined && errors.length > 0) throw errors[0]
  return { failed, counts, coverage, unrepeated }
}

/**
 * Whether a failed test fails again in one of several reruns. A bug that depends on chance may need several runs to reappear.
 */
async function failsAgain(examiner: HistoryChecker, unit: GeneratedTest): Promise<boolean> {
  for (let run = 0; run < rerunsMax; run++) if ((await examiner.examine(unit)).failure !== undefined) return true
  return false
}

async function explainFailure(failed: FailedTest): Promise<CheckFailure> {
  const shortest = await failed.examiner.explain(failed.unit)
  if (shortest !== undefined && shortest.kind !== 'determinism' && (await failsDeterministically(failed)))
    return shortest
  const failure = shortest ?? failed.failure
  const note = `This history does not have the same outcome in every run, so the failure also depends on something else. ${determinismAdvice}`
  return { ...failure, transcript: `${failure.transcript}\n${note}` }
}

/**
 * Whether each rerun of a failed test gives the same transcript. A different transcript reveals randomness that is not from `ctx.random`.
 * Such randomness can come from any library, and can look like any kind of violation.
 */
async function failsDeterministically({ examiner, unit, failure }: FailedTest): Promise<boolean> {
  for (let run = 0; run < rerunsMax / 2; run++)
    if ((await examiner.examine(unit)).failure?.transcript !== failure.transcript) return false
  return true
}

const scratchFolderPrefix = 'instar-check-'

/**
 * Creates a folder for the states of a check. The caller must remove the folder. Unless TMPDIR is set, the folder is on an in-memory file
 * system, if the machine has one. On a disk, a check would take ten times as long, because LevelDB syncs whenever it opens a database.
 */
export function createScratchFolder(): string {
  const prefersMemory = process.platform === 'linux' && process.env['TMPDIR'] === undefined
  try {
    if (prefersMemory) return createTemporaryFolder(scratchFolderPrefix, '/dev/shm')
  } catch {
    // Fall back to the temp directory, because `/dev/shm` can be missing or read-only in a container.
  }
  return createTemporaryFolder(scratchFolderPrefix)
}
