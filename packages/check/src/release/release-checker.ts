// The short check of a release. It runs the histories of the full check, but judges them differently, because a release may change results
// on purpose, and may inherit faults:
//
// - Lost data stops the release. So does a crash or a broken contract, unless the running version has it too.
// - A changed result is only reported, and the history continues. So is a rounding error in the last bits of a number.
// - Any other violation is a harm, which the author can accept by name. The next history begins, so that the verdict lists all harms.

import { join } from 'node:path'
import { InapplicableCheckError } from '@instar/sandbox/confinement'
import type { ClassDefinition, UpgradeDefinition } from '@instar/simulator-runtime'
import { emptyTestCoverage, mergeCoverage, type CheckGap } from '../coverage/gaps.js'
import { createSampleCallSource } from '../history-checker.js'
import { checkConvertersInMemory } from '../history/check-converters.js'
import { runInTimeZone } from '../history/clock.js'
import { HistoryGenerator } from '../history/generate.js'
import type { HistoryResult, ObservedResponse } from '../history/result.js'
import { runHistory } from '../history/run-history.js'
import { shrinkHistory } from '../history/shrink.js'
import { isLifecycleEvent, type HistoryStep, type TestHistory } from '../history/steps.js'
import { formatCallAndResponse, formatCheckedCall, toCheckedCallKey } from '../reference/calls.js'
import { abbreviateDifference, differOnlyByRounding } from '../plain-values.js'
import { adviseOnStaleData, adviseToDeclareLoss, roundingAdvice, withRemedy } from '../remedies.js'
import {
  contractOfVersion,
  prepareVersionsUnderTest,
  revisionOfVersion,
  validateContractSequence,
  withoutSecondMember,
  type VersionsUnderTest
} from '../versions.js'
import { isWrongResult, type CheckViolation, type FlawKind } from '../violation.js'
import { countKeyDerivations } from '../workers/key-derivations.js'
import type { CheckedHarm } from './checked-harm.js'
import { compareInitialStates } from './initial-state.js'
import {
  hasUpgraded,
  listLostData,
  respondsAlike,
  toControlHistory,
  toUnswitchedHistory,
  type LostData,
  type ObservedRun
} from './lost-data.js'
import { judgeMissedData } from './missed-indexes.js'
import { RunningVersion } from './running-version.js'

/** What the descriptor says about the upgrade of a class. Peers follow it, whatever else the module contains. */
export interface ReleaseTerms {
  /** Whether peers run only the new class on the old state, as in a patch or an extension. */
  readonly sharesState: boolean
  /** Whether the contract stays the same. */
  readonly compatible: boolean
  /** Whether a rollback gives the old class the data of the trial. */
  readonly rollsBackData: boolean
  /** The names of the data that the upgrade deletes on purpose. */
  readonly drops: readonly string[]
  /** Whether the author has declared that the reverse transform loses data. */
  readonly losesInRollback: boolean
}

/** A fault that stops a release. */
export interface ReleaseFault extends CheckViolation {
  readonly remedy: string
  /** The calls and events that lead to the fault. */
  readonly steps: readonly string[]
}

/** What the check of a release has found so far. */
export interface ReleaseVerdict {
  /** The number of finished histories. */
  readonly histories: number
  /** The largest number of histories that a pass may need. It depends on the size of the contract. */
  readonly planned: number
  readonly fault?: ReleaseFault
  /** The shortest example of a changed result. */
  readonly change?: string
  /** The first rounding error, with its remedy. */
  readonly remark?: string
  /** One violation of each kind that is neither lost data, a crash nor a changed result. Each is a harm. Absent if there are none. */
  readonly violations?: readonly ReleaseFault[]
  /** The harms of the initial data and of hand-made indexes. Absent if there are none. */
  readonly harms?: readonly CheckedHarm[] | undefined
  /** The names of the initial data that upgraded peers lack, and whose absence the class handles. Absent if there are none. */
  readonly handled?: readonly string[] | undefined
  /** The methods of the new contract whose calls have all failed, for example because they need a login. Absent if there are none. */
  readonly unreached?: readonly string[] | undefined
  /** The names of the data that new queries read, and that only begins with the upgrade. Absent if there are none. */
  readonly logs?: readonly string[] | undefined
  /** The method that the check has left out, because the running release hangs or ends its process there. */
  readonly brokenMethod?: string | undefined
  /** The forbidden actions that the code has attempted. Each item completes the sentence "it tried to …". */
  readonly attempts?: readonly string[]
}

type Definition = ClassDefinition | UpgradeDefinition
type Specifications = Parameters<typeof prepareVersionsUnderTest>[1]

/**
 * Returns the versions that peers run, given the default exports of the running and the released bundle.
 *
 * @throws InapplicableCheckError if the running release is a program, or TypeError if a specification fits neither version
 */
export function prepareRelease(
  [running, released]: readonly [Definition, Definition],
  specifications: Specifications,
  { sharesState, compatible }: ReleaseTerms
): VersionsUnderTest {
  const classOf = (definition: Definition) => (definition.instar === 'class' ? definition : definition.to)
  if (classOf(running).program !== undefined) throw new InapplicableCheckError('the old version is a program')
  if (sharesState || released.instar === 'class') {
    const calls = specifications.filter(each => each?.instar === 'calls')
    return prepareVersionsUnderTest([classOf(running), classOf(released)], calls, true)
  }
  // A derived upgrade that keeps its contract has simulation objects, but peers do not load them.
  const { future: _future, past: _past, ...migration } = released
  const upgrade = compatible ? { ...migration, from: released.to.contract } : released
  return prepareVersionsUnderTest([classOf(running), upgrade], specifications)
}

interface ReleaseCheckerInit {
  /** Loads new copies of the versions, which share no variables with earlier copies. */
  readonly load: () => Promise<VersionsUnderTest>
  readonly terms: ReleaseTerms
  readonly seed: number
  /** The exact number of histories. Default: one round of the generator, within {@link callsMax}. */
  readonly histories?: number | undefined
  /** Set if a longer check has passed. The histories then run only in memory, for the harms that the longer check does not refuse. */
  readonly skipsDatabase?: boolean | undefined
  /** A method that no history may call. */
  readonly brokenMethod?: string | undefined
  /** The folder in which each history creates its state. */
  readonly folder: string
  /** Receives the verdict after each history, and whenever a shorter history shows the fault. */
  readonly onVerdict: (verdict: ReleaseVerdict) => void
}

/** The number of histories that test only the converters of a derived upgrade, in memory, before each history on a real database. */
const inMemoryHistoriesPerHistory = 2
/** After this many calls of the real code, only the required histories still run. That keeps a release quick on any class. */
const callsMax = 8000
/** A password hash takes about as long as this many calls. */
const callsPerKeyDerivation = 200
/** The shrinking of a fault may run this many steps. */
const shrinkStepsMax = 1000
/** A violation gets fewer steps, because the check continues after it. */
const violationShrinkStepsMax = 300
/** A fault must recur this often, because chance in the author's code can cause a single failure. */
const confirmationCount = 2

const startAdvice = 'If the class needs configuration, give it an `exampleConfig`.'
const crashKinds: readonly FlawKind[] = ['type', 'simulation']
/** Only `readEntry` ends a history with the kind `identity` here, because a wrong result does not end it. */
const stoppingKinds: readonly FlawKind[] = [...crashKinds, 'erasure', 'converter', 'transform', 'identity']

/** A fault, with the history that ends at it. */
interface FoundFault {
  readonly fault: ReleaseFault
  readonly history: TestHistory
  readonly lost?: LostData
}

type JudgedRun = HistoryResult & ObservedRun

/** Checks a release in this process. @throws InapplicableCheckError, or TypeError if the new version cannot be checked */
export async function runReleaseCheck(init: ReleaseCheckerInit): Promise<ReleaseVerdict> {
  return new ReleaseChecker(init, await init.load(), await init.load()).run()
}

function toFault(violation: CheckViolation, lines: HistoryResult['lines']): ReleaseFault {
  return { ...withRemedy(violation), steps: lines.map(each => each.what) }
}

class ReleaseChecker {
  readonly #init: ReleaseCheckerInit
  readonly #lineage: VersionsUnderTest
  readonly #reference: VersionsUnderTest
  readonly #source: HistoryGenerator
  readonly #running: RunningVersion
  readonly #missed: CheckGap[] = []
  #verdict: ReleaseVerdict = { histories: 0, planned: 0 }
  #coverage = emptyTestCoverage
  #runs = 0
  #calls = 0

  constructor(init: ReleaseCheckerInit, lineage: VersionsUnderTest, reference: VersionsUnderTest) {
    this.#init = init
    // Without a second member, a query that asks all members can be verified too.
    this.#lineage = withoutSecondMember(lineage)
    this.#reference = withoutSecondMember(reference)
    this.#source = new HistoryGenerator(reference, {}, init.seed, { isLenient: true, without: init.brokenMethod })
    this.#running = new RunningVersion(this.#reference, this.#source)
  }

  async run(): Promise<ReleaseVerdict> {
    this.#assertApplicable()
    const { histories: planned = await this.#source.countHistoriesPerRound(), brokenMethod } = this.#init
    this.#update({ planned, brokenMethod })
    const inMemoryCount = this.#reference.derived.size === 0 ? 0 : inMemoryHistoriesPerHistory
    for (let number = 0; number < planned; number++) {
      const calls = this.#calls + callsPerKeyDerivation * countKeyDerivations()
      if (this.#init.histories === undefined && calls >= callsMax && !(await this.#source.isRequired(number))) {
        this.#update({ planned: this.#verdict.planned - 1 })
        continue
      }
      for (let i = 0; i < inMemoryCount; i++) {
        const history = await this.#source.generateShortHistory(number * inMemoryCount + i)
        if (await this.#reportFault(history, each => this.#judgeConverters(each))) return this.#verdict
      }
      if (this.#init.skipsDatabase === true) continue
      const history = this.#withSwitches(await this.#source.generateTourOrShortHistory(number))
      if (await this.#reportFault(history, each => this.#judge(each))) return this.#verdict
      this.#update({ histories: this.#verdict.histories + 1, unreached: this.#listUnreachedMethods() })
    }
    await this.#reportHarms()
    return this.#verdict
  }

  async #reportHarms(): Promise<void> {
    const { load, terms, folder } = this.#init
    const [lineage, source, directory] = [this.#lineage, this.#source, join(folder, 'initial')]
    const initial = await compareInitialStates({ lineage, load, source, drops: terms.drops, directory })
    const missed = judgeMissedData(this.#missed)
    const ifAny = <T>(list: readonly T[]) => (list.length === 0 ? undefined : list)
    this.#update({
      harms: ifAny([...initial.harms, ...missed.harms]),
      handled: ifAny(initial.handled),
      logs: ifAny(missed.logs)
    })
  }

  #assertApplicable(): void {
    // With `--from`, the author can declare that peers run another contract than the published one.
    if (validateContractSequence(this.#lineage) !== undefined)
      throw new InapplicableCheckError('the upgrade starts from another contract than the old version has')
    for (const [i, { commands, queries }] of this.#source.pools.entries()) {
      if (commands.length + queries.length > 0) continue
      const hasOnlyFlows = Object.values(contractOfVersion(this.#lineage, i + 1).methods).every(
        each => each.kind === 'flow'
      )
      if (i === 0 || hasOnlyFlows)
        throw new InapplicableCheckError(
          `the ${i === 0 ? 'old' : 'new'} version has no command or query that the check can call`
        )
      throw new TypeError(
        'No generated arguments fit a method of the new version. Provide them with `arguments` in defineCalls.'
      )
    }
  }

  #listUnreachedMethods(): string[] | undefined {
    const prefix = `v${revisionOfVersion(this.#lineage, 2)}.`
    const gaps = this.#coverage.open.filter(each => each.kind === 'neverSucceeded' && each.subject.startsWith(prefix))
    const methods = gaps.map(each => each.subject.slice(prefix.length)).filter(each => each !== this.#init.brokenMethod)
    return methods.length === 0 ? undefined : methods
  }

  #update(change: Partial<ReleaseVerdict>): void {
    this.#verdict = { ...this.#verdict, ...change }
    this.#init.onVerdict(this.#verdict)
  }

  /** Makes each history end with an upgrade and a rollback, and removes the steps that cannot show a fault of the release. */
  #withSwitches(history: TestHistory): TestHistory {
    const all: HistoryStep[] = [...history.steps, { event: 'upgrade', by: 1 }, { event: 'rollBack' }]
    const skipped = ['restart', ...(this.#init.terms.rollsBackData ? [] : ['rollBack'])]
    const steps = all.flatMap((step): HistoryStep | [] => {
      if (isLifecycleEvent(step)) return skipped.includes(step.event) ? [] : step
      const { beside: _beside, ...call } = step
      return call
    })
    // A peer that has run the old version keeps that version's initial state, so the history begins there.
    return { ...history, start: 1, steps: history.start === 1 ? steps : [{ event: 'upgrade', by: 1 }, ...steps] }
  }

  /** Runs a history, and returns whether it stops the release. Reports such a fault at once, because the code can hang during the shrinking. */
  async #reportFault(
    history: TestHistory,
    judge: (each: TestHistory) => Promise<FoundFault | undefined>
  ): Promise<boolean> {
    const first = await judge(history)
    if (first === undefined) return false
    // A changed stored form often breaks both directions. The upgrade matters more, and has another remedy.
    const calls = first.history.steps.filter(step => !isLifecycleEvent(step))
    const upgraded: TestHistory = { ...first.history, steps: [...calls, { event: 'upgrade', by: 1 }] }
    const found = (first.lost?.at === 'rollBack' ? await judge(upgraded) : undefined) ?? first
    const { fault, lost } = found
    for (let i = 0; i < confirmationCount; i++)
      if ((await judge(found.history))?.fault.kind !== fault.kind) return false
    if (lost && (await this.#running.losesAtRestart(found.history, lost.observed.call, await this.#init.load())))
      return false
    this.#update({ fault })
    await shrinkHistory(found.history, {
      stepsMax: shrinkStepsMax,
      fails: async smaller => {
        const again = await judge(smaller)
        if (again?.fault.kind !== fault.kind || again.lost?.at !== lost?.at) return undefined
        this.#update({ fault: again.fault })
        return again.history
      }
    })
    return true
  }

  async #judgeConverters(history: TestHistory): Promise<FoundFault | undefined> {
    const { flaw, lines, ran, coverage } = await runInTimeZone(history.zone, () =>
      checkConvertersInMemory(this.#reference, history, this.#source.pools)
    )
    this.#coverage = mergeCoverage(this.#coverage, coverage)
    this.#missed.push(...coverage.open.filter(each => each.kind === 'missesOldData'))
    return flaw && !this.#isRoundingError(flaw) ? { fault: toFault(flaw, lines), history: ran } : undefined
  }

  async #judge(history: TestHistory): Promise<FoundFault | undefined> {
    const run = await this.#run(history)
    const { flaw, lines, responses } = run
    if (flaw?.kind === 'load') throw new TypeError(`${flaw.text} ${startAdvice}`)
    const wrong = responses.filter(each => isWrongResult(each.violation))
    const probes = [
      ...run.ran.probes,
      ...responses.flatMap(each => (each.violation && this.#isQuery(each) ? each.call : []))
    ]
    const ran = { ...run.ran, probes: [...new Map(probes.map(each => [toCheckedCallKey(each), each])).values()] }
    if (flaw !== undefined && (await this.#isNewViolation(flaw, run))) {
      if (stoppingKinds.includes(flaw.kind)) return { fault: toFault(flaw, lines), history: ran }
      await this.#reportViolation(flaw.kind, ran)
    }
    if (wrong.length === 0) return undefined
    // The first run has changed its probes from step to step, so it cannot be compared with the control run.
    const found = await this.#findLostData(history.isFixed ? run : await this.#run(ran))
    if (found !== undefined) return found
    await this.#noteChange(wrong, run.steps, ran)
    // After calls of the new contract, the old class cannot predict what a rollback must keep. So try the old calls alone too.
    const steps = ran.steps.filter(step => this.#isPredicted(step))
    return steps.length < ran.steps.length ? this.#judge({ ...ran, steps }) : undefined
  }

  /** Confirms and shrinks a violation that ends a history, unless the verdict has one of that kind. */
  async #reportViolation(kind: FlawKind, history: TestHistory): Promise<void> {
    const { violations: others = [] } = this.#verdict
    if (others.some(each => each.kind === kind)) return
    let shortest: ReleaseFault | undefined
    const fails = async (each: TestHistory): Promise<TestHistory | undefined> => {
      const run = await this.#run(each)
      if (run.flaw?.kind !== kind || !(await this.#isNewViolation(run.flaw, run))) return undefined
      shortest = toFault(run.flaw, run.lines)
      return run.ran
    }
    for (let i = 0; i < confirmationCount; i++) if ((await fails(history)) === undefined) return
    await shrinkHistory(history, { stepsMax: violationShrinkStepsMax, fails })
    this.#update({ violations: [...others, shortest as ReleaseFault] })
  }

  async #isNewViolation(violation: CheckViolation, run: JudgedRun): Promise<boolean> {
    return !this.#isRoundingError(violation) && !(await this.#isInherited(violation, run))
  }

  /** Whether a violation is only a rounding error, which it then reports. Most conversions of a unit have such errors, and lose no data. */
  #isRoundingError(violation: CheckViolation): boolean {
    if (!differOnlyByRounding(violation)) return false
    const { expected, actual } = violation
    this.#update({ remark: this.#verdict.remark ?? `${expected} becomes ${actual}. ${roundingAdvice}` })
    return true
  }

  /** Whether the running version has this fault too. */
  async #isInherited({ kind, text }: CheckViolation, { ran, responses }: JudgedRun): Promise<boolean> {
    if (kind === 'identity') return this.#running.refusesOwnEntry(ran)
    const last = responses.at(-1)
    if (last?.violation?.kind !== kind) return false
    if (kind === 'disallow') return this.#running.disallowsToo(ran, last.call)
    if (!crashKinds.includes(kind)) return false
    const hasDiverged = responses.some(each => isWrongResult(each.violation))
    return this.#running.crashesToo(ran, last.call, text, hasDiverged)
  }

  #isPredicted(step: HistoryStep): boolean {
    return isLifecycleEvent(step) || revisionOfVersion(this.#lineage, step.call.version) === 1
  }

  async #findLostData(run: JudgedRun): Promise<FoundFault | undefined> {
    const { drops, losesInRollback, compatible, sharesState } = this.#init.terms
    const isPredicted = run.steps.every(step => this.#isPredicted(step))
    const control = await this.#run(toControlHistory(run.ran))
    // Both runs must have the same calls. But a call may need the network only in the new class, and so fail only in the control run.
    const shared = run.steps.filter(step => isLifecycleEvent(step) || !control.refusedCalls?.includes(step.call))
    if (shared.length < run.steps.length) return this.#findLostData(await this.#run({ ...run.ran, steps: shared }))
    // The oracle knows what the rollback of a derived upgrade loses. A handwritten reverse transform declares that only in words.
    const derived = this.#lineage.derived.get(2)
    const isHandwritten = derived === undefined || derived.derivation.hasOwnTransform === true
    let unswitched: ObservedRun | undefined
    for (const lost of listLostData(run, control, { isPredicted, mayChangeValues: compatible && !sharesState })) {
      if (lost.at === 'rollBack' && losesInRollback && isHandwritten) return undefined
      const { call, response, stepCount, lineCount, violation } = lost.observed
      // After a rollback, the old class serves the new contract. If it would respond the same without any upgrade, it has lost nothing.
      if (lost.at === 'rollBack' && revisionOfVersion(this.#lineage, call.version) === 2) {
        unswitched ??= await this.#run(toUnswitchedHistory(run.ran))
        if (respondsAlike(run, lost.observed, unswitched)) continue
      }
      const history = { ...run.ran, steps: run.steps.slice(0, stepCount) }
      if (drops.length > 0 && (await this.#running.dependsOnDroppedData(history, call, drops))) continue
      const steps = [...run.lines.slice(0, lineCount).map(each => each.what), formatCallAndResponse(call, response)]
      const description = this.#describeLoss(lost, run.staleData ?? [])
      return { fault: { ...(violation as CheckViolation), ...description, kind: 'sequence', steps }, history, lost }
    }
    return undefined
  }

  #describeLoss({ at, observed }: LostData, stale: readonly string[]): Pick<ReleaseFault, 'text' | 'remedy'> {
    const { sharesState } = this.#init.terms
    if (at === 'upgrade')
      return {
        text: 'after the upgrade, data that the old code has stored is lost or reads wrong',
        remedy: sharesState
          ? 'Read the old form of the data too, or convert it with instar upgrade draft. Declare an intended loss with --drops.'
          : `Convert that data in the upgrade. \`stored\` converts no keys, so declare a collection if they change. ${adviseToDeclareLoss(observed.call.method)}`
      }
    return {
      text: 'after a rollback, data that the new code has stored is lost or reads wrong',
      remedy:
        stale.length > 0
          ? adviseOnStaleData(stale)
          : sharesState
            ? 'Write only what the old code can read, or release with --back copy.'
            : 'Convert that data for the old version, or release with --back copy.'
    }
  }

  async #noteChange(
    wrong: readonly ObservedResponse[],
    steps: readonly HistoryStep[],
    history: TestHistory
  ): Promise<void> {
    const examples = wrong.map(({ call, violation, stepCount }) => {
      const values = abbreviateDifference(violation?.expected ?? '', violation?.actual ?? '')
      // Before the switch, the old class computes the response to a new call, and the new class predicts it.
      const isReversed = revisionOfVersion(this.#lineage, call.version) === 2 && !hasUpgraded(steps.slice(0, stepCount))
      const [old, next] = isReversed ? values.toReversed() : values
      return `${formatCheckedCall(call).replace(/^v\d\./, '')} returns ${next} instead of ${old}`
    })
    const [shortest = ''] = examples.toSorted((a, b) => a.length - b.length)
    const isShorter = shortest.length < (this.#verdict.change?.length ?? Infinity)
    if (isShorter && (await this.#running.isDeterministic(history))) this.#update({ change: shortest })
  }

  #isQuery({ call }: ObservedResponse): boolean {
    return contractOfVersion(this.#lineage, call.version).methods[call.method]?.kind === 'query'
  }

  async #run(history: TestHistory): Promise<JudgedRun> {
    const responses: ObservedResponse[] = []
    const result = await runInTimeZone(history.zone, () =>
      runHistory({
        lineage: this.#lineage,
        reference: this.#reference,
        history,
        pools: this.#source.pools,
        samples: createSampleCallSource(this.#reference, this.#source),
        showsStates: false,
        directory: join(this.#init.folder, String(++this.#runs)),
        onResponse: each =>
          responses.push(
            each.violation && this.#isRoundingError(each.violation) ? { ...each, violation: undefined } : each
          )
      })
    )
    this.#calls += result.calls
    this.#coverage = mergeCoverage(this.#coverage, result.coverage)
    return { ...result, steps: result.ran.steps, responses }
  }
}
