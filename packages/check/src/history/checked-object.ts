import type { SimulationFailed } from '@instar/simulator-runtime/internal'
import { createTestObject, type TestObject } from '@instar/simulator-runtime/testing'
import { flawed } from '../flaw.js'
import {
  answerOf,
  isError,
  membersOf,
  peerUnreachable,
  type Answer,
  type RequestMoment
} from '../reference/reference-object.js'
import type { MemoryState } from '../reference/memory-state.js'
import { classOf, gapOf, type Lineage, type Versions } from '../versions.js'
import { observe } from './observe.js'
import { Recorder } from './recorder.js'
import type { Life } from './steps.js'
import type { Call } from '../reference/calls.js'
import { StoredState } from './stored-state.js'
import { explained } from './apply-life-event.js'

/** Identifies a command in the session of its caller. A call with the same id is a repeat (§12). */
export interface CommandId {
  readonly caller: string
  readonly session: string
  readonly seq: number
}

const turnsBeside = 24

/** The real code of all versions, running on a real database. The check controls the clock, the random numbers and the callers. */
export class CheckedObject {
  readonly recorder = new Recorder()
  readonly stored = new StoredState()
  readonly failures: SimulationFailed[] = []
  /** The time, the seed and the caller of the next calls. */
  moment: RequestMoment
  readonly #lineage: Lineage
  readonly #versions: Versions
  readonly #lastIds = new Map<string, CommandId>()
  #object: TestObject | undefined
  #asking = 0
  #calls = 0

  constructor(lineage: Lineage, moment: RequestMoment) {
    this.#lineage = lineage
    this.#versions = observe(lineage, this.recorder)
    this.moment = moment
  }

  get object(): TestObject {
    return this.#object as TestObject
  }

  /** The number of timers and queued calls. */
  get scheduled(): number {
    const { host } = this.object
    return (host.timers()?.count ?? 0) + host.stats().outbox.waiting
  }

  get calls(): number {
    return this.#calls
  }

  /** @param state replaces the initial state of version 1. @throws Flawed if the code does not start */
  async start(
    directory: string,
    life: Life,
    callers: ReadonlySet<string>,
    state: MemoryState | undefined
  ): Promise<void> {
    const gap = gapOf(this.#lineage)
    if (gap !== undefined) throw flawed('load', gap)
    const [first] = this.#versions
    const { initialize } = first
    if (state !== undefined) Object.assign(first, { initialize: state.writeTo.bind(state) })
    this.#object = await explained(() =>
      createTestObject({
        versions: this.#versions,
        directory,
        start: life.current,
        lowest: life.low,
        keepBefore: 'ifNeeded',
        overrides: {
          peer: classOf(this.#lineage, 1).members[0],
          now: () => this.moment.now,
          random: () => (this.#asking > 0 ? this.moment.seed : Math.random()),
          // The reference delivers no call, not even one to `ctx.id`.
          outgoing: () => Promise.reject(peerUnreachable()),
          // Relax the limits on the size of stored answers and on the run time of simulation objects. The check does not treat large
          // answers or slow code as mistakes.
          limits: { keptAnswerBytesMax: Infinity, simulationMsMax: 2500 },
          onSimulationFailed: failed => this.failures.push(failed),
          openState: this.stored.open
        }
      })
    )
    Object.assign(first, { initialize })
    this.#object.setClasses(membersOf(classOf(this.#lineage, 1)))
    for (const caller of callers)
      this.#lastIds.set(caller, { caller, session: await this.#object.openSession(caller), seq: 0 })
  }

  async close(): Promise<void> {
    await this.#object?.close()
  }

  /** Replaces the definitions by newly loaded ones. The object reads them at its next start. */
  replaceCode(lineage: Lineage): void {
    for (const [i, definition] of observe(lineage, this.recorder).entries())
      Object.assign(this.#versions[i] as object, definition)
  }

  nextCommandId(): CommandId {
    const last = this.#lastIds.get(this.moment.caller) as CommandId
    const id = { ...last, seq: last.seq + 1 }
    this.#lastIds.set(id.caller, id)
    return id
  }

  /** Makes a call. If the author's code throws, the answer names the method that threw. */
  async ask({ version, method, args }: Call, id?: CommandId): Promise<Answer> {
    this.#calls++
    this.#asking++
    const answer = await answerOf(this.object.call(version, method, args, id ?? { caller: this.moment.caller }))
    this.#asking--
    if (!isError(answer) || answer.code !== 'OutOfContract') return answer
    return { ...answer, message: this.recorder.blame(answer.message) ?? answer.message }
  }

  /** Sends a query repeatedly while a command runs, once per microtask, so that it can interleave at each `await` of the command. */
  async askMeanwhile(query: Call): Promise<readonly Answer[]> {
    const asked: Array<Promise<Answer>> = []
    for (let turn = 0; turn < turnsBeside; turn++) {
      asked.push(this.ask(query))
      await Promise.resolve()
    }
    return Promise.all(asked)
  }
}
