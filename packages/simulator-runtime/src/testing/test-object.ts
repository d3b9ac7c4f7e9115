import { assertNodeVersion, defined, type StateMeta, type WayBack } from '@instar/core'
import { cp, readdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { decodeValue, encodeValue, openSessionMethod, parseSessionName } from '../codec/index.js'
import type { Contract, StubOf } from '../contract/contract.js'
import type { ConfigValues } from '../definition/config.js'
import { createHostRuntime } from '../host/create-host-runtime.js'
import type { CopiedState } from '../host/rehearse/copy-state.js'
import { createTransformRehearsal, type TransformRehearsal } from '../host/rehearse/transform-rehearsal.js'
import type { CallRequest, HostRuntime, HostRuntimeInit, StateProgress } from '../host/host-runtime.js'
import { exampleConfigOf } from './example-config.js'
import { runTimers } from './run-timers.js'
import { afterUpgrade, createTestPlans, type ServedVersions, type TestVersions } from './test-plans.js'
import { testProgram } from './test-program.js'

const network = '0'.repeat(64)
const defaultCaller = 'test'

/** The input of {@link createTestObject}. */
export interface TestObjectInit {
  /**
   * Version 1, followed by the upgrades to versions 2, 3 and so on. If an entry is a class instead of an upgrade, it is a patch: a new
   * class with the same contract.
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
   * Keeps a copy of the old state until an upgrade is committed, so that `goBack` can restore it. Twins need no copy. `ifNeeded` also skips
   * the copy for patches.
   */
  readonly keepBefore?: boolean | 'ifNeeded'
  readonly overrides?: Partial<
    Pick<
      HostRuntimeInit,
      | 'now'
      | 'random'
      | 'log'
      | 'outgoing'
      | 'limits'
      | 'onBroken'
      | 'onSimulationFailed'
      | 'onUnreadable'
      | 'onBuilding'
      | 'openState'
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
}

/** An object that runs inside the test process. The test can call it, upgrade it, roll it back, restart it and crash it. */
export interface TestObject {
  readonly current: number
  /** Returns the methods of one version, as a caller sees them. */
  at<C extends Contract>(version: number, contract: C): StubOf<C>
  /** Makes a call with full control over its options. @throws CallError */
  call(version: number, method: string, args: readonly unknown[], options?: TestCall): Promise<unknown>
  /**
   * Runs all timers that are due according to `overrides.now`. A test object never runs timers by itself.
   *
   * @throws CallError the first error that would make a peer retry
   */
  runTimers(): Promise<void>
  /** Opens a session. The commands of a session are numbered from 1 (§12). */
  openSession(caller?: string): Promise<string>
  /** Serves all versions up to `version`, without upgrading to them. Resolves when the new versions can be called. */
  introduce(version: number): Promise<StateMeta>
  /** Like {@link introduce}, but does not wait until the states of twins are built. `host.built()` waits for them. */
  beginToIntroduce(version: number): Promise<StateMeta>
  /** Stops serving a version to which the object has not upgraded. */
  withdraw(version: number): Promise<StateMeta>
  /** Builds as much as possible of the state for the upgrade to this version, while calls continue. {@link upgrade} uses the result. */
  prepare(version: number, signal?: AbortSignal): Promise<void>
  /** Copies the current state, and prepares a test of the upgrade on this copy. */
  rehearse(version: number): Promise<{ readonly copied: CopiedState; readonly rehearsal: TransformRehearsal }>
  /** Upgrades through all versions up to `version` in one operation. */
  upgrade(version?: number): Promise<StateMeta>
  /**
   * Rolls back to the version before the upgrade. This needs `keepBefore`, unless the upgrade is a twin or a patch. Pass `transform` to use
   * the upgrade's reverse transform instead.
   */
  goBack(version: number, by?: 'transform'): Promise<StateMeta>
  /** Ends the trial. After that, the upgrade cannot be rolled back. */
  commit(): Promise<StateMeta>
  /** Stops serving this version and all older ones. */
  retire(version: number): Promise<StateMeta>
  /** Closes the host normally and starts a new one. */
  restart(): Promise<StateMeta>
  /** Simulates SIGKILL: leaves the host as it is, and starts a new one on a copy of the current files. */
  crash(): Promise<StateMeta>
  /** Closes the current host and any hosts that `crash` left behind. */
  close(): Promise<void>
  readonly host: HostRuntime
  readonly progress: readonly StateProgress[]
}

/** Creates an object that runs the version `start` and serves no newer version. */
export async function createTestObject(init: TestObjectInit): Promise<TestObject> {
  assertNodeVersion(process.versions.node)
  const plans = createTestPlans({
    versions: init.versions,
    durability: init.durability ?? 'os',
    transformMs: init.transformMs ?? 10_000,
    keepBefore: init.keepBefore ?? false
  })
  const config = init.config ?? exampleConfigOf(init.versions)
  const first = init.start ?? 1
  let servedVersions: ServedVersions = {
    current: first,
    lowest: init.lowest ?? first,
    highest: first,
    onTrial: false,
    before: first
  }
  let directory = join(init.directory, 'state-1')
  let copies = 0
  const progress: StateProgress[] = []
  const dropped: HostRuntime[] = []
  let meta: StateMeta
  let host = await start()

  const outgoing = init.overrides?.outgoing ?? (() => Promise.reject(new Error('there is no other peer in this test')))

  async function start(goBack?: WayBack['by']): Promise<HostRuntime> {
    const next: HostRuntime = createHostRuntime({
      plan: plans.planOf(servedVersions, goBack),
      network,
      load: ref => plans.load(ref),
      stateDirectory: directory,
      config,
      programs: testProgram(init.versions, init.programPort),
      now: () => Date.now(),
      random: Math.random,
      log: { info: () => undefined, warn: () => undefined },
      onProgress: step => progress.push(step),
      ...init.overrides,
      // After a simulated crash the old host still runs, so block its outgoing calls as if it were dead.
      outgoing: call => (dropped.includes(next) ? new Promise(() => undefined) : outgoing(call))
    })
    await next.load()
    meta = await next.open(new AbortController().signal)
    return next
  }

  async function switchHost(to: Partial<ServedVersions>, goBack?: WayBack['by']): Promise<StateMeta> {
    const last = servedVersions
    servedVersions = { ...last, ...to }
    const taken = (await host.takeOver(plans.planOf(servedVersions, goBack)))?.meta
    if (taken !== undefined) return (meta = taken)
    try {
      await host.prepare(plans.planOf(servedVersions, goBack), new AbortController().signal)
    } catch (error) {
      servedVersions = last
      throw error
    }
    await host.drain(1000)
    await host.close()
    try {
      host = await start(goBack)
    } catch (error) {
      // If the new host fails, start the previous version again, as a peer does.
      servedVersions = last
      host = await start()
      throw error
    }
    return meta
  }

  async function served(switched: Promise<StateMeta>): Promise<StateMeta> {
    await switched
    await host.built()
    return meta
  }

  const upTo = (version: number): Partial<ServedVersions> => ({ highest: Math.max(servedVersions.highest, version) })

  const call: TestObject['call'] = async (version, method, args, options = {}) => {
    const request: CallRequest = {
      revision: plans.revisionOf(version),
      version,
      method,
      args: encodeValue(args),
      seq: options.seq ?? 1,
      doneBelow: options.doneBelow ?? 1,
      remainingMs: options.remainingMs ?? 5000,
      isRepeat: options.isRepeat,
      caller: options.caller ?? defaultCaller,
      signal: options.signal ?? new AbortController().signal,
      ...defined({ session: options.session })
    }
    return decodeValue(await host.call(request))
  }

  return {
    get current() {
      return servedVersions.current
    },
    get host() {
      return host
    },
    progress,
    call,
    at: <C extends Contract>(version: number, contract: C) =>
      Object.fromEntries(
        Object.keys(contract.methods).map(name => [name, (...args: unknown[]) => call(version, name, args)])
      ) as unknown as StubOf<C>,
    runTimers: () => runTimers(host, init.overrides?.now ?? (() => Date.now())),
    openSession: async (caller = defaultCaller) =>
      parseSessionName(await call(servedVersions.current, openSessionMethod, [], { caller })),
    introduce: version => served(switchHost(upTo(version))),
    beginToIntroduce: version => switchHost(upTo(version)),
    withdraw: version => switchHost({ highest: Math.min(servedVersions.highest, version - 1) }),
    rehearse: async version => {
      const to = join(init.directory, `copy-${++copies}`)
      const { signal } = new AbortController()
      const copied = await host.copyState(to, { signal, onProgress: () => undefined })
      const rehearsal = createTransformRehearsal({
        plan: plans.planOf(afterUpgrade(servedVersions, version)),
        ...plans.backFrom(version, servedVersions),
        network,
        load: ref => plans.load(ref),
        stateDirectory: to,
        random: Math.random,
        onProgress: () => undefined,
        signal
      })
      await rehearsal.load()
      return { copied, rehearsal }
    },
    prepare: (version, signal = new AbortController().signal) =>
      host.prepare(plans.planOf(afterUpgrade(servedVersions, version)), signal),
    upgrade: (version = servedVersions.current + 1) => switchHost(afterUpgrade(servedVersions, version)),
    goBack: (version, by) =>
      switchHost(
        // After a rollback with a reverse transform, stop serving the newer version, as a real peer does.
        { current: version, onTrial: false, ...defined({ highest: by === undefined ? undefined : version }) },
        by ?? plans.backOf(version + 1)
      ),
    commit: () => switchHost({ onTrial: false }),
    retire: version => switchHost({ lowest: Math.max(servedVersions.lowest, version + 1), onTrial: false }),
    restart: async () => {
      await host.drain(1000)
      await host.close()
      host = await start()
      return served(Promise.resolve(meta))
    },
    crash: async () => {
      dropped.push(host)
      const copy = join(init.directory, `state-${dropped.length + 1}`)
      await copyAtRest(directory, copy)
      directory = copy
      host = await start()
      return served(Promise.resolve(meta))
    },
    close: async () => {
      for (const each of [host, ...dropped]) await each.close()
    }
  }
}

/** Copies a directory. If LevelDB adds or removes files in the meantime, it starts again. */
async function copyAtRest(from: string, to: string): Promise<void> {
  for (;;) {
    const before = await readdir(from)
    await rm(to, { recursive: true, force: true })
    const gone = await cp(from, to, { recursive: true }).catch((error: unknown) => {
      if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error
      return 'a file'
    })
    if (gone === undefined && (await readdir(from)).join() === before.join()) return
  }
}
