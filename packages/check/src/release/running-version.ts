import { LazyStateEntry } from '@instar/simulator-runtime/internal'
import { runConverter } from '../reference/lookups.js'
import { findMethodPair } from '../derived/round-trip.js'
import { CallChooser } from '../history/call-chooser.js'
import { runInTimeZone } from '../history/clock.js'
import type { HistoryGenerator } from '../history/generate.js'
import { isLifecycleEvent, type CallStep, type TestHistory } from '../history/steps.js'
import { findUntypedEntryReader } from '../history/stored-state.js'
import { areSameResponses, type CheckedCall } from '../reference/calls.js'
import { MemoryState } from '../reference/memory-state.js'
import { isErrorResponse, ReferenceObject, type CallResponse } from '../reference/reference-object.js'
import { classOfRevision, collectionsOfVersion, type VersionsUnderTest } from '../versions.js'
import { withoutDroppedData } from './dropped-data.js'

/** The rounds of histories in which the check searches for the crashes of the running class. A history takes a few milliseconds. */
const surveyedRoundCount = 5

/** A call that has failed with an error or a result that the contract does not allow. */
interface Crash {
  readonly method: string
  /** The first words of the cause. Later words often contain values, or the name of a field that the release has renamed. */
  readonly words: string
}

/** Runs the class of the running version alone, in memory. That shows which faults it has without the release. */
export class RunningVersion {
  readonly #lineage: VersionsUnderTest
  readonly #source: HistoryGenerator
  #crashes: Promise<readonly Crash[]> | undefined

  constructor(lineage: VersionsUnderTest, source: HistoryGenerator) {
    this.#lineage = lineage
    this.#source = source
  }

  /**
   * Whether the running class also crashes in the last call of a history. If the release has led to a state that these calls cannot reach
   * in the running class, a similar crash in any other history counts too.
   *
   * @param text the description of the crash
   * @param hasDiverged whether an earlier result has differed from that of the running class
   */
  async crashesToo(history: TestHistory, call: CheckedCall, text: string, hasDiverged: boolean): Promise<boolean> {
    const steps = listCallSteps(history)
    const last = { call, moment: steps.at(-1)?.moment ?? history.first }
    const { responses } = await this.#replay(history, steps.at(-1)?.call === call ? steps : [...steps, last])
    if (isCrash(responses.at(-1))) return true
    if (!hasDiverged && responses.every(each => each !== undefined)) return false
    const method = this.#findOldMethod(call.method)
    const crashes = await (this.#crashes ??= this.#surveyCrashes())
    return crashes.some(each => (method ?? each.method) === each.method && text.includes(each.words))
  }

  /** Whether the running class also throws `Disallowed` in the last call of a history. */
  async disallowsToo(history: TestHistory, call: CheckedCall): Promise<boolean> {
    const steps = listCallSteps(history)
    const last = { call, moment: steps.at(-1)?.moment ?? history.first }
    const response = (await this.#replay(history, steps.at(-1)?.call === call ? steps : [...steps, last])).responses.at(
      -1
    )
    return response !== undefined && isErrorResponse(response) && response.code === 'Disallowed'
  }

  /** Whether the `readEntry` of the running class refuses an entry that this class itself writes in a history. */
  async refusesOwnEntry(history: TestHistory): Promise<boolean> {
    const readEntry = findUntypedEntryReader(this.#lineage, 1)
    const { object } = await this.#replay(history, listCallSteps(history))
    try {
      for (const [key, value] of object.state.entries()) await readEntry?.(new LazyStateEntry(key, value))
      return false
    } catch {
      // The refusal is the result.
      return true
    }
  }

  /** Whether the running class returns the same results if it runs a history twice. It does not if it uses `Math.random`, for example. */
  async isDeterministic(history: TestHistory): Promise<boolean> {
    const steps = listCallSteps(history)
    const probes = history.probes.map(call => ({ call, moment: steps.at(-1)?.moment ?? history.first }))
    const [first, second] = [
      await this.#replay(history, [...steps, ...probes]),
      await this.#replay(history, [...steps, ...probes])
    ]
    return first.responses.every((each, i) => isSameIfKnown(each, second.responses[i]))
  }

  /**
   * Whether a restart changes the result of a call at the running class, for example because that class keeps data in a variable.
   *
   * @param restarted newly loaded versions, whose variables are reset
   */
  async losesAtRestart(history: TestHistory, call: CheckedCall, restarted: VersionsUnderTest): Promise<boolean> {
    const steps = listCallSteps(history)
    const { object } = await this.#replay(history, steps.at(-1)?.call === call ? steps.slice(0, -1) : steps)
    const step = { call, moment: steps.at(-1)?.moment ?? history.first }
    const fresh = new ReferenceObject(classOfRevision(restarted, 1), 1, object.state.copy())
    return !isSameIfKnown(await this.#call(object, step), await this.#call(fresh, step))
  }

  /**
   * Whether the data that `drops` names can explain a wrong result. It can if the running class returns another result without that data,
   * or if that class lacks one of the calls.
   */
  async dependsOnDroppedData(history: TestHistory, call: CheckedCall, drops: readonly string[]): Promise<boolean> {
    const steps = listCallSteps(history)
    const all =
      steps.at(-1)?.call === call ? steps : [...steps, { call, moment: steps.at(-1)?.moment ?? history.first }]
    const upgradeAt = history.steps.findIndex(step => isLifecycleEvent(step) && step.event === 'upgrade')
    const { length: before } = listCallSteps({ ...history, steps: history.steps.slice(0, upgradeAt) })
    const { responses } = await this.#replay(history, all)
    if (responses.includes(undefined)) return true
    const { object } = await this.#replay(history, all.slice(0, before))
    const types = collectionsOfVersion(this.#lineage, 1)
    let last: CallResponse | undefined
    await runInTimeZone(history.zone, async () => {
      for (const step of all.slice(before)) {
        object.setState(MemoryState.fromEntries(withoutDroppedData(object.state.entries(), types, drops)))
        last = await this.#call(object, step)
      }
    })
    return last === undefined || !isSameIfKnown(last, responses.at(-1))
  }

  async #replay({ zone }: TestHistory, steps: readonly CallStep[]) {
    const object = await ReferenceObject.create(classOfRevision(this.#lineage, 1), 1)
    const responses: Array<CallResponse | undefined> = []
    await runInTimeZone(zone, async () => {
      for (const step of steps) responses.push(await this.#call(object, step))
    })
    return { object, responses }
  }

  /** Makes a call of either version. Returns undefined if the running class has no such call. */
  async #call(object: ReferenceObject, { call, moment }: CallStep): Promise<CallResponse | undefined> {
    const old = await this.#toOldCall(call, object)
    const response = old && (await object.call(old.method, old.args, moment))
    return response && isErrorResponse(response) && response.code === 'InvalidInput' ? undefined : response
  }

  async #toOldCall(
    call: CheckedCall,
    object: ReferenceObject
  ): Promise<Pick<CheckedCall, 'method' | 'args'> | undefined> {
    if (call.version === 1) return call
    const step = this.#lineage.derived.get(2)
    const pair = step && findMethodPair(step, 'down', call.method)
    const method = this.#findOldMethod(call.method)
    try {
      const args = step && pair ? await runConverter(step, pair.args.down, call.args, object) : call.args
      return method === undefined ? undefined : { method, args: args as unknown[] }
    } catch {
      // The old contract cannot express these arguments.
      return undefined
    }
  }

  #findOldMethod(name: string): string | undefined {
    const step = this.#lineage.derived.get(2)
    const method = (step && findMethodPair(step, 'down', name))?.old ?? name
    return method in classOfRevision(this.#lineage, 1).contract.methods ? method : undefined
  }

  async #surveyCrashes(): Promise<readonly Crash[]> {
    const crashes: Crash[] = []
    const count = surveyedRoundCount * (await this.#source.countHistoriesPerRound())
    for (let number = 0; number < count; number++) {
      const history = await this.#source.generateShortHistory(number)
      const object = await ReferenceObject.create(classOfRevision(this.#lineage, 1), 1)
      const chooser = new CallChooser(this.#source.pools, history, () => object)
      const steps = listCallSteps(history).filter(step => step.call.version === 1)
      const moment = steps.at(-1)?.moment ?? history.first
      const probes = history.probes.flatMap(call => (call.version === 1 ? { call, moment } : []))
      for (const step of [...steps, ...probes]) {
        const call = await chooser.choose(step)
        const response = await object.call(call.method, call.args, step.moment)
        chooser.recordCall(call, response)
        const [, words] = isCrash(response) ? (/: (\S+(?: \S+)?)/.exec(response.message) ?? []) : []
        if (words !== undefined) crashes.push({ method: call.method, words })
      }
    }
    return crashes
  }
}

function listCallSteps({ steps }: TestHistory): readonly CallStep[] {
  return steps.flatMap(step => (isLifecycleEvent(step) ? [] : step))
}

function isCrash(response: CallResponse | undefined): response is Extract<CallResponse, { code: string }> {
  return response !== undefined && isErrorResponse(response) && response.code === 'OutOfContract'
}

function isSameIfKnown(a: CallResponse | undefined, b: CallResponse | undefined): boolean {
  return a === undefined || b === undefined || areSameResponses(a, b)
}
