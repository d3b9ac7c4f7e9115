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
  type GeneratedTest,
  type HistoryChecker
} from './history-checker.js'
import type { NetworkSpecification } from './network-specification.js'
import { determinismAdvice } from './remedies.js'
import type { CheckCounts, CheckFailure, CheckReport } from './report.js'
import type { Specification } from './specification.js'
import { prepareVersionsUnderTest, type VersionDefinitions } from './versions.js'
import { toModuleUrls, WorkerHistoryChecker, type SpecificationSummary } from './workers/worker-history-checker.js'

/** Limits on the work of a check. */
export interface CheckBudget {
  /**
   * The maximum number of histories. If the specifications define a network, three of every four histories run several nodes. Default: 400.
   */
  readonly histories?: number
  /** After this many milliseconds, the check starts no further generated test. Default: 60,000. */
  readonly timeMs?: number
}

const defaultBudget = { histories: 400, timeMs: 60_000 } as const
/**
 * The number of generated tests that check only the specifications and converters, in memory. These tests are fast, and 80 are enough to
 * find most mistakes.
 */
const inMemoryTestCount = 80
/**
 * The largest share of the time budget that goes to checking the specification. The limit leaves a slow machine time to check the real
 * code.
 */
const inMemoryTimeShare = 0.2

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
  readonly onProgress?: (progress: CheckCounts) => void
  readonly signal?: AbortSignal
}

/**
 * Searches for a sequence of calls and events in which an upgrade breaks a rule (R6–R10, R12, R13). It runs the real code, and compares the
 * responses with the specifications. An in-process check temporarily changes the time zone of this process.
 *
 * @throws TypeError if the versions are not consecutive, if the arguments of a method cannot be generated, or if an opening call fails. If
 *   aborted, throws the abort reason.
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
  const { examiners, unspecified, hasNetwork } = await createCheckers(
    init,
    seed,
    planGeneratedTests(init, true).length,
    folder
  )
  const stop = (): void => void Promise.all(examiners.map(each => each.close()))
  init.signal?.addEventListener('abort', stop, { once: true })
  try {
    const planned = planGeneratedTests(init, hasNetwork)
    const plannedHistories = planned.filter(each => each.kind !== 'rehearsal').length
    const { failed, counts, coverage, unrepeated } = await runGeneratedTests(init, planned, examiners)
    const failure = failed === undefined ? undefined : await explainFailure(failed)
    init.signal?.throwIfAborted()
    return {
      passed: failure === undefined && (counts.histories > 0 || init.path !== undefined),
      ...omitUndefined({ failure, unrepeated: failure === undefined ? unrepeated : undefined }),
      seed,
      ...counts,
      plannedHistories,
      isOutOfTime: failure === undefined && counts.histories < plannedHistories,
      unspecified,
      gaps: failure === undefined && init.path === undefined ? coverage.open : [],
      attempts: [...new Set(examiners.flatMap(each => each.attempts()))]
    }
  } finally {
    init.signal?.removeEventListener('abort', stop)
    await Promise.all(examiners.map(each => each.close()))
  }
}

function planGeneratedTests({ budget = {}, path }: CheckUpgradeInit, hasNetwork: boolean): readonly GeneratedTest[] {
  if (path !== undefined) {
    const unit = resolveGeneratedTestId(path)
    if (unit.kind !== 'network' || hasNetwork) return [unit]
    throw new TypeError(`The path ${path} is a history of a network. Add the specification that defines the network.`)
  }
  const histories = budget.histories ?? defaultBudget.histories
  const units = (kind: GeneratedTest['kind'], length: number) =>
    Array.from({ length }, (_, number) => ({ kind, number }))
  const rehearsed = Math.min(inMemoryTestCount, 2 * histories) / (hasNetwork ? 4 : 1)
  // Interleave single-node tests and network tests, so that some of each kind have run if the time runs out.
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
  units: number,
  folder: string
): Promise<{ examiners: readonly HistoryChecker[] } & SpecificationSummary> {
  const [first] = init.versions
  if (typeof first === 'string' || first instanceof URL) {
    const modules = toModuleUrls(init.versions as readonly string[], (init.specifications ?? []) as readonly string[])
    const workers = Math.min(init.workers ?? availableParallelism(), units)
    const created = []
    for (let i = 0; i < workers; i++)
      created.push(WorkerHistoryChecker.start({ modules, seed, folder: join(folder, String(i)) }))
    const examiners = await Promise.all(created)
    return { examiners, unspecified: [], hasNetwork: false, ...examiners[0]?.specified }
  }
  const lineage = prepareVersionsUnderTest(
    init.versions as VersionDefinitions,
    (init.specifications ?? []) as readonly Specification[]
  )
  const examiner = new InProcessHistoryChecker({ lineage, arguments: init.arguments ?? {}, seed, folder })
  return { examiners: [examiner], unspecified: lineage.unspecified, hasNetwork: lineage.network !== undefined }
}

interface FailedTest {
  readonly unit: GeneratedTest
  readonly failure: CheckFailure
  readonly at: number
  readonly examiner: HistoryChecker
}

/**
 * Runs the generated tests in several processes. If several tests fail, returns the one with the lowest number, so that the result does not
 * depend on which process is faster.
 */
async function runGeneratedTests(
  init: CheckUpgradeInit,
  units: readonly GeneratedTest[],
  examiners: readonly HistoryChecker[]
) {
  const counts = { histories: 0, calls: 0, events: 0 }
  const timeMs = init.budget?.timeMs ?? defaultBudget.timeMs
  const startMs = performance.now()
  let next = 0
  let coverage = emptyTestCoverage
  let unrepeated: CheckFailure | undefined
  const failures: FailedTest[] = []
  await Promise.all(
    examiners.map(async examiner => {
      for (let at = next++; at < units.length; at = next++) {
        init.signal?.throwIfAborted()
        const usedMs = performance.now() - startMs
        if (failures.length > 0 || usedMs >= timeMs) return
        const unit = units[at] as GeneratedTest
        if (unit.kind === 'rehearsal' && usedMs > inMemoryTimeShare * timeMs) continue
        const examined = await examiner.examine(unit)
        const { failure } = examined
        if (failure !== undefined && (await failsAgain(examiner, unit))) failures.push({ unit, at, examiner, failure })
        else unrepeated ??= failure
        coverage = mergeCoverage(coverage, examined.coverage)
        if (unit.kind === 'rehearsal') continue
        counts.histories++
        counts.calls += examined.calls
        counts.events += examined.events
        init.onProgress?.({ ...counts })
      }
    })
  )
  return { failed: failures.sort((a, b) => a.at - b.at)[0], counts, coverage, unrepeated }
}

/**
 * Whether a failed test fails again in one of several reruns. A busy machine can cause a single spurious failure, and a bug that depends on
 * chance may need several runs to reappear.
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
