import { join } from 'node:path'
import { invariant } from '@instar/formats'
import { createSeededRandom } from '@instar/simulator-runtime/internal'
import type { ArgumentsByMethod } from './arguments/call-pools.js'
import { emptyTestCoverage } from './coverage/gaps.js'
import { defaultTimeZone, runInTimeZone } from './history/clock.js'
import { HistoryGenerator } from './history/generate.js'
import { checkConvertersInMemory } from './history/check-converters.js'
import { checkSpecificationInMemory, runHistory } from './history/run-history.js'
import { formatHistoryTranscript, type HistoryResult } from './history/result.js'
import { shrinkHistory } from './history/shrink.js'
import type { TestHistory } from './history/steps.js'
import { runNetworkHistory, type NetworkHistoryResult } from './network/run-network.js'
import { generateNetworkScenario, shrinkNetworkScenario, type NetworkScenario } from './network/scenario.js'
import { deriveHistorySeed } from './random.js'
import type { SampleCallSource } from './reference/equivalent-calls.js'
import { areEqualValues } from './plain-values.js'
import { determinismAdvice, withRemedy } from './remedies.js'
import type { CheckFailure } from './report.js'
import { withoutSecondMember, type VersionsUnderTest } from './versions.js'

/**
 * Identifies one generated test, which is a random sequence of calls and events.
 *
 * - `rehearsal`: checks only the specifications and converters, without running the real upgrade
 * - `history`: runs the real code on a single node
 * - `network`: runs the real code on several nodes
 */
export interface GeneratedTest {
  readonly kind: 'rehearsal' | 'history' | 'network'
  readonly number: number
}

export interface GeneratedTestResult extends Pick<HistoryResult, 'calls' | 'events' | 'coverage'> {
  /** The failure, with the whole sequence of calls and events that led to it. */
  readonly failure: CheckFailure | undefined
}

/** What a checker knows about the versions before it runs a test. */
export interface CheckSummary {
  /** The versions that need a specification and have none. */
  readonly unspecified: readonly number[]
  /** Whether the specifications define a network. */
  readonly hasNetwork: boolean
  /** The number of histories that the check of a release runs at most. They try each part of the contract. */
  readonly releaseHistories: number
}

/** Runs generated tests, in this process or in another one. */
export interface HistoryChecker {
  examine(unit: GeneratedTest): Promise<GeneratedTestResult>
  /**
   * Reruns a failed test, and returns the shortest sequence of calls and events with the same failure. Returns `undefined` if the rerun
   * passes.
   */
  explain(unit: GeneratedTest): Promise<CheckFailure | undefined>
  /**
   * Lists the forbidden actions that the code attempted, such as opening a connection. Always empty for in-process checks, which are not
   * sandboxed.
   */
  attempts(): readonly string[]
  close(): Promise<void>
}

export interface HistoryCheckerInit {
  readonly lineage: VersionsUnderTest
  /**
   * A second copy of the versions, used to predict the correct responses. If possible, it is loaded separately and shares no variables with
   * the checked code.
   */
  readonly reference?: VersionsUnderTest
  /** Loads the modules again, as a new process would. Some tests do this at each restart of the object. */
  readonly reload?: () => Promise<VersionsUnderTest>
  readonly arguments: ArgumentsByMethod
  readonly seed: number
  /** The folder in which each generated test creates its state. The state is deleted after the test. */
  readonly folder: string
}

/** The shrinking of a failure may run this many steps. */
const shrinkStepsMax = 5000
/** One in this many generated tests runs twice, to check that both runs give the same responses. */
const runTwicePeriod = 8
/** One in this many generated tests reloads the modules at each restart. Reloads are rare, because old copies stay in memory. */
const reloadPeriod = 10
/**
 * The tests alternate between networks with several members and with one member, in cycles of this many tests. A query that calls all
 * members can be verified only if the tested node is the sole member. The cycle length is prime, so that every kind of test runs in both
 * settings.
 */
const singleMemberPeriod = 13

export function formatGeneratedTestId({ kind, number }: GeneratedTest): string {
  return `${{ rehearsal: 's', history: '', network: 'n' }[kind]}${number}`
}

/** Returns the generated test that an id identifies. A report gives this id in its `path` field. @throws TypeError if the text is not such an id */
export function resolveGeneratedTestId(path: string): GeneratedTest {
  const [, kind, digits] = /^([sn]?)(\d+)$/.exec(path) ?? []
  if (digits === undefined) throw new TypeError(`${path} is not a path from a report.`)
  return { kind: kind === 's' ? 'rehearsal' : kind === 'n' ? 'network' : 'history', number: Number(digits) }
}

export class InProcessHistoryChecker implements HistoryChecker {
  readonly #init: HistoryCheckerInit
  readonly #source: HistoryGenerator
  readonly #samples: SampleCallSource
  #runs = 0

  /**
   * Creates a checker that runs generated tests in this process.
   * @throws TypeError that names the methods whose arguments the author has to provide
   */
  constructor(init: HistoryCheckerInit) {
    this.#init = init
    const { reference = init.lineage, arguments: given, seed } = init
    this.#source = new HistoryGenerator(reference, given, seed)
    this.#samples = createSampleCallSource(reference, this.#source)
  }

  async summarise(): Promise<CheckSummary> {
    const { unspecified, network } = this.#init.lineage
    const releaseHistories = await this.#source.countHistoriesPerRound()
    return { unspecified, hasNetwork: network !== undefined, releaseHistories }
  }

  async examine(unit: GeneratedTest): Promise<GeneratedTestResult> {
    if (unit.kind === 'network') {
      const { calls, events, coverage, failure } = await this.#runNetwork(unit)
      return {
        calls,
        events,
        coverage,
        failure: failure && { ...withRemedy(failure), seed: this.#init.seed, path: formatGeneratedTestId(unit) }
      }
    }
    const { specifications, derived } = this.#init.lineage
    if (unit.kind === 'rehearsal' && specifications.size + derived.size === 0)
      return { calls: 0, events: 0, coverage: emptyTestCoverage, failure: undefined }
    const result = await this.#run(unit, await this.#generateHistory(unit))
    const { calls, events, coverage } = result
    return { calls, events, coverage, failure: this.#toCheckFailure(unit, result) }
  }

  async explain(unit: GeneratedTest): Promise<CheckFailure | undefined> {
    if (unit.kind === 'network') return this.#explainNetwork(unit)
    const first = await this.#run(unit, await this.#generateHistory(unit), true)
    if (first.flaw === undefined) return undefined
    let shortest = first
    await shrinkHistory(first.ran, {
      stepsMax: shrinkStepsMax,
      fails: async smaller => {
        const result = await this.#run(unit, smaller, true)
        if (result.flaw?.kind !== first.flaw?.kind) return undefined
        shortest = result
        return result.ran
      }
    })
    return this.#toCheckFailure(unit, shortest)
  }

  attempts(): readonly string[] {
    return []
  }

  close(): Promise<void> {
    return Promise.resolve()
  }

  async #explainNetwork(unit: GeneratedTest): Promise<CheckFailure | undefined> {
    const { failure, ran } = await this.#runNetwork(unit)
    if (failure === undefined) return undefined
    let shortest = failure
    let stepCount = 0
    await shrinkNetworkScenario(ran, async simpler => {
      stepCount += 1 + simpler.steps.length
      const result = stepCount > shrinkStepsMax ? undefined : await this.#runNetwork(unit, simpler)
      if (result?.failure?.kind !== failure.kind) return undefined
      shortest = result.failure
      return result.ran
    })
    return { ...withRemedy(shortest), seed: this.#init.seed, path: formatGeneratedTestId(unit) }
  }

  #runNetwork(unit: GeneratedTest, given?: NetworkScenario): Promise<NetworkHistoryResult> {
    const { lineage, seed, folder } = this.#init
    const specification = lineage.network
    invariant(specification !== undefined, 'only a check with a network has histories of a network')
    const scenario =
      given ??
      generateNetworkScenario(
        lineage.versions,
        specification,
        createSeededRandom(deriveHistorySeed(Math.imul(seed, 65_537), unit.number))
      )
    const directory = join(folder, String(++this.#runs))
    return runInTimeZone(defaultTimeZone, () => runNetworkHistory({ lineage, specification, scenario, directory }))
  }

  async #generateHistory({ kind, number }: GeneratedTest): Promise<TestHistory> {
    return kind === 'rehearsal' ? this.#source.generateShortHistory(number) : this.#source.generateHistory(number)
  }

  #run(unit: GeneratedTest, history: TestHistory, showsStates = false): Promise<HistoryResult> {
    const { folder } = this.#init
    const isAlone = unit.number % singleMemberPeriod > singleMemberPeriod / 2
    const withMembers = (each: VersionsUnderTest): VersionsUnderTest => (isAlone ? withoutSecondMember(each) : each)
    const lineage = withMembers(this.#init.lineage)
    const reference = withMembers(this.#init.reference ?? this.#init.lineage)
    const run = { history, pools: this.#source.pools, samples: this.#samples, showsStates }
    const reload = unit.number % reloadPeriod === reloadPeriod - 1 ? this.#init.reload : undefined
    const once = (): Promise<HistoryResult> =>
      runHistory({ ...run, lineage, reference, reload, directory: join(folder, String(++this.#runs)) })
    return runInTimeZone(history.zone, async () => {
      if (unit.kind === 'rehearsal') {
        const converted = await checkConvertersInMemory(reference, history, run.pools)
        const isDone = converted.flaw !== undefined || reference.specifications.size === 0
        if (isDone) return converted
        return { ...(await checkSpecificationInMemory({ ...run, lineage: reference })), coverage: converted.coverage }
      }
      const result = await once()
      if (result.flaw !== undefined || unit.number % runTwicePeriod !== 0) return result
      return compareRuns(result, await once())
    })
  }

  #toCheckFailure(unit: GeneratedTest, result: HistoryResult): CheckFailure | undefined {
    if (result.flaw === undefined) return undefined
    return {
      ...withRemedy(result.flaw),
      transcript: formatHistoryTranscript(result),
      seed: this.#init.seed,
      path: formatGeneratedTestId(unit)
    }
  }
}

/**
 * Compares two runs of the same generated test. A difference means that the code keeps data outside its state, or uses random numbers that
 * are not from `ctx.random`.
 */
function compareRuns(first: HistoryResult, second: HistoryResult): HistoryResult {
  const [calls, events] = [first.calls + second.calls, first.events + second.events]
  if (second.flaw !== undefined && second.flaw.kind !== 'interleaving') {
    const text = `the same history fails when it runs again in the same process: ${second.flaw.text}. The code keeps something outside of its state`
    return { ...second, calls, events, flaw: { ...second.flaw, kind: 'determinism', text, remedy: determinismAdvice } }
  }
  const at = first.lines.findIndex((line, i) => !areEqualValues(line.what, second.lines[i]?.what))
  if (at === -1) return { ...first, calls, events }
  const [expected, actual] = [first.lines[at]?.what ?? 'nothing', second.lines[at]?.what ?? 'nothing']
  const text = 'the same history returns other results when it runs again in the same process'
  return {
    ...second,
    lines: second.lines.slice(0, at + 1),
    calls,
    events,
    flaw: { kind: 'determinism', text, expected, actual }
  }
}

/** Returns the source of the calls among which the reference model searches for an equivalent of a command. */
export function createSampleCallSource(lineage: VersionsUnderTest, source: HistoryGenerator): SampleCallSource {
  return ({ object }) => {
    const version = lineage.revisions.findIndex(revision => lineage.classes.get(revision)?.contract === object.contract)
    const calls = source.pools[version]?.commands.flatMap(each => each.calls) ?? []
    return calls.map(({ method, args }) => ({ method, args, result: undefined }))
  }
}
