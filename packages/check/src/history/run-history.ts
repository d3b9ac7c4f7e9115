import { mkdir, rm } from 'node:fs/promises'
import { noteProgress } from '@instar/sandbox/confinement'
import type { ReverseDefinition } from '@instar/simulator-runtime'
import { isStatePreservingVersion } from '@instar/simulator-runtime/internal'
import type { VersionCallPool } from '../arguments/call-pools.js'
import { CoverageRecorder } from '../coverage/coverage-recorder.js'
import { emptyTestCoverage } from '../coverage/gaps.js'
import { DerivedUpgradeOracle } from '../derived/derived-upgrade-oracle.js'
import { assertDataCovered } from '../derived/uncovered-data.js'
import { createViolationError, isWrongResult, ViolationError } from '../violation.js'
import type { SampleCallSource } from '../reference/equivalent-calls.js'
import { fitToCollections } from '../reference/fit-state.js'
import { MemoryState } from '../reference/memory-state.js'
import {
  hasFailed,
  isErrorResponse,
  ReferenceObject,
  type CallResponse,
  type TestRequestContext
} from '../reference/reference-object.js'
import { ReferenceModel, type RoundTrippedState } from '../reference/reference-model.js'
import {
  classOfRevision,
  collectionsOfVersion,
  contractOfVersion,
  findReverseTransformDefinition,
  revisionOfVersion,
  secondMemberId,
  storesOwnCompleteState,
  type VersionsUnderTest
} from '../versions.js'
import { CallChooser } from './call-chooser.js'
import { applyLifecycleEvent, type CommandId, ObjectUnderTest, type ReferenceModels } from './object-under-test.js'
import { RefusedCalls, RestartHistoryError } from './refused-calls.js'
import { assertShadowRunConsistent, ResponseVerifier } from './response-verifier.js'
import type { HistoryResult, ObservedResponse, TranscriptLine } from './result.js'
import {
  type CallStep,
  describeLifecycleEvent,
  type HistoryStep,
  isLifecycleEvent,
  type LifecycleEvent,
  type TestHistory,
  VersionLifecycle
} from './steps.js'
import {
  areSameResponses,
  type CheckedCall,
  formatCallAndResponse,
  formatCheckedCall,
  formatResponseDifference
} from '../reference/calls.js'
import {
  findUntypedEntryReader,
  formatExpectedStates,
  formatStoredStates,
  RollbackCompatibilityChecker
} from './stored-state.js'
import { isCausedByChangedUniqueIndex } from './unique-indexes.js'
import { assertDataMapped } from './unmapped-data.js'

interface HistoryRun {
  readonly lineage: VersionsUnderTest
  /**
   * A second copy of the versions, used to predict the correct responses. If possible, it is loaded separately, so that it shares no
   * variables with the checked code.
   */
  readonly reference: VersionsUnderTest
  /** Reloads the versions as a new process would, which resets all module-level variables. */
  readonly reload?: (() => Promise<VersionsUnderTest>) | undefined
  readonly history: TestHistory
  readonly pools: readonly VersionCallPool[]
  readonly samples: SampleCallSource
  /** Whether to show the states on every line of the transcript, which is slow. A line with a wrong response always shows the states. */
  readonly showsStates: boolean
  /** The folder for the state. It must not exist yet, and is removed at the end. */
  readonly directory: string
  /**
   * Receives each response. With this listener, the history continues after a result that differs from the expected one, and after a
   * transform that is not repeatable.
   */
  readonly onResponse?: ((observed: ObservedResponse) => void) | undefined
}

/** Runs a sequence of calls and events on the real code, and compares every response with the correct one (R6–R10). */
export async function runHistory(run: HistoryRun): Promise<HistoryResult> {
  const refusals = new RefusedCalls()
  for (;;) {
    const real = new ObjectUnderTest(run.lineage, run.history.first)
    const responses: ObservedResponse[] = []
    const onResponse = run.onResponse && ((each: ObservedResponse) => void responses.push(each))
    await mkdir(run.directory, { recursive: true })
    try {
      const result = await new HistoryRunner({ ...run, onResponse }, real, refusals).run()
      for (const each of responses) run.onResponse?.(each)
      return result
    } catch (error) {
      if (!(error instanceof RestartHistoryError)) throw error
    } finally {
      await real.close()
      await rm(run.directory, { recursive: true, force: true })
    }
  }
}

class HistoryRunner {
  readonly #run: HistoryRun
  readonly #real: ObjectUnderTest
  readonly #lifecycle: VersionLifecycle
  readonly #verifier: ResponseVerifier
  readonly #oracle: DerivedUpgradeOracle
  readonly #chooser: CallChooser
  readonly #coverage: CoverageRecorder
  readonly #trialWrites: RollbackCompatibilityChecker
  readonly #references: ReferenceModels = { now: undefined, before: undefined }
  readonly #lines: TranscriptLine[] = []
  readonly #executedSteps: HistoryStep[] = []
  readonly #refusals: RefusedCalls
  readonly #refusedCalls: CheckedCall[] = []
  #preexistingFaults: PreexistingFaults | undefined
  #last: { readonly call: CheckedCall; readonly id: CommandId; readonly answer: CallResponse } | undefined
  /** True if the test must end, because the correct responses to later calls are unknown. */
  #isOver = false
  /** True once the test has continued after a wrong result. */
  #hasDiverged = false

  constructor(run: HistoryRun, real: ObjectUnderTest, refusals: RefusedCalls) {
    const { lineage, history, pools } = run
    const { recorder, failures, stored } = real
    this.#run = run
    this.#real = real
    this.#refusals = refusals
    this.#lifecycle = new VersionLifecycle(lineage, history.start)
    const shared = { life: this.#lifecycle, reference: () => this.#reference }
    this.#oracle = new DerivedUpgradeOracle({
      ...shared,
      lineage: run.reference,
      loadEntries: () => stored.loadEntries('object')
    })
    this.#verifier = new ResponseVerifier({ ...shared, lineage, recorder, oracle: this.#oracle, failures })
    this.#chooser = new CallChooser(pools, history, version =>
      this.#reference.objectOf(revisionOfVersion(lineage, version))
    )
    this.#coverage = new CoverageRecorder(lineage)
    this.#trialWrites = new RollbackCompatibilityChecker(stored)
  }

  async run(): Promise<HistoryResult> {
    try {
      await this.#start()
      for (const step of this.#run.history.steps) {
        if (this.#isOver) break
        noteProgress()
        await (isLifecycleEvent(step) ? this.#applyLifecycleEvent(step) : this.#runCallStep(step))
      }
      return this.#result()
    } catch (error) {
      if (!(error instanceof ViolationError)) throw error
      if (isCausedByChangedUniqueIndex(this.#run.lineage, error.flaw)) return this.#result()
      return { ...this.#result(), flaw: this.#oracle.addLikelyCauses(this.#trialWrites.addLikelyCause(error.flaw)) }
    }
  }

  get #reference(): ReferenceModel {
    return this.#references.now as ReferenceModel
  }

  #result(): HistoryResult {
    const ran = { ...this.#run.history, steps: this.#executedSteps, probes: this.#chooser.probes, isFixed: true }
    const events = this.#executedSteps.filter(isLifecycleEvent).length
    for (const [step, { matchedNames }] of this.#oracle.converters)
      this.#coverage.recordStoredMatches(step, matchedNames)
    const staleData = [...this.#trialWrites.staleData]
    const [{ calls }, { coverage }] = [this.#real, this.#coverage]
    return { lines: this.#lines, calls, events, coverage, staleData, refusedCalls: this.#refusedCalls, ran }
  }

  async #start(): Promise<void> {
    const { reference, samples, history, directory } = this.#run
    const { start, setup, steps } = history
    this.#references.now = await ReferenceModel.create(reference, samples, start)
    const first = this.#reference.objectOf(1) as ReferenceObject
    for (const { call, moment } of setup)
      this.#chooser.recordCall(call, await first.call(call.method, call.args, moment))
    this.#preexistingFaults = new PreexistingFaults(reference, first, (call, message) =>
      this.#coverage.recordSkippedCall(call, message)
    )
    const callers = new Set(steps.flatMap(step => (isLifecycleEvent(step) ? [] : [step.moment.caller]))).add(
      secondMemberId
    )
    const last = setup.at(-1)
    await this.#real.start(directory, this.#lifecycle, callers, last === undefined ? undefined : first.state)
    if (start > 1) await this.#addTranscriptLine(`begin as version ${start}`)
    if (last !== undefined)
      await this.#addTranscriptLine(`begin after ${setup.length} commands such as ${formatCheckedCall(last.call)}`)
    await this.#oracle.refresh()
    await this.#runProbes()
  }

  async #applyLifecycleEvent(step: LifecycleEvent): Promise<void> {
    if (!this.#lifecycle.canApply(step)) return
    const { lineage, reload } = this.#run
    this.#executedSteps.push(step)
    this.#real.recorder.begin()
    if (step.event === 'upgrade') await this.#trialWrites.begin()
    const unreadable = step.event === 'rollBack' ? await this.#findUnreadableAfterRollback() : undefined
    const reverse =
      step.event === 'rollBack'
        ? findReverseTransformDefinition(lineage.versions[this.#lifecycle.current - 1])
        : undefined
    const { current } = this.#lifecycle
    const hasMisfits = step.event === 'rollBack' && this.#hasDiverged && (await this.#hasMisfits())
    if (step.event === 'upgrade') await this.#assertDataCovered()
    await applyLifecycleEvent(step, {
      lineage,
      life: this.#lifecycle,
      object: this.#real.object,
      references: this.#references,
      forget: () => {
        this.#verifier.clearResponses()
        // The rollback undid the last command, so stop testing retries of it. A retry would get an error instead of the stored response.
        this.#last = undefined
      },
      reload: async () => {
        if (reload !== undefined) this.#real.replaceCode(await reload())
      }
    }).catch((error: unknown) => {
      // Log the failed event without states, because the real object and the predicted states may now be at different versions.
      this.#lines.push({ what: describeLifecycleEvent(step, this.#lifecycle), atMs: this.#real.moment.now })
      throw error
    })
    await this.#addTranscriptLine(describeLifecycleEvent(step, this.#lifecycle))
    if (unreadable !== undefined) throw createViolationError('identity', unreadable)
    this.#verifier.assertNoSimulationFailed()
    if (this.#real.recorder.flaw !== undefined && this.#run.onResponse === undefined)
      throw new ViolationError(this.#real.recorder.flaw)
    if (step.event === 'upgrade') this.#coverage.recordUpgrade(this.#lifecycle.current)
    // The event has applied or rolled back a derived upgrade, so a different class now computes the responses. They may differ from the
    // earlier responses, so discard those. Only the oracle's predictions can verify the new responses.
    if ([...lineage.derived.keys()].some(each => each > current !== each > this.#lifecycle.current))
      this.#verifier.clearResponses()
    if (step.event === 'rollBack') await this.#reviewRollback(current, hasMisfits)
    await this.#oracle.refresh()
    await this.#retryLastCommand()
    this.#verifier.clearUnservedResponses()
    await this.#runProbes(step, reverse)
    // If the author declared that a rollback changes some responses, end the test here: later responses cannot be predicted.
    this.#isOver = (reverse?.changes ?? []).length > 0
  }

  /** @param isUnpredictable whether the new class behaves differently, so that the old class cannot predict what the rollback has cut */
  async #reviewRollback(from: number, isUnpredictable: boolean): Promise<void> {
    await this.#oracle.acceptSurvivingData(from)
    const old = this.#reference.objectOf(revisionOfVersion(this.#run.lineage, this.#lifecycle.current))
    if (isUnpredictable) old?.setState(MemoryState.fromEntries(await this.#real.stored.loadEntries('object')))
    await this.#trialWrites.recordStaleData(old?.state)
  }

  async #assertDataCovered(): Promise<void> {
    const { current, reached } = this.#lifecycle
    const entries = await this.#real.stored.loadEntries('object')
    await assertDataCovered(this.#run.reference, current + 1, entries, reached > current)
    await assertDataMapped(this.#run.reference, current + 1)
  }

  /** Whether the rollback of the running patch or extension must fit some entry to the old collections. */
  async #hasMisfits(): Promise<boolean> {
    const [{ lineage }, { current }] = [this.#run, this.#lifecycle]
    if (!isStatePreservingVersion(lineage.versions[current - 1])) return false
    const entries = await this.#real.stored.loadEntries('object')
    const fitted = fitToCollections(entries, collectionsOfVersion(lineage, current - 1))
    return !MemoryState.fromEntries(entries).equals(MemoryState.fromEntries(fitted))
  }

  /**
   * Describes an entry that the new class wrote, and that the old class would fail to read after a rollback. This matters only for patches
   * and extensions, because their rollback keeps the state unchanged (§8).
   */
  async #findUnreadableAfterRollback(): Promise<string | undefined> {
    const { lineage } = this.#run
    const { current, before = current } = this.#lifecycle
    if (!isStatePreservingVersion(lineage.versions[current - 1])) return undefined
    const readEntry = findUntypedEntryReader(lineage, before)
    const state = this.#reference.objectOf(revisionOfVersion(lineage, before))?.state
    return this.#trialWrites.findUnreadableEntry(current, { version: before, readEntry, state })
  }

  async #runCallStep(planned: CallStep): Promise<void> {
    if (!this.#lifecycle.serves(planned.call.version)) return
    const step = await this.#chooser.chooseCaller(planned)
    const { beside, moment } = step
    const writeBack = this.#oracle.createFieldErasureChecker(step.call.version, this.#chooser.probes, moment)
    const call = await this.#chooser.choose(step, writeBack)
    if ((await this.#preexistingFaults?.isFaulty(call, moment)) === true) return
    this.#executedSteps.push({ ...step, call })
    this.#real.moment = moment
    const query = beside !== undefined && this.#lifecycle.serves(beside.version) ? beside : undefined
    if (this.#refusals.isExcluded(call) || !(await this.#callAndCompare(call, query))) {
      this.#executedSteps.pop()
      this.#refusedCalls.push(call)
      return
    }
    if (this.#oracle.running !== undefined) await writeBack?.assertNothingErased(call, this.#oracle.running)
    this.#verifier.clearResponses()
    await this.#runProbes()
    await this.#oracle.discardApproximation()
  }

  /** Whether a response is a failure that the confinement has caused, and that has left all simulation objects intact. */
  #isFailedByConfinement(response: CallResponse | undefined): boolean {
    return this.#refusals.hasFailed(response) && this.#real.failures.length === 0
  }

  /** Returns false if the confinement has made the call fail. */
  async #callAndCompare(call: CheckedCall, beside: CheckedCall | undefined): Promise<boolean> {
    const { lineage } = this.#run
    const [revision, current] = [
      revisionOfVersion(lineage, call.version),
      revisionOfVersion(lineage, this.#lifecycle.current)
    ]
    const isCommand = contractOfVersion(lineage, call.version).methods[call.method]?.kind === 'command'
    const stored = () => this.#real.stored.loadEntries(revision === current ? 'object' : revision)
    const storedBefore = isCommand && storesOwnCompleteState(lineage, revision, current) ? await stored() : undefined
    const besideBefore =
      beside === undefined ? undefined : await this.#reference.predictResponse(beside, this.#real.moment)
    this.#real.recorder.begin()
    const id = isCommand ? this.#real.nextCommandId() : undefined
    const { scheduled } = this.#real
    this.#refusals.beginCall()
    const answering = this.#real.call(call, id)
    const besideAnswers = beside === undefined ? [] : await this.#real.queryConcurrently(beside)
    const answer = await answering
    if (this.#isFailedByConfinement(answer)) return false
    if (this.#real.scheduled > scheduled) this.#coverage.recordSideEffect(call)
    if (id !== undefined) this.#last = { call, id, answer }
    await this.#check(call, answer, () => this.#compare(call, answer))
    await this.#addTranscriptLine(formatCallAndResponse(call, answer), call.version)
    const { running } = this.#oracle
    if (isCommand) await this.#oracle.refresh(call)
    if (running && this.#oracle.running?.state.equals(running.state) === false) this.#coverage.recordSideEffect(call)
    if (storedBefore !== undefined && !hasFailed(answer))
      this.#coverage.recordStateChange(call, storedBefore, await stored())
    const besideAfter =
      beside === undefined ? undefined : await this.#reference.predictResponse(beside, this.#real.moment)
    if (beside === undefined || besideBefore === undefined || besideAfter === undefined) return true
    for (const each of besideAnswers) {
      if ([each, besideBefore, besideAfter].some(some => this.#isFailedByConfinement(some))) continue
      await this.#verifier
        .compareConcurrentQuery(beside, each, besideBefore, besideAfter)
        .catch((error: unknown) => this.#fail(error, `beside it, ${formatCallAndResponse(beside, each)}`, beside))
    }
    return true
  }

  async #compare(call: CheckedCall, response: CallResponse): Promise<void> {
    const { recorder, moment } = this.#real
    this.#verifier.assertNoSimulationFailed()
    this.#verifier.assertInContract(response)
    for (const run of recorder.shadowRuns)
      await assertShadowRunConsistent(run, this.#run.reference, this.#chooser.probes, moment)
    if (await this.#verifier.isRefused(call, response)) return
    const revision = revisionOfVersion(this.#run.lineage, call.version)
    const expected = await this.#reference.call(call, moment, each =>
      // If the call failed, do not compare its effects. The code below compares the call's response, which gives a clearer report.
      isErrorResponse(response) ? undefined : this.#verifier.findTranslatedCalls(revision, each)
    )
    if (expected !== undefined) await this.#verifier.compare(call, response, expected)
  }

  /** Retries the last command. The object must return the stored response instead of running the command again (§12). */
  async #retryLastCommand(): Promise<void> {
    if (this.#last === undefined) return
    const { call, id, answer } = this.#last
    if (!this.#lifecycle.serves(call.version) || (isErrorResponse(answer) && answer.code !== 'Failed')) return
    const again = await this.#real.call(call, id)
    if (areSameResponses(again, answer)) return
    const text = `${formatCheckedCall(call)} got a different result when it was retried`
    await this.#fail(
      createViolationError('retry', text, formatResponseDifference(answer, again)),
      `again, ${formatCallAndResponse(call, again)}`,
      call
    )
  }

  async #runProbes(event?: LifecycleEvent, reverse?: ReverseDefinition): Promise<void> {
    const { recorder, moment } = this.#real
    await this.#chooser.renewProbes(
      event === undefined ? 'call' : 'event',
      version => this.#lifecycle.serves(version),
      moment
    )
    for (const probe of this.#chooser.probes) {
      if (!this.#lifecycle.serves(probe.version) || reverse?.changes?.includes(probe.method) === true) continue
      if (this.#refusals.isExcluded(probe)) continue
      this.#refusals.beginCall()
      const expected = await this.#reference.predictResponse(probe, moment)
      if (this.#isFailedByConfinement(expected)) continue
      const mayBeFaulty = expected === undefined || (isErrorResponse(expected) && expected.code === 'OutOfContract')
      if (mayBeFaulty && (await this.#preexistingFaults?.isFaulty(probe, moment)) === true) continue
      recorder.begin()
      const response = await this.#real.call(probe)
      if (this.#isFailedByConfinement(response)) continue
      await this.#check(probe, response, async () => {
        this.#verifier.assertNoSimulationFailed()
        this.#verifier.assertInContract(response)
        const isRefused = await this.#verifier.isRefused(probe, response)
        if (expected === undefined) this.#verifier.compareWithPrevious(probe, response, event)
        else if (!isRefused) await this.#verifier.compare(probe, response, expected, event, reverse?.loses)
      })
    }
  }

  /** Checks a response with `compare`. If the response is correct, stores its values for use as arguments of later calls. */
  async #check(call: CheckedCall, response: CallResponse, compare: () => Promise<void>): Promise<void> {
    const { onResponse } = this.#run
    const observed = { call, response, stepCount: this.#executedSteps.length, lineCount: this.#lines.length }
    try {
      await this.#oracle.checkArguments(call, response).then(compare)
      onResponse?.(observed)
    } catch (error) {
      const violation = error instanceof ViolationError ? error.flaw : undefined
      this.#refusals.restartIfCause(call, violation)
      onResponse?.({ ...observed, violation })
      if (onResponse === undefined || !isWrongResult(violation))
        await this.#fail(error, formatCallAndResponse(call, response), call)
      this.#hasDiverged = true
    }
    this.#chooser.recordCall(call, response)
    this.#coverage.recordResponse(call, response)
    this.#coverage.recordSimulatedCall(call, response, this.#lifecycle.current)
  }

  /** Ends the transcript with the call that showed a mistake, and throws the error. */
  async #fail(error: unknown, what: string, call: CheckedCall): Promise<never> {
    await this.#addTranscriptLine(what, call.version, true)
    throw error
  }

  async #addTranscriptLine(what: string, version?: number, showsStates = this.#run.showsStates): Promise<void> {
    const { lineage } = this.#run
    const { moment, stored } = this.#real
    const expected = showsStates ? await formatExpectedStates(lineage, this.#reference) : ''
    const real = showsStates ? await formatStoredStates(lineage, this.#reference, this.#lifecycle, stored) : ''
    const line = { what, atMs: moment.now, expected, real }
    this.#lines.push(
      version === undefined ? line : { ...line, by: this.#describeServingObject(version), caller: moment.caller }
    )
  }

  #describeServingObject(version: number): string {
    const current = revisionOfVersion(this.#run.lineage, this.#lifecycle.current)
    const revision = revisionOfVersion(this.#run.lineage, version)
    if (revision === current) return 'the object'
    return `the ${revision < current ? 'past' : 'future'} simulation object of version ${version}`
  }
}

type SpecificationRun = Pick<HistoryRun, 'lineage' | 'history' | 'pools' | 'samples' | 'showsStates'>

/**
 * Checks the specification itself, without the upgrade's code (R9). Without this check, a mistake in the specification would look like a
 * mistake in the code.
 *
 * The specification's functions must accept all values and be consistent with each other. Its views (conversions from a stored state to a
 * plain value) must keep all data that callers can observe.
 */
export async function checkSpecificationInMemory({
  lineage,
  history,
  pools,
  samples,
  showsStates
}: SpecificationRun): Promise<HistoryResult> {
  const life = new VersionLifecycle(lineage, history.start)
  const lines: TranscriptLine[] = []
  const steps: HistoryStep[] = []
  let moment = history.first
  let reference: ReferenceModel | undefined
  const chooser = new CallChooser(pools, history, version => reference?.objectOf(revisionOfVersion(lineage, version)))
  const result = (): HistoryResult => {
    const ran = { ...history, steps, probes: chooser.probes, isFixed: true }
    return { lines, calls: 0, events: 0, coverage: emptyTestCoverage, ran }
  }
  const note = async (what: string): Promise<void> => {
    const expected = showsStates && reference !== undefined ? await formatExpectedStates(lineage, reference) : ''
    lines.push({ what, atMs: moment.now, caller: moment.caller, expected, by: 'the reference' })
  }
  try {
    reference = await ReferenceModel.create(lineage, samples, history.start)
    const ownFaults = new PreexistingFaults(lineage, reference.objectOf(1) as ReferenceObject, () => undefined)
    for (const step of history.steps) {
      if (isLifecycleEvent(step)) {
        if (step.event !== 'introduce' || !life.canApply(step)) continue
        steps.push(step)
        life.apply(step)
        await reference.introduce(revisionOfVersion(lineage, life.high))
        await note(describeLifecycleEvent(step, life))
      } else {
        const revision = revisionOfVersion(lineage, step.call.version)
        if (!life.serves(step.call.version) || !reference.canPredict(revision)) continue
        const call = await chooser.choose(step)
        if (await ownFaults.isFaulty(call, step.moment)) continue
        moment = step.moment
        steps.push({ call, moment })
        await note(formatCheckedCall(call))
        const { method, args } = call
        const copies = (await reference.roundTripStates()).filter(each => each.revision === revision)
        const response = await reference.call(call, moment)
        lines.pop()
        await note(response === undefined ? formatCheckedCall(call) : formatCallAndResponse(call, response))
        if (response !== undefined) chooser.recordCall(call, response)
        await chooser.renewProbes('call', version => life.serves(version), moment)
        // Also run the call on the round-tripped copies, which the specification's `views` have converted to a plain value and back. If
        // that conversion loses data, the loss may show only after a call.
        for (const { object } of copies) await object.call(method, args, moment)
        await assertViewsLossless(copies, reference, chooser.probes, moment)
      }
      await assertViewsLossless(await reference.roundTripStates(), reference, chooser.probes, moment)
    }
    return result()
  } catch (error) {
    if (error instanceof ViolationError) return { ...result(), flaw: error.flaw }
    throw error
  }
}

/**
 * Checks that the specification's `views` lose no data that callers can observe. The views convert a stored state to a plain value and
 * back. The state must give the same responses after this round trip.
 */
async function assertViewsLossless(
  rewritten: readonly RoundTrippedState[],
  reference: ReferenceModel,
  probes: readonly CheckedCall[],
  moment: TestRequestContext
): Promise<void> {
  for (const probe of probes) {
    for (const { revision, side, object } of rewritten) {
      if (reference.revisionOf(probe.version) !== revision) continue
      const expected = await reference.predictResponse(probe, moment)
      const actual = await object.call(probe.method, probe.args, moment)
      if (expected === undefined || areSameResponses(actual, expected)) continue
      if (isErrorResponse(expected) && expected.code === 'OutOfContract')
        throw createViolationError('type', expected.message)
      throw createViolationError(
        'specification',
        `views.${side} loses data: after reading and writing the state, ${formatCheckedCall(probe)} returns a different result`,
        formatResponseDifference(expected, actual)
      )
    }
  }
}

/**
 * Recognizes calls that make an earlier class break its contract even without an upgrade, for example by throwing on an empty name. Such a
 * call must not fail the check, because the author cannot change a published class. To find these calls, the check runs a separate instance
 * of each earlier class, which receives only the calls to its own version.
 */
class PreexistingFaults {
  readonly #lineage: VersionsUnderTest
  readonly #onFault: (call: CheckedCall, message: string) => void
  readonly #objects = new Map<number, ReferenceObject>()

  /** @param first an instance of the version 1 class, holding the test's initial state */
  constructor(
    lineage: VersionsUnderTest,
    first: ReferenceObject,
    onFault: (call: CheckedCall, message: string) => void
  ) {
    this.#lineage = lineage
    this.#onFault = onFault
    this.#objects.set(1, first.copy())
  }

  /**
   * Runs a call, and returns whether the class broke its contract. Always returns false for the newest class: the author can still fix that
   * class, so its faults must fail the check.
   */
  async isFaulty(call: CheckedCall, moment: TestRequestContext): Promise<boolean> {
    const revision = revisionOfVersion(this.#lineage, call.version)
    if (revision === this.#lineage.versions.length) return false
    const object =
      this.#objects.get(revision) ?? (await ReferenceObject.create(classOfRevision(this.#lineage, revision), revision))
    this.#objects.set(revision, object)
    const response = await object.call(call.method, call.args, moment)
    if (!isErrorResponse(response) || response.code !== 'OutOfContract') return false
    this.#onFault(call, response.message)
    return true
  }
}
