import { mkdir, rm } from 'node:fs/promises'
import type { ReverseDefinition } from '@instar/simulator-runtime'
import { isOnSameState } from '@instar/simulator-runtime/internal'
import type { Pool } from '../arguments/pools.js'
import { CoverageRecorder } from '../coverage/coverage-recorder.js'
import { noCoverage } from '../coverage/gaps.js'
import { DerivedOracle } from '../derived/derived-oracle.js'
import { Flawed, flawed } from '../flaw.js'
import type { EquivalentSource } from '../reference/equivalents.js'
import { isError, ReferenceObject, type Answer, type RequestMoment } from '../reference/reference-object.js'
import { Reference, type Rewritten } from '../reference/reference.js'
import {
  classOf,
  contractOf,
  hasCompleteState,
  reverseOf,
  revisionOf,
  secondMemberId,
  type Lineage
} from '../versions.js'
import { CallChooser } from './call-chooser.js'
import { applyLifeEvent, CheckedObject, type CommandId, type References } from './checked-object.js'
import { compareShadowRun, Judge } from './judge.js'
import type { HistoryResult, TranscriptLine } from './result.js'
import { isEvent, Life, type CallStep, type History, type LifeEvent, type Step, eventWords } from './steps.js'
import { type Call, callWords, nameOf, sameAnswer, showAnswers } from '../reference/calls.js'
import { describeExpected, describeReal, TrialWrites } from './stored-state.js'

interface HistoryRun {
  readonly lineage: Lineage
  /** A second copy of the versions, used to predict the correct responses. If possible, this copy loads its own modules. */
  readonly reference: Lineage
  /** Reloads the versions as a new process would, which resets all module-level variables. */
  readonly reload?: (() => Promise<Lineage>) | undefined
  readonly history: History
  readonly pools: readonly Pool[]
  readonly samples: EquivalentSource
  /** Whether to show the states on every line of the transcript, which is slow. A line with a wrong response always shows the states. */
  readonly showsStates: boolean
  /** The folder for the state. It must not exist yet, and is removed at the end. */
  readonly directory: string
}

/** Runs a sequence of calls and events on the real code, and compares every response with the correct one (R6–R10). */
export async function runHistory(run: HistoryRun): Promise<HistoryResult> {
  const real = new CheckedObject(run.lineage, run.history.first)
  await mkdir(run.directory, { recursive: true })
  try {
    return await new Runner(run, real).run()
  } finally {
    await real.close()
    await rm(run.directory, { recursive: true, force: true })
  }
}

class Runner {
  readonly #run: HistoryRun
  readonly #real: CheckedObject
  readonly #life: Life
  readonly #judge: Judge
  readonly #oracle: DerivedOracle
  readonly #chooser: CallChooser
  readonly #coverage: CoverageRecorder
  readonly #trialWrites: TrialWrites
  readonly #references: References = { now: undefined, before: undefined }
  readonly #lines: TranscriptLine[] = []
  readonly #taken: Step[] = []
  #ownFaults: PreexistingFaults | undefined
  #last: { readonly call: Call; readonly id: CommandId; readonly answer: Answer } | undefined
  /** True if the test must end, because the correct responses to later calls are unknown. */
  #isOver = false

  constructor(run: HistoryRun, real: CheckedObject) {
    const { lineage, history, pools } = run
    const { recorder, failures, stored } = real
    this.#run = run
    this.#real = real
    this.#life = new Life(lineage, history.start)
    const shared = { life: this.#life, reference: () => this.#reference }
    this.#oracle = new DerivedOracle({
      ...shared,
      lineage: run.reference,
      loadEntries: () => stored.entriesOf('object')
    })
    this.#judge = new Judge({ ...shared, lineage, recorder, oracle: this.#oracle, failures })
    this.#chooser = new CallChooser(pools, history, version => this.#reference.objectOf(revisionOf(lineage, version)))
    this.#coverage = new CoverageRecorder(lineage)
    this.#trialWrites = new TrialWrites(stored)
  }

  async run(): Promise<HistoryResult> {
    try {
      await this.#start()
      for (const step of this.#run.history.steps) {
        if (this.#isOver) break
        await (isEvent(step) ? this.#applyLifeEvent(step) : this.#takeCall(step))
      }
      return this.#result()
    } catch (error) {
      if (error instanceof Flawed)
        return { ...this.#result(), flaw: this.#oracle.explain(this.#trialWrites.explain(error.flaw)) }
      throw error
    }
  }

  get #reference(): Reference {
    return this.#references.now as Reference
  }

  #result(): HistoryResult {
    const ran = { ...this.#run.history, steps: this.#taken, probes: this.#chooser.probes, isFixed: true }
    const events = this.#taken.filter(isEvent).length
    for (const [step, { matchedNames }] of this.#oracle.converters) this.#coverage.matched(step, matchedNames)
    return { lines: this.#lines, calls: this.#real.calls, events, coverage: this.#coverage.coverage, ran }
  }

  async #start(): Promise<void> {
    const { reference, samples, history, directory } = this.#run
    const { start, setup, steps } = history
    this.#references.now = await Reference.create(reference, samples, start)
    const first = this.#reference.objectOf(1) as ReferenceObject
    for (const { call, moment } of setup) this.#chooser.remember(call, await first.call(call.method, call.args, moment))
    this.#ownFaults = new PreexistingFaults(reference, first, (call, message) => this.#coverage.skipped(call, message))
    const callers = new Set(steps.flatMap(step => (isEvent(step) ? [] : [step.moment.caller]))).add(secondMemberId)
    const last = setup.at(-1)
    await this.#real.start(directory, this.#life, callers, last === undefined ? undefined : first.state)
    if (start > 1) await this.#note(`begin as version ${start}`)
    if (last !== undefined) await this.#note(`begin after ${setup.length} commands such as ${nameOf(last.call)}`)
    await this.#oracle.refresh()
    await this.#probe()
  }

  async #applyLifeEvent(step: LifeEvent): Promise<void> {
    if (!this.#life.allows(step)) return
    const { lineage, reload } = this.#run
    this.#taken.push(step)
    this.#real.recorder.begin()
    if (step.event === 'upgrade') await this.#trialWrites.begin()
    const unreadable = step.event === 'rollBack' ? await this.#unreadableAfter() : undefined
    const reverse = step.event === 'rollBack' ? reverseOf(lineage.versions[this.#life.current - 1]) : undefined
    const { current } = this.#life
    await applyLifeEvent(step, {
      lineage,
      life: this.#life,
      object: this.#real.object,
      references: this.#references,
      forget: () => {
        this.#judge.forget()
        // The rollback undid the last command, so stop testing retries of it. A retry would get an error instead of the stored response.
        this.#last = undefined
      },
      reload: async () => {
        if (reload !== undefined) this.#real.replaceCode(await reload())
      }
    }).catch((error: unknown) => {
      // Log the failed event without states, because the real object and the predicted states may now be at different versions.
      this.#lines.push({ what: eventWords(step, this.#life), atMs: this.#real.moment.now })
      throw error
    })
    await this.#note(eventWords(step, this.#life))
    if (unreadable !== undefined) throw flawed('identity', unreadable)
    this.#judge.assertSimulated()
    if (this.#real.recorder.flaw !== undefined) throw new Flawed(this.#real.recorder.flaw)
    if (step.event === 'upgrade') this.#coverage.upgradedTo(this.#life.current)
    // The event has crossed a derived upgrade, so another class now computes the responses from the shared state. Earlier responses are not
    // comparable, and only the oracle can verify the new ones.
    if ([...lineage.derived.keys()].some(each => each > current !== each > this.#life.current)) this.#judge.forget()
    await this.#oracle.refresh()
    await this.#repeatLast()
    this.#judge.forgetUnserved()
    await this.#probe(step, reverse)
    // If the author declared that a rollback changes some responses, end the test here: later responses cannot be predicted.
    this.#isOver = (reverse?.changes ?? []).length > 0
  }

  /**
   * Describes an entry that the old class could not read if a patch or an extension were rolled back. The old class
   * would then run on the state that the new class wrote (§8).
   */
  async #unreadableAfter(): Promise<string | undefined> {
    const { lineage } = this.#run
    const { current, before = current } = this.#life
    const old = lineage.versions[before - 1]
    if (!isOnSameState(lineage.versions[current - 1]) || old === undefined) return undefined
    const { readEntry } = old.instar === 'class' ? old : old.to
    const state = this.#reference.objectOf(revisionOf(lineage, before))?.state
    return this.#trialWrites.examine(current, { version: before, readEntry, state })
  }

  async #takeCall(planned: CallStep): Promise<void> {
    if (!this.#life.serves(planned.call.version)) return
    const step = await this.#chooser.chooseCaller(planned)
    const { beside, moment } = step
    const writeBack = this.#oracle.createWriteBack(step.call.version, this.#chooser.probes, moment)
    const call = await this.#chooser.choose(step, writeBack)
    if ((await this.#ownFaults?.isFaulty(call, moment)) === true) return
    this.#taken.push({ ...step, call })
    this.#real.moment = moment
    await this.#callAndCompare(call, beside !== undefined && this.#life.serves(beside.version) ? beside : undefined)
    if (this.#oracle.running !== undefined) await writeBack?.assertNothingErased(call, this.#oracle.running)
    this.#judge.forget()
    await this.#probe()
    await this.#oracle.settle()
  }

  async #callAndCompare(call: Call, beside: Call | undefined): Promise<void> {
    const { lineage } = this.#run
    const [revision, current] = [revisionOf(lineage, call.version), revisionOf(lineage, this.#life.current)]
    const isCommand = contractOf(lineage, call.version).methods[call.method]?.kind === 'command'
    const stored = () => this.#real.stored.entriesOf(revision === current ? 'object' : revision)
    const storedBefore = isCommand && hasCompleteState(lineage, revision, current) ? await stored() : undefined
    const besideBefore = beside === undefined ? undefined : await this.#reference.ask(beside, this.#real.moment)
    this.#real.recorder.begin()
    const id = isCommand ? this.#real.nextCommandId() : undefined
    const { scheduled } = this.#real
    const answering = this.#real.ask(call, id)
    const besideAnswers = beside === undefined ? [] : await this.#real.askMeanwhile(beside)
    const answer = await answering
    if (this.#real.scheduled > scheduled) this.#coverage.hadEffect(call)
    if (id !== undefined) this.#last = { call, id, answer }
    await this.#check(call, answer, () => this.#compare(call, answer))
    await this.#note(callWords(call, answer), call.version)
    const { running } = this.#oracle
    if (isCommand) await this.#oracle.refresh(call)
    if (running && this.#oracle.running?.state.equals(running.state) === false) this.#coverage.hadEffect(call)
    if (storedBefore !== undefined && !isError(answer)) this.#coverage.changed(call, storedBefore, await stored())
    const besideAfter = beside === undefined ? undefined : await this.#reference.ask(beside, this.#real.moment)
    if (beside === undefined || besideBefore === undefined || besideAfter === undefined) return
    for (const each of besideAnswers) {
      await this.#judge
        .compareBeside(beside, each, besideBefore, besideAfter)
        .catch((error: unknown) => this.#fail(error, `beside it, ${callWords(beside, each)}`, beside))
    }
  }

  async #compare(call: Call, answer: Answer): Promise<void> {
    const { recorder, moment } = this.#real
    this.#judge.assertSimulated()
    this.#judge.assertInContract(answer)
    for (const run of recorder.shadowRuns)
      await compareShadowRun(run, this.#run.reference, this.#chooser.probes, moment)
    if (await this.#judge.isRefused(call, answer)) return
    const revision = revisionOf(this.#run.lineage, call.version)
    const expected = await this.#reference.call(call, moment, each =>
      // If the call failed, do not compare its effects. The comparison of its response below gives a clearer report.
      isError(answer) ? undefined : this.#judge.observed(revision, each)
    )
    if (expected !== undefined) this.#judge.compare(call, answer, expected)
  }

  /** Retries the last command. The object must return the stored response instead of running the command again (§12). */
  async #repeatLast(): Promise<void> {
    if (this.#last === undefined) return
    const { call, id, answer } = this.#last
    if (!this.#life.serves(call.version) || (isError(answer) && answer.code !== 'Failed')) return
    const again = await this.#real.ask(call, id)
    if (sameAnswer(again, answer)) return
    const text = `${nameOf(call)} got a different result when it was retried`
    await this.#fail(flawed('retry', text, showAnswers(answer, again)), `again, ${callWords(call, again)}`, call)
  }

  async #probe(event?: LifeEvent, reverse?: ReverseDefinition): Promise<void> {
    const { recorder, moment } = this.#real
    await this.#chooser.renewProbes(
      event === undefined ? 'call' : 'event',
      version => this.#life.serves(version),
      moment
    )
    for (const probe of this.#chooser.probes) {
      if (!this.#life.serves(probe.version) || reverse?.changes?.includes(probe.method) === true) continue
      const expected = await this.#reference.ask(probe, moment)
      const mayBeFaulty = expected === undefined || (isError(expected) && expected.code === 'OutOfContract')
      if (mayBeFaulty && (await this.#ownFaults?.isFaulty(probe, moment)) === true) continue
      recorder.begin()
      const answer = await this.#real.ask(probe)
      await this.#check(probe, answer, async () => {
        this.#judge.assertSimulated()
        this.#judge.assertInContract(answer)
        const isRefused = await this.#judge.isRefused(probe, answer)
        if (expected === undefined) this.#judge.compareWithSeen(probe, answer, event)
        else if (!isRefused) this.#judge.compare(probe, answer, expected, event, reverse?.loses)
      })
    }
  }

  /** Checks a response with `compare`. If the response is correct, stores its values for use as arguments of later calls. */
  async #check(call: Call, answer: Answer, compare: () => Promise<void>): Promise<void> {
    await this.#oracle
      .examine(call, answer)
      .then(compare)
      .catch((error: unknown) => this.#fail(error, callWords(call, answer), call))
    this.#chooser.remember(call, answer)
    this.#coverage.answered(call, answer)
    this.#coverage.simulated(call, answer, this.#life.current)
  }

  /** Ends the transcript with the call that showed a mistake, and throws the error. */
  async #fail(error: unknown, what: string, call: Call): Promise<never> {
    await this.#note(what, call.version, true)
    throw error
  }

  async #note(what: string, version?: number, showsStates = this.#run.showsStates): Promise<void> {
    const { lineage } = this.#run
    const { moment, stored } = this.#real
    const expected = showsStates ? await describeExpected(lineage, this.#reference) : ''
    const real = showsStates ? await describeReal(lineage, this.#reference, this.#life, stored) : ''
    const line = { what, atMs: moment.now, expected, real }
    this.#lines.push(version === undefined ? line : { ...line, by: this.#serverOf(version), caller: moment.caller })
  }

  #serverOf(version: number): string {
    const current = revisionOf(this.#run.lineage, this.#life.current)
    const revision = revisionOf(this.#run.lineage, version)
    if (revision === current) return 'the object'
    return `the ${revision < current ? 'past' : 'future'} simulation object of version ${version}`
  }
}

type Rehearsal = Pick<HistoryRun, 'lineage' | 'history' | 'pools' | 'samples' | 'showsStates'>

/**
 * Checks the specification itself, without the upgrade's code (R9). Without this check, a mistake in the specification would look like a
 * mistake in the code.
 *
 * The specification's functions must accept all values and be consistent with each other. Its views (conversions from a stored state to a
 * plain value) must keep all data that callers can observe.
 */
export async function rehearse({ lineage, history, pools, samples, showsStates }: Rehearsal): Promise<HistoryResult> {
  const life = new Life(lineage, history.start)
  const lines: TranscriptLine[] = []
  const steps: Step[] = []
  let moment = history.first
  let reference: Reference | undefined
  const chooser = new CallChooser(pools, history, version => reference?.objectOf(revisionOf(lineage, version)))
  const result = (): HistoryResult => {
    const ran = { ...history, steps, probes: chooser.probes, isFixed: true }
    return { lines, calls: 0, events: 0, coverage: noCoverage, ran }
  }
  const note = async (what: string): Promise<void> => {
    const expected = showsStates && reference !== undefined ? await describeExpected(lineage, reference) : ''
    lines.push({ what, atMs: moment.now, caller: moment.caller, expected, by: 'the reference' })
  }
  try {
    reference = await Reference.create(lineage, samples, history.start)
    const ownFaults = new PreexistingFaults(lineage, reference.objectOf(1) as ReferenceObject, () => undefined)
    for (const step of history.steps) {
      if (isEvent(step)) {
        if (step.event !== 'introduce' || !life.allows(step)) continue
        steps.push(step)
        life.take(step)
        await reference.introduce(revisionOf(lineage, life.high))
        await note(eventWords(step, life))
      } else {
        const revision = revisionOf(lineage, step.call.version)
        if (!life.serves(step.call.version) || !reference.knows(revision)) continue
        const call = await chooser.choose(step)
        if (await ownFaults.isFaulty(call, step.moment)) continue
        moment = step.moment
        steps.push({ call, moment })
        await note(nameOf(call))
        const { method, args } = call
        const copies = (await reference.rewritten()).filter(each => each.revision === revision)
        const answer = await reference.call(call, moment)
        lines.pop()
        await note(answer === undefined ? nameOf(call) : callWords(call, answer))
        if (answer !== undefined) chooser.remember(call, answer)
        await chooser.renewProbes('call', version => life.serves(version), moment)
        // Also run the call on the copies that went through the view (state to plain value and back). If the view loses data, the loss may
        // show only after a call.
        for (const { object } of copies) await object.call(method, args, moment)
        await assertViews(copies, reference, chooser.probes, moment)
      }
      await assertViews(await reference.rewritten(), reference, chooser.probes, moment)
    }
    return result()
  } catch (error) {
    if (error instanceof Flawed) return { ...result(), flaw: error.flaw }
    throw error
  }
}

/**
 * Checks that the specification's view loses no observable data. A state must give the same responses after it is converted to a plain
 * value and back.
 */
async function assertViews(
  rewritten: readonly Rewritten[],
  reference: Reference,
  probes: readonly Call[],
  moment: RequestMoment
): Promise<void> {
  for (const probe of probes) {
    for (const { revision, side, object } of rewritten) {
      if (reference.revisionOf(probe.version) !== revision) continue
      const expected = await reference.ask(probe, moment)
      const actual = await object.call(probe.method, probe.args, moment)
      if (expected === undefined || sameAnswer(actual, expected)) continue
      if (isError(expected) && expected.code === 'OutOfContract') throw flawed('type', expected.message)
      throw flawed(
        'specification',
        `views.${side} loses data: after reading and writing the state, ${nameOf(probe)} returns a different result`,
        showAnswers(expected, actual)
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
  readonly #lineage: Lineage
  readonly #onFault: (call: Call, message: string) => void
  readonly #objects = new Map<number, ReferenceObject>()

  /** @param first an instance of the version 1 class, holding the test's initial state */
  constructor(lineage: Lineage, first: ReferenceObject, onFault: (call: Call, message: string) => void) {
    this.#lineage = lineage
    this.#onFault = onFault
    this.#objects.set(1, first.copy())
  }

  /** Runs a call, and returns whether the class broke its contract. Always false for the newest class, which can still be fixed. */
  async isFaulty(call: Call, moment: RequestMoment): Promise<boolean> {
    const revision = revisionOf(this.#lineage, call.version)
    if (revision === this.#lineage.versions.length) return false
    const object =
      this.#objects.get(revision) ?? (await ReferenceObject.create(classOf(this.#lineage, revision), revision))
    this.#objects.set(revision, object)
    const answer = await object.call(call.method, call.args, moment)
    if (!isError(answer) || answer.code !== 'OutOfContract') return false
    this.#onFault(call, answer.message)
    return true
  }
}
