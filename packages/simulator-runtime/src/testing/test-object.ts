import { cpSync, readdirSync, rmSync, statSync } from 'node:fs'
import { basename, join } from 'node:path'
import {
  addRetryHintIfImplementationError,
  assertNodeVersion,
  CallError,
  errorCodeOf,
  InstarError,
  isRevisionServedByTemporaryCode,
  omitUndefined,
  planLeavesStateUnchanged,
  type HostPlan,
  type Rollback,
  type StateMeta,
  toCallError
} from '@instar/formats'
import { resolveRealPath } from '@instar/disk'
import { shareDatabase } from '@instar/disk/level'
import {
  commitStatusMethodName,
  decodeValue,
  encodeValue,
  openSessionMethodName,
  parseSessionName
} from '../codec/index.js'
import type { Contract, StubOf } from '../contract/contract.js'
import type { ConfigValues } from '../definition/config.js'
import { HostRuntime } from '../host-runtime.js'
import type { HostCallRequest, HostRuntimeInit, HostStartupProgress, OutgoingCall } from '../host-types.js'
import {
  createSinglePeerMembership,
  encodeNetworkMembers,
  placeholderPeerId,
  type ClassMembers,
  type MemberWithGroups
} from '../members.js'
import { TransformRehearsal } from '../rehearse/transform-rehearsal.js'
import { mergeExampleConfigs } from './example-config.js'
import { runDueTimers } from './run-timers.js'
import type { TestBrowser } from './test-browser.js'
import {
  computeServedVersionsAfterUpgrade,
  TestHostPlanBuilder,
  type TestObjectServedVersions,
  type TestVersions
} from './test-plans.js'
import { createContractStub } from '../call/peer-calls.js'
import { toTestSeed } from '../call/random-stream.js'
import { compileCollections } from '../collections/collection-type.js'
import { listIndexDefinitions } from '../collections/catalog.js'

const testNetworkId = '0'.repeat(64)
const defaultCaller = 'test'
/** How long a test object waits for running calls to finish before it replaces its host. */
export const testDrainTimeoutMs = 1000
const cannotStartProgramMessage =
  'A test object does not start or upgrade programs: start one version yourself, and pass `programPort` and `start`.'

/** The input of {@link createTestObject}. */
export interface TestObjectInit {
  /**
   * Version 1, followed by the upgrades to versions 2, 3 and so on. An entry may be a class instead of an upgrade. That version is a patch
   * if it keeps the previous contract, or an extension if it adds to that contract.
   */
  readonly versions: TestVersions
  /** An empty directory. The test must remove it afterwards. */
  readonly directory: string
  /** The version with which a new state begins. Default: 1. */
  readonly start?: number
  /** The oldest version that a new object serves. Default: `start`. */
  readonly lowest?: number
  /** The operator's configuration values. Default: the `exampleConfig` of the classes. */
  readonly config?: ConfigValues
  /** If version `start` is a program: the port on 127.0.0.1 at which the test has started it. */
  readonly programPort?: number
  readonly durability?: 'os' | 'disk'
  readonly transformMs?: number
  /**
   * If set, a copy of the old state is kept until the upgrade is committed, so that `rollBack` can restore it. A twin upgrade needs no
   * copy, so none is made. With `ifNeeded`, the copy is also skipped for patches and extensions.
   */
  readonly keepBefore?: boolean | 'ifNeeded'
  readonly overrides?: Partial<
    Pick<
      HostRuntimeInit,
      | 'now'
      | 'random'
      | 'log'
      | 'outgoing'
      | 'peer'
      | 'limits'
      | 'onBroken'
      | 'onSimulationFailed'
      | 'onUnreadable'
      | 'onCallEnded'
      | 'onBuilding'
      | 'openState'
      | 'onTimers'
      | 'onStale'
      | 'deadlines'
    >
  >
}

/** Options of a call. By default, a call has a 5-second timeout and no session. */
export interface TestCall {
  /** The name that {@link TestObject.openSession} has returned for the same caller. */
  readonly session?: string | undefined
  readonly seq?: number
  readonly doneBelow?: number
  readonly isRepeat?: boolean | undefined
  readonly remainingMs?: number
  readonly caller?: string
  readonly signal?: AbortSignal
  /** The simulated HTTP client. It adds its headers to the call, and receives the response headers. */
  readonly browser?: TestBrowser | undefined
}

/** A member in {@link TestObject.setMembers}. By default, it is reachable and has no labels and no groups. */
export interface TestMember {
  readonly id: string
  readonly labels?: Readonly<Record<string, string>>
  readonly groups?: readonly string[]
  readonly isReachable?: boolean
}

/** Creates an object that runs the version `start` and serves no newer version. */
export function createTestObject(init: TestObjectInit): Promise<TestObject> {
  return TestObject.open(init)
}

/** An object that runs inside the test process. The test can call it, upgrade it, roll it back, restart it and crash it. */
export class TestObject {
  /** The progress reports of all hosts that this object has started. */
  readonly progress: HostStartupProgress[] = []
  /** The value of `ctx.id`. It is `overrides.peer` if that option is set, and otherwise the string `'self'`. */
  readonly id: string
  #members: readonly ClassMembers[]
  readonly #init: TestObjectInit
  readonly #plans: TestHostPlanBuilder
  readonly #config: ConfigValues
  #servedVersions: TestObjectServedVersions
  #directory: string
  #copies = 0
  readonly #crashedHosts: HostRuntime[] = []
  #meta!: StateMeta
  #host!: HostRuntime

  private constructor(init: TestObjectInit) {
    this.#init = { ...init, directory: resolveRealPath(init.directory) }
    this.id = init.overrides?.peer ?? placeholderPeerId
    this.#members = [createSinglePeerMembership(this.id)]
    this.#plans = new TestHostPlanBuilder(init)
    this.#config = init.config ?? mergeExampleConfigs(init.versions)
    const first = init.start ?? 1
    this.#servedVersions = {
      current: first,
      lowest: init.lowest ?? first,
      highest: first,
      onTrial: false,
      before: first
    }
    this.#directory = join(this.#init.directory, 'state-1')
  }

  /** Use {@link createTestObject}. @hidden */
  static async open(init: TestObjectInit): Promise<TestObject> {
    assertNodeVersion(process.versions.node)
    const object = new TestObject(init)
    object.#host = await object.#start()
    return object
  }

  get current(): number {
    return this.#servedVersions.current
  }

  get host(): HostRuntime {
    return this.#host
  }

  /** Returns a stub with the methods of one version, as a caller sees them. If `browser` is given, the calls carry its HTTP headers. */
  at<C extends Contract>(version: number, contract: C, browser?: TestBrowser): StubOf<C> {
    return createContractStub(contract, (method, args) => this.call(version, method, args, { browser }))
  }

  /** Makes a call with full control over its options. @throws CallError */
  async call(version: number, method: string, args: readonly unknown[], options: TestCall = {}): Promise<unknown> {
    const request: HostCallRequest = {
      revision: this.#plans.revisionOf(version),
      version,
      method,
      args: encodeValue(args),
      seq: options.seq ?? 1,
      doneBelow: options.doneBelow ?? 1,
      remainingMs: options.remainingMs ?? 5000,
      isRepeat: options.isRepeat,
      caller: options.caller ?? defaultCaller,
      signal: options.signal ?? new AbortController().signal,
      ...omitUndefined({ session: options.session })
    }
    const { browser } = options
    if (browser === undefined) return decodeValue(await this.#host.call(request))
    const now = this.#init.overrides?.now ?? (() => Date.now())
    const answer = await this.#host.call({ ...request, ...browser.toRequest() }).catch((thrown: unknown) => {
      browser.receiveError(toCallError(thrown), now())
      throw thrown
    })
    browser.receive(answer.head, now())
    return decodeValue(answer)
  }

  /** Given a call from another test object, returns this object's first version that has the called contract. @hidden */
  versionFor({ contractId }: OutgoingCall): number | undefined {
    return this.#plans.findRevisionByContractId(contractId)
  }

  /** Whether the object currently serves this version's contract. Serving begins with `introduce` or an upgrade, and ends with `retire`. */
  serves(version: number): boolean {
    const { lowest, highest } = this.#servedVersions
    return version >= this.#plans.revisionOf(lowest) && this.#plans.revisionOf(version) <= highest
  }

  /**
   * Handles a call from another test object, whose id is `from`. To connect test objects, call this method from the sender's
   * `overrides.outgoing`.
   * @throws CallError
   */
  async answer({ request, ...call }: OutgoingCall, from: string): Promise<Uint8Array> {
    const revision = this.#plans.findRevisionByContractId(call.contractId)
    if (revision === undefined)
      throw new CallError('UnknownClass', {
        message: `no version of this object has the called contract of ${call.className}`
      })
    const isProvisional = (): boolean =>
      isRevisionServedByTemporaryCode(revision, this.#plans.revisionOf(this.current), this.#servedVersions.onTrial)
    const wasProvisional = isProvisional()
    if (call.method === commitStatusMethodName) return encodeValue(!wasProvisional)
    try {
      return await this.#host.call({
        ...call,
        seq: 0,
        doneBelow: 0,
        ...request,
        version: revision,
        revision,
        caller: from
      })
    } catch (thrown) {
      const error = toCallError(thrown)
      throw wasProvisional || isProvisional() ? addRetryHintIfImplementationError(error) : error
    }
  }

  /**
   * Sets the result of `ctx.members(contract)`. At first, this object is the only member of every class. Call {@link TestObject.runTimers} afterwards
   * to run the method `onMembersChanged`.
   */
  setMembers({ name }: Contract, members: readonly TestMember[]): void {
    const own = this.#init.versions.map(each => (each.instar === 'class' ? each : each.to).contract.name)
    this.setClasses([
      { names: own.includes(name) ? own : [name], members: members.map(toMemberWithGroups) },
      ...this.#members
    ])
  }

  /** Replaces the members of all classes. @hidden */
  setClasses(classes: readonly ClassMembers[]): void {
    this.#members = classes
    this.#host.setMembers(encodeNetworkMembers(this.#members))
  }

  /**
   * Runs all timers that are due according to `overrides.now`. A test object never runs timers by itself.
   *
   * @throws CallError the first error that would make a peer retry
   */
  runTimers(): Promise<void> {
    return runDueTimers(this.#host, this.#init.overrides?.now ?? (() => Date.now()))
  }

  /** Opens a session. The commands of a session are numbered from 1 (§12). */
  async openSession(caller = defaultCaller, isAdmitted = false): Promise<string> {
    return parseSessionName(
      await this.call(this.#servedVersions.current, openSessionMethodName, [isAdmitted], { caller })
    )
  }

  /**
   * Starts to serve all versions up to `version` through simulation objects, without upgrading to them. Resolves when the new versions can
   * be called.
   */
  async introduce(version: number): Promise<StateMeta> {
    await this.beginToIntroduce(version)
    return this.#waitForTwinStates()
  }

  /** Like {@link introduce}, but does not wait until the new states of twin upgrades are built. `host.built()` waits for them. */
  beginToIntroduce(version: number): Promise<StateMeta> {
    return this.#switchHost({ highest: Math.max(this.#servedVersions.highest, version) })
  }

  /** Stops serving this version and all newer ones. This undoes `introduce`, so the object must not have upgraded to the version yet. */
  withdraw(version: number): Promise<StateMeta> {
    return this.#switchHost({ highest: Math.min(this.#servedVersions.highest, version - 1) })
  }

  /**
   * Builds the new state for the upgrade to this version in advance, as far as that is possible while calls continue. {@link upgrade} uses
   * the result.
   * @param isRehearsed whether the last {@link rehearse} has passed. Only the entries that have changed since then need a check
   */
  prepare(version: number, signal: AbortSignal = new AbortController().signal, isRehearsed = false): Promise<void> {
    return this.#prepareFor(
      this.#plans.buildPlan(computeServedVersionsAfterUpgrade(this.#servedVersions, version)),
      signal,
      isRehearsed
    )
  }

  /** Copies the current state, and prepares a test of the upgrade on this copy. */
  async rehearse(version: number): Promise<TransformRehearsal> {
    const to = join(this.#init.directory, `copy-${++this.#copies}`)
    const { signal } = new AbortController()
    this.#host.noteWrites(true)
    await shareDatabase(this.#directory, to, `${to}-tables`)
    const plan = this.#plans.buildPlan(computeServedVersionsAfterUpgrade(this.#servedVersions, version))
    const steps = plan.steps.filter(step => step.to > this.#servedVersions.current)
    const rehearsal = new TransformRehearsal({
      plan,
      ...(planLeavesStateUnchanged({ steps }) && { running: this.#plans.buildPlan(this.#servedVersions) }),
      ...this.#plans.buildRollbackPlan(version, this.#servedVersions),
      network: testNetworkId,
      load: ref => this.#plans.load(ref),
      stateDirectory: to,
      random: Math.random,
      onProgress: () => undefined,
      signal
    })
    await rehearsal.load()
    return rehearsal
  }

  /** Upgrades through all versions up to `version` in one operation. */
  upgrade(version = this.#servedVersions.current + 1): Promise<StateMeta> {
    return this.#switchHost(computeServedVersionsAfterUpgrade(this.#servedVersions, version))
  }

  /**
   * Rolls back to `version`, the version before the upgrade. By default, this needs the copy of the old state that the option `keepBefore`
   * creates. A twin upgrade, a patch and an extension need no such copy.
   * @param by overrides the default: `transform` runs the upgrade's reverse transform, and `copy` restores a retained copy of the old state
   */
  rollBack(version: number, by?: 'transform' | 'copy'): Promise<StateMeta> {
    // A real peer stops serving the newer version after a rollback with a reverse transform, or if it has no future simulation object.
    const keepsNewer = by === undefined && this.#plans.canServeEarly(version + 1)
    return this.#switchHost(
      { current: version, onTrial: false, ...(!keepsNewer && { highest: version }) },
      by ?? this.#plans.selectRollbackMode(version + 1)
    )
  }

  /** Ends the trial. After that, the upgrade cannot be rolled back. */
  commit(): Promise<StateMeta> {
    return this.#switchHost({ onTrial: false })
  }

  /** Lets the retained states of earlier versions expire. Resolves when the sweeps that have waited for them have ended. */
  async sweep(): Promise<void> {
    await this.#host.keepStates([])
    await this.#host.swept()
  }

  /** Stops serving this version and all older ones. */
  retire(version: number): Promise<StateMeta> {
    return this.#switchHost({ lowest: Math.max(this.#servedVersions.lowest, version + 1), onTrial: false })
  }

  /** Closes the host normally and starts a new one. */
  async restart(): Promise<StateMeta> {
    await this.#host.drain(testDrainTimeoutMs)
    await this.#host.close()
    this.#host = await this.#start()
    return this.#waitForTwinStates()
  }

  /** Simulates SIGKILL: abandons the host without closing it, and starts a new host on a copy of the current files. */
  async crash(): Promise<StateMeta> {
    this.#crashedHosts.push(this.#host)
    const copy = join(this.#init.directory, `state-${this.#crashedHosts.length + 1}`)
    copyCrashConsistently(this.#directory, copy)
    this.#directory = copy
    this.#host = await this.#start()
    return this.#waitForTwinStates()
  }

  /** Closes the current host and any hosts that `crash` left behind. */
  async close(): Promise<void> {
    for (const each of [this.#host, ...this.#crashedHosts]) await each.close()
  }

  async #prepareFor(plan: HostPlan, signal: AbortSignal, isRehearsed = false): Promise<void> {
    const next = this.#init.versions[plan.object.version - 1]
    const { collections } = (next?.instar === 'upgrade' ? next.to : next) ?? {}
    const indexes = collections && listIndexDefinitions(compileCollections(collections))
    return this.#host.prepare({ plan, indexes, isRehearsed }, signal)
  }

  async #callItself(call: OutgoingCall): Promise<Uint8Array> {
    if (call.peer !== this.id) throw new Error('there is no other peer in this test')
    return this.answer(call, this.id)
  }

  async #start(rollBack?: Rollback['by'], from?: number): Promise<HostRuntime> {
    const outgoing = this.#init.overrides?.outgoing ?? (call => this.#callItself(call))
    const plan = this.#plans.buildPlan(this.#servedVersions, rollBack, from)
    const random = this.#init.overrides?.random
    const next: HostRuntime = new HostRuntime({
      plan,
      network: testNetworkId,
      load: ref => this.#plans.load(ref),
      stateDirectory: this.#directory,
      peer: this.id,
      members: encodeNetworkMembers(this.#members),
      config: this.#config,
      now: () => Date.now(),
      random: Math.random,
      createSeed: random && (() => toTestSeed(random())),
      log: { info: () => undefined, warn: () => undefined },
      onProgress: step => this.progress.push(step),
      ...this.#init.overrides,
      // After a simulated crash the old host still runs, so block its outgoing calls as if it were dead.
      outgoing: call => (this.#crashedHosts.includes(next) ? new Promise(() => undefined) : outgoing(call))
    })
    if (plan.object.program !== undefined && plan.object.port === undefined)
      throw new InstarError('BadInput', cannotStartProgramMessage)
    await next.load()
    this.#meta = await next.open(new AbortController().signal)
    return next
  }

  async #switchHost(to: Partial<TestObjectServedVersions>, rollBack?: Rollback['by']): Promise<StateMeta> {
    const last = this.#servedVersions
    if ((to.current ?? last.current) !== last.current && this.#plans.buildPlan(last).object.program !== undefined)
      throw new InstarError('BadInput', cannotStartProgramMessage)
    const plan = this.#plans.buildPlan({ ...last, ...to }, rollBack, last.current)
    this.#servedVersions = { ...last, ...to }
    const taken = (await this.#host.takeOver(plan))?.meta
    if (taken !== undefined) return (this.#meta = taken)
    try {
      await this.#prepareFor(plan, new AbortController().signal)
    } catch (error) {
      this.#servedVersions = last
      this.#host.resumeAfterFailedSwitch()
      throw error
    }
    await this.#host.drain(testDrainTimeoutMs)
    await this.#host.close()
    try {
      this.#host = await this.#start(rollBack, last.current)
    } catch (error) {
      // If the new host fails, start the previous version again, as a peer does.
      this.#servedVersions = last
      this.#host = await this.#start()
      throw error
    }
    return this.#meta
  }

  async #waitForTwinStates(): Promise<StateMeta> {
    await this.#host.built()
    return this.#meta
  }
}

function toMemberWithGroups(member: TestMember): MemberWithGroups {
  return { labels: {}, groups: [], isReachable: true, ...member }
}

/**
 * Copies the directory of a running host, as a kill would leave it. The copy is synchronous, so the host cannot begin another step
 * meanwhile. It could otherwise export a state, and delete it from the database, between the copies of those two files.
 *
 * LevelDB's threads do go on. So the copy starts again if one of its files has changed.
 */
function copyCrashConsistently(from: string, to: string): void {
  const listSizes = (): string =>
    readdirSync(from)
      .map(name => `${name} ${statSync(join(from, name), { throwIfNoEntry: false })?.size}`)
      .join()
  for (;;) {
    const before = listSizes()
    rmSync(to, { recursive: true, force: true })
    try {
      // Opening and closing `LOCK` would release this process's lock on the database.
      cpSync(from, to, { recursive: true, filter: path => basename(path) !== 'LOCK' })
      if (listSizes() === before) return
    } catch (error) {
      if (errorCodeOf(error) !== 'ENOENT') throw error
    }
  }
}
