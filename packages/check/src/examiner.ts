import { join } from 'node:path'
import { invariant } from '@instar/core'
import { seededRandom } from '@instar/simulator-runtime/internal'
import type { ArgumentsByMethod } from './arguments/pools.js'
import { noCoverage } from './coverage/gaps.js'
import { inTimeZone, ordinaryZone } from './history/clock.js'
import { HistorySource } from './history/generate.js'
import { rehearseConverters } from './history/rehearse-converters.js'
import { rehearse, runHistory } from './history/run-history.js'
import { type HistoryResult, transcriptOf } from './history/result.js'
import { shrink } from './history/shrink.js'
import type { History } from './history/steps.js'
import { runNetwork, type NetworkResult } from './network/run-network.js'
import { generateScenario, shrinkScenario, type Scenario } from './network/scenario.js'
import { mix } from './random.js'
import type { EquivalentSource } from './reference/equivalents.js'
import { areEqual } from './plain-values.js'
import type { CheckFailure } from './report.js'
import { withoutSecondMember, type Lineage } from './versions.js'

/**
 * One history (a generated sequence of calls and events) to check. A `rehearsal` checks only the specifications and converters, without
 * running the real upgrade. A `network` has several nodes.
 */
export interface Unit {
  readonly kind: 'rehearsal' | 'history' | 'network'
  readonly number: number
}

export interface Examined extends Pick<HistoryResult, 'calls' | 'events' | 'coverage'> {
  /** The failure, with the whole sequence of calls and events that led to it. */
  readonly failure: CheckFailure | undefined
}

/** Runs generated tests, in this process or in another one. */
export interface Examiner {
  examine(unit: Unit): Promise<Examined>
  /**
   * Reruns a failed test, and returns the shortest sequence of calls and events with the same failure. Returns `undefined` if the rerun
   * passes.
   */
  explain(unit: Unit): Promise<CheckFailure | undefined>
  /**
   * Lists the forbidden actions that the code attempted, such as opening a connection. Always empty for in-process checks, which are not
   * sandboxed.
   */
  attempts(): readonly string[]
  close(): Promise<void>
}

export interface ExaminerInit {
  readonly lineage: Lineage
  /**
   * A second copy of the versions, used to predict the correct responses. If possible, it is loaded separately and shares no variables with
   * the checked code.
   */
  readonly reference?: Lineage
  /** Loads the modules again, as a new process would. Some tests do this at each restart of the object. */
  readonly reload?: () => Promise<Lineage>
  readonly arguments: ArgumentsByMethod
  readonly seed: number
  /** The folder in which each generated test creates its state. The state is deleted after the test. */
  readonly folder: string
}

const shrinkMs = 10_000
const networkShrinkMs = 30_000
/** One in this many generated tests runs twice, to check that both runs give the same responses. */
const twiceEvery = 8
/** One in this many generated tests reloads the modules at each restart. Reloads are rare, because old copies stay in memory. */
const reloadedEvery = 10
/**
 * Histories cycle with this period, and in the second half of each cycle the node is the only member. Only then can the check verify a
 * query that calls all members. The number is prime, so that both halves get all kinds of histories.
 */
const membersPeriod = 13

export function pathOf({ kind, number }: Unit): string {
  return `${{ rehearsal: 's', history: '', network: 'n' }[kind]}${number}`
}

/** Returns the test that a `path` in a report identifies. @throws TypeError if the text is not such a path */
export function unitOf(path: string): Unit {
  const [, kind, digits] = /^([sn]?)(\d+)$/.exec(path) ?? []
  if (digits === undefined) throw new TypeError(`${path} is not a path from a report.`)
  return { kind: kind === 's' ? 'rehearsal' : kind === 'n' ? 'network' : 'history', number: Number(digits) }
}

export class LocalExaminer implements Examiner {
  readonly #init: ExaminerInit
  readonly #source: HistorySource
  readonly #samples: EquivalentSource
  #runs = 0

  /**
   * Creates a checker that runs generated tests in this process.
   * @throws TypeError that names the methods whose arguments the author has to provide
   */
  constructor(init: ExaminerInit) {
    this.#init = init
    const { reference = init.lineage, arguments: given, seed } = init
    this.#source = new HistorySource(reference, given, seed)
    this.#samples = samplesOf(reference, this.#source)
  }

  async examine(unit: Unit): Promise<Examined> {
    if (unit.kind === 'network') {
      const { calls, events, coverage, failure } = await this.#runNetwork(unit)
      return { calls, events, coverage, failure: failure && { ...failure, seed: this.#init.seed, path: pathOf(unit) } }
    }
    const { specifications, derived } = this.#init.lineage
    if (unit.kind === 'rehearsal' && specifications.size + derived.size === 0)
      return { calls: 0, events: 0, coverage: noCoverage, failure: undefined }
    const result = await this.#run(unit, await this.#historyOf(unit))
    const { calls, events, coverage } = result
    return { calls, events, coverage, failure: this.#failureOf(unit, result) }
  }

  async explain(unit: Unit): Promise<CheckFailure | undefined> {
    if (unit.kind === 'network') return this.#explainNetwork(unit)
    const first = await this.#run(unit, await this.#historyOf(unit), true)
    if (first.flaw === undefined) return undefined
    let shortest = first
    const endMs = performance.now() + shrinkMs
    await shrink(first.ran, {
      isOver: () => performance.now() > endMs,
      fails: async smaller => {
        const result = await this.#run(unit, smaller, true)
        if (result.flaw?.kind !== first.flaw?.kind) return undefined
        shortest = result
        return result.ran
      }
    })
    return this.#failureOf(unit, shortest)
  }

  attempts(): readonly string[] {
    return []
  }

  close(): Promise<void> {
    return Promise.resolve()
  }

  async #explainNetwork(unit: Unit): Promise<CheckFailure | undefined> {
    const { failure, ran } = await this.#runNetwork(unit)
    if (failure === undefined) return undefined
    let shortest = failure
    const endMs = performance.now() + networkShrinkMs
    await shrinkScenario(ran, async simpler => {
      const result = performance.now() > endMs ? undefined : await this.#runNetwork(unit, simpler)
      if (result?.failure?.kind !== failure.kind) return undefined
      shortest = result.failure
      return result.ran
    })
    return { ...shortest, seed: this.#init.seed, path: pathOf(unit) }
  }

  #runNetwork(unit: Unit, given?: Scenario): Promise<NetworkResult> {
    const { lineage, seed, folder } = this.#init
    const specification = lineage.network
    invariant(specification !== undefined, 'only a check with a network has histories of a network')
    const scenario =
      given ??
      generateScenario(lineage.versions, specification, seededRandom(mix(Math.imul(seed, 65_537), unit.number)))
    const directory = join(folder, String(++this.#runs))
    return inTimeZone(ordinaryZone, () => runNetwork({ lineage, specification, scenario, directory }))
  }

  async #historyOf({ kind, number }: Unit): Promise<History> {
    return kind === 'rehearsal' ? this.#source.shortHistory(number) : this.#source.history(number)
  }

  #run(unit: Unit, history: History, showsStates = false): Promise<HistoryResult> {
    const { folder } = this.#init
    const isAlone = unit.number % membersPeriod > membersPeriod / 2
    const withMembers = (each: Lineage): Lineage => (isAlone ? withoutSecondMember(each) : each)
    const lineage = withMembers(this.#init.lineage)
    const reference = withMembers(this.#init.reference ?? this.#init.lineage)
    const run = { history, pools: this.#source.pools, samples: this.#samples, showsStates }
    const reload = unit.number % reloadedEvery === reloadedEvery - 1 ? this.#init.reload : undefined
    const once = (): Promise<HistoryResult> =>
      runHistory({ ...run, lineage, reference, reload, directory: join(folder, String(++this.#runs)) })
    return inTimeZone(history.zone, async () => {
      if (unit.kind === 'rehearsal') {
        const converted = await rehearseConverters(reference, history, run.pools)
        const isDone = converted.flaw !== undefined || reference.specifications.size === 0
        return isDone ? converted : rehearse({ ...run, lineage: reference })
      }
      const result = await once()
      if (result.flaw !== undefined || unit.number % twiceEvery !== 0) return result
      return compareRuns(result, await once())
    })
  }

  #failureOf(unit: Unit, result: HistoryResult): CheckFailure | undefined {
    if (result.flaw === undefined) return undefined
    return { ...result.flaw, transcript: transcriptOf(result), seed: this.#init.seed, path: pathOf(unit) }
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
    return { ...second, calls, events, flaw: { ...second.flaw, kind: 'determinism', text } }
  }
  const at = first.lines.findIndex((line, i) => !areEqual(line.what, second.lines[i]?.what))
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

function samplesOf(lineage: Lineage, source: HistorySource): EquivalentSource {
  return ({ object }) => {
    const version = lineage.revisions.findIndex(revision => lineage.classes.get(revision)?.contract === object.contract)
    const calls = source.pools[version]?.commands.flatMap(each => each.calls) ?? []
    return calls.map(({ method, args }) => ({ method, args, result: undefined }))
  }
}
