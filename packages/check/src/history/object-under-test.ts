import { InstarError, messageOf } from '@instar/formats'
import { runAsVersion } from '@instar/sandbox/confinement'
import { DeadlineScheduler, type SimulationObjectFailure } from '@instar/simulator-runtime/internal'
import { createTestObject, TestBrowser, type TestObject } from '@instar/simulator-runtime/testing'
import { createViolationError } from '../violation.js'
import {
  captureCallResponse,
  createPeerCallUnsupportedError,
  isErrorResponse,
  listMembersForSingleNodeTest,
  type CallResponse,
  type TestRequestContext
} from '../reference/reference-object.js'
import type { MemoryState, StateViews } from '../reference/memory-state.js'
import type { ReferenceModel } from '../reference/reference-model.js'
import {
  classOfRevision,
  collectionsOfVersion,
  findReverseTransformDefinition,
  hasLosslessRollback,
  revisionOfVersion,
  validateContractSequence,
  type VersionDefinitions,
  type VersionsUnderTest
} from '../versions.js'
import { instrumentVersions } from './instrument.js'
import { ExecutionRecorder } from './execution-recorder.js'
import type { LifecycleEvent, VersionLifecycle } from './steps.js'
import type { CheckedCall } from '../reference/calls.js'
import { StoredStateReader } from './stored-state.js'

/** Identifies a command in the session of its caller. A call with the same id is a retry (§12). */
export interface CommandId {
  readonly caller: string
  readonly session: string
  readonly seq: number
}

const concurrentQueryCount = 24

/**
 * Limits that are relaxed for the check, because it does not treat large results as mistakes. The outbox is unlimited, because
 * the check never delivers the queued calls.
 */
const relaxedLimits = {
  keptAnswerBytesMax: Infinity,
  outboxCallsMax: Infinity,
  outboxCallsPerPeerMax: Infinity,
  outboxBytesMax: Infinity
}

/** The longest delay of a timer. */
const neverMs = 2 ** 31 - 1

/** The real code of all versions, running on a real database. The check controls the clock, the random numbers and the callers. */
export class ObjectUnderTest {
  readonly recorder = new ExecutionRecorder()
  readonly stored = new StoredStateReader()
  readonly failures: SimulationObjectFailure[] = []
  /** The time, the seed and the caller of the next calls. */
  moment: TestRequestContext
  readonly #lineage: VersionsUnderTest
  readonly #versions: VersionDefinitions
  readonly #lastIds = new Map<string, CommandId>()
  #object: TestObject | undefined
  #life: VersionLifecycle | undefined
  #runningCalls = 0
  #calls = 0

  constructor(lineage: VersionsUnderTest, moment: TestRequestContext) {
    this.#lineage = lineage
    this.#versions = instrumentVersions(lineage, this.recorder)
    this.moment = moment
  }

  get object(): TestObject {
    return this.#object as TestObject
  }

  /** The total number of the object's timers and queued calls to other peers. */
  get scheduled(): number {
    const { host } = this.object
    return (host.timers()?.count ?? 0) + host.stats().outbox.waiting
  }

  get calls(): number {
    return this.#calls
  }

  /**
   * Starts the object in `directory`.
   * @param state replaces the initial state of version 1
   * @throws ViolationError if the code does not start
   */
  async start(
    directory: string,
    life: VersionLifecycle,
    callers: ReadonlySet<string>,
    state: MemoryState | undefined
  ): Promise<void> {
    const gap = validateContractSequence(this.#lineage)
    if (gap !== undefined) throw createViolationError('load', gap)
    const [first] = this.#versions
    const { initialize } = first
    const restore = (view: StateViews['state'], collections: StateViews['collections']) =>
      state?.writeTo({ state: view, collections }, collectionsOfVersion(this.#lineage, 1))
    if (state !== undefined) Object.assign(first, { initialize: restore })
    this.#life = life
    const create = () =>
      createTestObject({
        versions: this.#versions,
        directory,
        start: life.current,
        lowest: life.low,
        keepBefore: 'ifNeeded',
        transformMs: neverMs,
        overrides: {
          // The host's clock stands still, because a timeout would make the verdict depend on the machine. The supervisor ends a hang.
          deadlines: new DeadlineScheduler(() => 0),
          peer: classOfRevision(this.#lineage, 1).members[0],
          now: () => this.moment.now,
          random: () => (this.#runningCalls > 0 ? this.moment.seed : Math.random()),
          // Fail every outgoing call, even one to the node's own id, because the reference model, which predicts the responses, does not
          // deliver calls either.
          outgoing: () => Promise.reject(createPeerCallUnsupportedError()),
          limits: relaxedLimits,
          onSimulationFailed: failed => this.failures.push(failed),
          openState: this.stored.open
        }
      })
    this.#object = await runAsVersion(life.current, () => reportErrorsAsViolations(create))
    Object.assign(first, { initialize })
    this.#object.setClasses(listMembersForSingleNodeTest(classOfRevision(this.#lineage, 1)))
    for (const caller of callers)
      this.#lastIds.set(caller, { caller, session: await this.#object.openSession(caller), seq: 0 })
  }

  async close(): Promise<void> {
    await this.#object?.close()
  }

  /** Replaces the definitions by newly loaded ones. The object reads them at its next start. */
  replaceCode(lineage: VersionsUnderTest): void {
    for (const [i, definition] of instrumentVersions(lineage, this.recorder).entries())
      Object.assign(this.#versions[i] as object, definition)
  }

  nextCommandId(): CommandId {
    const last = this.#lastIds.get(this.moment.caller) as CommandId
    const id = { ...last, seq: last.seq + 1 }
    this.#lastIds.set(id.caller, id)
    return id
  }

  /** Makes a call. If the author's code throws, the error response names the method that threw. */
  async call({ version, method, args }: CheckedCall, id?: CommandId): Promise<CallResponse> {
    this.#calls++
    this.#runningCalls++
    const { caller, headers } = this.moment
    const browser = headers && new TestBrowser(headers)
    // Once a newer version has taken part, its code or its data may be the cause of a hang.
    const newest = Math.max(this.#life?.high ?? version, this.#life?.reached ?? version)
    const call = () => captureCallResponse(this.object.call(version, method, args, { caller, browser, ...id }))
    const response = await runAsVersion(newest, call, method)
    this.#runningCalls--
    if (!isErrorResponse(response) || response.code !== 'OutOfContract') return response
    return { ...response, message: this.recorder.describeErrorOrigin(response.message) ?? response.message }
  }

  /** Sends a query repeatedly while a command runs, once per microtask, so that a query can run at each `await` of the command. */
  async queryConcurrently(query: CheckedCall): Promise<readonly CallResponse[]> {
    const asked: Array<Promise<CallResponse>> = []
    for (let turn = 0; turn < concurrentQueryCount; turn++) {
      asked.push(this.call(query))
      await Promise.resolve()
    }
    return Promise.all(asked)
  }
}

/** The models that predict the correct responses: one for the current state, and one for the state before the last upgrade. */
export interface ReferenceModels {
  now: ReferenceModel | undefined
  before: ReferenceModel | undefined
}

interface ApplyLifecycleEventInit {
  readonly lineage: VersionsUnderTest
  readonly life: VersionLifecycle
  readonly object: TestObject
  readonly references: ReferenceModels
  readonly forget: () => void
  readonly reload: () => Promise<void>
}

/** Applies an event to the tested object, and to the models that predict its responses. @throws ViolationError if the object fails */
export function applyLifecycleEvent(step: LifecycleEvent, init: ApplyLifecycleEventInit): Promise<void> {
  return reportErrorsAsViolations(() => applyEvent(step, init))
}

async function applyEvent(step: LifecycleEvent, init: ApplyLifecycleEventInit): Promise<void> {
  const { lineage, life, object, references } = init
  const { high, low, current } = life
  if (step.event === 'upgrade') references.before = references.now?.copy()
  life.apply(step)

  const drop = (version: number): void => {
    const revision = revisionOfVersion(lineage, version)
    const isServed = lineage.revisions.some((each, i) => each === revision && life.serves(i + 1))
    if (!isServed) references.now?.drop(revision)
  }
  /** Starts predicting responses for the versions that the object has just begun to serve. */
  const introduceAbove = async (below: number): Promise<void> => {
    for (let version = below + 1; version <= life.high; version++) {
      await references.now?.introduce(revisionOfVersion(lineage, version))
    }
  }

  switch (step.event) {
    case 'introduce':
      await object.introduce(life.high)
      return introduceAbove(high)
    case 'withdraw':
      await object.withdraw(high)
      drop(high)
      return
    case 'upgrade':
      // First stop serving the old versions that the object could no longer serve after the upgrade.
      if (life.low > low) await object.retire(life.low - 1)
      await object.upgrade(life.current)
      if (step.by > 1) await object.commit()
      await introduceAbove(high)
      for (let version = low; version < life.low; version++) drop(version)
      return
    case 'rollBack':
      if (findReverseTransformDefinition(lineage.versions[current - 1]) !== undefined) {
        await object.rollBack(life.current, 'transform')
        // The reverse transform keeps the old version's data, so drop only the predictions for the newer versions.
        for (let version = life.high + 1; version <= high; version++) drop(version)
        return
      }
      await object.rollBack(life.current)
      // The rollback restores a copy of the old state, so the changes made during the trial are lost (§8, `back: copy`).
      if (!lineage.versions.slice(life.current, current).every(hasLosslessRollback)) {
        references.now = references.before
        init.forget()
      }
      for (let version = life.high + 1; version <= high; version++) drop(version)
      return introduceAbove(life.current)
    case 'commit':
      await object.commit()
      return
    case 'retire':
      await object.retire(low)
      drop(low)
      return
    case 'restart':
    case 'crash':
      await init.reload()
      await object[step.event]()
  }
}

/** Runs a function, and rethrows an `InstarError` from the tested object as a `ViolationError`, which blames the checked code. */
export async function reportErrorsAsViolations<T>(run: () => Promise<T>): Promise<T> {
  try {
    return await run()
  } catch (error) {
    if (!(error instanceof InstarError)) throw error
    const kind = error.code.startsWith('Transform') ? 'transform' : 'load'
    throw createViolationError(kind, messageOf(error))
  }
}
