import {
  CallError,
  invariant,
  listPlanPrograms,
  listProgramBundles,
  listProgramProcesses,
  listRequiredConfigNames,
  mainEndpointName,
  mainProcessOf,
  omitUndefined,
  readyCheckTimeoutMs,
  type HostPlan,
  type ObjectPlan,
  type ProgramPlan
} from '@instar/formats'
import { type BoundEndpoint, ProgramGate, type ServiceExit, usesSecondaryPorts } from '@instar/driver'
import { toStateDatabaseError } from '@instar/simulator-runtime/peer'
import { ProgramDatabases } from '../databases/databases.js'
import {
  isStateInDataFolder,
  moveStateIntoDataFolder,
  runStepsWithDiskFullRetry,
  type StateMoveRequest
} from '../files/data-folder.js'
import { assertStateComplete, recordStateParts } from '../files/state-parts.js'
import { selectDeclaredConfig } from '../launch/command-line.js'
import type { ProgramEnvironment, ProgramJob } from '../launch/environment.js'
import { findProcessLabel, prepareVolumes, withTransformTimeout } from '../launch/job.js'
import { assertLaunchable } from '../launch/launch.js'
import { assertPortsFree } from '../network/ports.js'
import { assertPrivateNetworkAvailable } from '../network/program-network.js'
import { canServeRequests, decideRestartScope, hasRunningProcess } from '../supervisor/queries.js'
import { DrainingRelease, type ReleaseDrainOptions } from './leaving-release.js'
import { runMigrations, selectMigrationCommand, type MigrationCommand, type MigrationResult } from './migrations.js'
import { ProgramProcesses, type CheckName, type ReadyProcess } from './program-processes.js'
import type { ProgramWatchdog } from './program-watchdog.js'
import type { ReadinessFailure } from './readiness.js'

/** The crash of one process of a program. */
export interface ProcessCrash {
  readonly exit: Pick<ServiceExit, 'cause' | 'process' | 'crash'>
  readonly version: number
  /** Returns true while the process is still down, unless the peer has stopped the program. */
  readonly isMissing: () => boolean
}

/** One run of a program. It lasts from the moment when all its processes are up until one of them exits. */
export interface RunningProgram {
  readonly job: ProgramJob
  readonly processes: ProgramProcesses
  /** The port at which the host process, which runs the translators, reaches the main endpoint. */
  readonly port: number | undefined
  /** Aborts when any process has exited, or is being stopped. */
  readonly over: AbortSignal
}

interface CurrentProgram extends RunningProgram {
  readonly key: string
  readonly end: () => void
  /** Aborts when the next release of an overlap has taken over. The watchdog then stops checking this release. */
  readonly replaced: AbortController
}

type StartingProgram = Pick<CurrentProgram, 'key' | 'processes' | 'replaced'>

/** The next release of an overlap. */
interface NextRelease {
  /** The name of the state on which the current release runs. */
  readonly currentSpace: string
  ready?: CurrentProgram
}

/**
 * Starts and stops the program of one environment. Call one method at a time.
 *
 * During an overlap, two releases run. First the next release starts *beside* the current one. After `handOver`, it is the current one, and
 * the old release is *leaving*. Only the current release gets new requests and health checks, and only its exit counts as a crash.
 */
export class ProgramRunner {
  readonly gate = new ProgramGate()
  readonly environment: ProgramEnvironment
  /** Called before a program starts and when its configuration changes, so that the peer can update its listeners. */
  onEndpoints: ((program: ProgramPlan, endpoints: readonly BoundEndpoint[]) => Promise<void>) | undefined
  /** Called when a process has crashed. */
  onEnded: ((crash: ProcessCrash) => void) | undefined
  /** Called when the old release of an overlap has exited. */
  onLeft: (() => void) | undefined
  /** Set while a rehearsal runs. The rehearsal uses the unfinished snapshots that were prepared for the upgrade to `version`. */
  rehearsal: { readonly version: number; readonly end: AbortController; readonly ended: Promise<unknown> } | undefined
  readonly #watchdog: ProgramWatchdog | undefined
  /** Caches the folders of verified bundles, so that a switch need not verify them again while calls wait. */
  readonly #folders = new Map<string, string>()
  #current: CurrentProgram | undefined
  #beside: NextRelease | undefined
  #leaving: DrainingRelease | undefined
  /** The plan for which `release` last let requests through the gate. */
  #released: HostPlan | undefined
  /** The processes that the operator wants to restart. */
  readonly #restarts: string[] = []

  constructor(environment: ProgramEnvironment, watchdog?: ProgramWatchdog) {
    this.environment = environment
    this.#watchdog = watchdog
  }

  /** The program that was started last, or undefined if the peer has stopped it. It may have exited by itself. */
  get started(): RunningProgram | undefined {
    return this.#current
  }

  /** The current program, if all its processes are running. */
  get running(): RunningProgram | undefined {
    return this.#current?.over.aborted === false ? this.#current : undefined
  }

  /** A sentence for `instar status`, while the old release of an overlap still runs. */
  get leavingStatus(): string | undefined {
    return this.#leaving?.describe()
  }

  /** Whether any process of the program still runs. */
  get hasSurvivors(): boolean {
    return this.#current !== undefined && hasRunningProcess(this.#current.processes.state)
  }

  /** Whether all processes that receive requests through the peer are running. */
  get takesCalls(): boolean {
    return this.#current !== undefined && canServeRequests(this.#current.processes.state)
  }

  /** Creates the job that runs the commands of one version, with the given limits and configuration values. */
  createJob(
    { version, program }: Pick<ObjectPlan, 'version'> & { readonly program: ProgramPlan },
    { limits, values, signal }: Pick<ProgramJob, 'limits' | 'values' | 'signal'>
  ): ProgramJob {
    const { environment } = this
    const folderOf = async (bundle: string): Promise<string> =>
      this.#folders.get(bundle) ?? environment.folderOf(bundle)
    const endpoints = this.#createEndpointBinder({ program, values }, false)
    const config = selectDeclaredConfig(program, values)
    return {
      ...environment,
      version,
      program,
      process: mainProcessOf(program),
      limits,
      values,
      signal,
      config,
      endpoints,
      folderOf
    }
  }

  #createEndpointBinder(
    { program, values }: Pick<ProgramJob, 'program' | 'values'>,
    isSecond: boolean
  ): ProgramJob['endpoints'] {
    return () => this.environment.bindEndpoints(program, values, isSecond)
  }

  /**
   * Does the slow work of a switch in advance, while the running program still serves. It verifies the plan's bundles, prepares its
   * containers, and checks that the new ports of `job` are free.
   */
  async prepare(plan: HostPlan, job: ProgramJob): Promise<void> {
    for (const bundle of listPlanPrograms(plan).flatMap(listProgramBundles))
      this.#folders.set(bundle, await this.environment.folderOf(bundle))
    // Check this first, so that the running program is not stopped for a version that this machine cannot start.
    if (this.running?.job.version !== job.version) await assertPrivateNetworkAvailable(job)
    await job.containers?.prepare(listPlanPrograms(plan), job.folderOf)
    await this.#current?.processes.recordOpenPorts()
    if (!this.hasSurvivors) return
    const own = [this.#current, this.#leaving]
      .flatMap(each => each?.processes.endpoints ?? [])
      .flatMap(({ port, binding }) => [port, binding?.port])
    await assertPortsFree(job.publish(await job.endpoints()).filter(each => !own.includes(each.port)))
  }

  /** Makes `reconcile` restart these processes. */
  markForRestart(names: readonly string[]): void {
    this.#restarts.push(...names)
  }

  /**
   * Reconciles the running program with a job of the same version. It starts the processes that are down, and restarts those that
   * `markForRestart` has named or whose configuration has changed. It also passes the current endpoint addresses to the peer's listeners.
   * @param beforeStop called before any process stops
   * @returns false if the whole program must be started instead
   * @throws InstarError if a process does not become ready. The others keep running
   */
  async reconcile(wanted: ProgramJob, beforeStop?: () => Promise<void>): Promise<boolean> {
    const [current, marked] = [this.#current, this.#restarts.splice(0)]
    if (current?.job.version !== wanted.version) return false
    const { processes } = current
    const job = { ...wanted, endpoints: this.#createEndpointBinder(wanted, usesSecondaryPorts(processes.endpoints)) }
    const [isSame, names] = [
      current.key === (await computeRestartKey(job)),
      [...marked, ...processes.listOutdated(job)]
    ]
    const outdated = listProgramProcesses(job.program).filter(each => !isSame || names.includes(each.name))
    const decision = decideRestartScope(
      processes.state,
      outdated.map(each => each.name)
    )
    if (decision === 'all') return false
    if (decision === 'later') {
      this.markForRestart(marked)
      const { values, config, endpoints } = current.job
      await this.#startMissing({ ...job, values, config, endpoints }, current)
      return true
    }
    await this.onEndpoints?.(job.program, await job.endpoints())
    if (outdated.length > 0) {
      await assertLaunchable(job, outdated)
      await beforeStop?.()
      await this.#drain(current)
      await processes.stop(names)
    }
    await this.#startMissing(job, current)
    return true
  }

  async #startMissing(job: ProgramJob, current: CurrentProgram): Promise<void> {
    if (!current.over.aborted) return
    try {
      this.#current = await this.#startProcesses(job, current)
    } catch (thrown) {
      if (this.#released !== undefined) this.release(this.#released)
      throw thrown
    }
  }

  /**
   * Moves the files of a state into the data folder and the volumes. If the program runs on another state's files, it is stopped first.
   * During an overlap it keeps running, because overlapping releases use none of those files.
   */
  async activateStateFiles(occupation: StateMoveRequest, signal: AbortSignal): Promise<void> {
    const { stateDirectory, volumes, parts } = this.environment
    if (isStateInDataFolder(stateDirectory, occupation.space) && volumes?.mustRestore(occupation.space) !== true) return
    try {
      if (parts !== undefined) assertStateComplete(parts, occupation.space)
      if (this.#beside === undefined) await this.stop()
      await runStepsWithDiskFullRetry([
        () => moveStateIntoDataFolder(stateDirectory, occupation, signal),
        async () => volumes?.restore(occupation, signal)
      ])
    } catch (thrown) {
      throw toStateDatabaseError(thrown, stateDirectory)
    }
  }

  /**
   * Prepares the files of a state for the commands of `job`. No program may be running.
   * @param isLeft true if the upgrade only takes a snapshot of this state and then leaves it. The containers then need no preparation
   */
  async prepareState(job: ProgramJob, space: string, isLeft = false): Promise<void> {
    await this.activateStateFiles({ space }, job.signal)
    await prepareVolumes(job, space)
    if (!isLeft) await job.containers?.enter(job)
    await job.onEnter(job)
  }

  /**
   * Starts the program on a state, and waits until it is ready. Requests are queued until `release` is called.
   *
   * @param migrated the result of the migrations that have just run on that state
   * @throws InstarError
   */
  async start(job: ProgramJob, space: string, migrated?: MigrationResult): Promise<RunningProgram> {
    this.gate.hold()
    try {
      await this.stop()
      await this.onEndpoints?.(job.program, await job.endpoints())
      if (migrated?.processes === undefined) await this.prepareStateAndDatabases(job, space)
      this.#current = await this.#launch(job, migrated?.processes)
    } catch (thrown) {
      await migrated?.processes?.close()
      throw thrown
    }
    this.#current.processes.portWaitMs += migrated?.waitedMs ?? 0
    this.#watchAll(this.#current)
    return this.#current
  }

  /** Runs migration commands directly on a state, without taking a snapshot first. @throws InstarError */
  async migrate(job: ProgramJob, space: string, migrations: readonly MigrationCommand[]): Promise<void> {
    if (migrations.length === 0) return
    await this.stop()
    await this.prepareStateAndDatabases(job, space)
    await withTransformTimeout(job, limited => runMigrations(migrations, limited))
  }

  /**
   * Starts the next release of an overlap on the alternate ports, and waits until it is ready. The current release keeps serving. Call
   * `handOver` or `stopBeside` afterwards, also after a failure.
   * @param spaces the state of the current release, and the state to which the root file systems of the next release will belong
   * @param isUpgrade whether the next release's `onUpgrade` command runs first
   * @throws InstarError
   */
  async startBeside(
    next: ProgramJob,
    spaces: { readonly current: string; readonly next: string },
    isUpgrade: boolean
  ): Promise<void> {
    await this.stopDrainingRelease()
    const current = this.#current
    invariant(current !== undefined, 'only a program that was started can overlap')
    const { volumes } = this.environment
    const upgrade = { upgrade: 'withoutSnapshot', previousVersion: current.job.version } as const
    const job = {
      ...next,
      ...(isUpgrade && upgrade),
      endpoints: this.#createEndpointBinder(next, !usesSecondaryPorts(current.processes.endpoints))
    }
    const beside: NextRelease = (this.#beside = { currentSpace: spaces.current })
    volumes?.excludeRunningRoots(current.job.program)
    await prepareVolumes({ ...current.job, signal: job.signal }, spaces.current)
    await prepareVolumes(job, spaces.next)
    if (isUpgrade)
      await withTransformTimeout(job, limited => runMigrations(selectMigrationCommand(job, 'onUpgrade'), limited))
    beside.ready = await this.#launch(job)
    volumes?.excludeRunningRoots(current.job.program, job.program)
    await beside.ready.processes.assertNoneCrashed()
  }

  /** Prepares the files and the databases of the state `space` for the release that `startBeside` has started. */
  async prepareStateBeside(space: string): Promise<void> {
    invariant(this.#beside?.ready !== undefined, 'a release was started beside the current one')
    const job = withoutSignal(this.#beside.ready.job)
    await job.volumes?.reassignRoots(job.program, space)
    await this.prepareStateAndDatabases(job, space)
  }

  /**
   * Makes the release from `startBeside` the current one. New requests are queued until `release` is called. The old release drains and
   * stops in the background.
   */
  async handOver(leave: ReleaseDrainOptions): Promise<void> {
    const [old, next] = [this.#current, this.#beside?.ready]
    invariant(old !== undefined && next !== undefined, 'two releases run')
    await this.onEndpoints?.(next.job.program, next.processes.endpoints)
    this.gate.handOver()
    this.#current = next
    this.#beside = undefined
    old.replaced.abort()
    old.end()
    old.processes.resume()
    this.environment.volumes?.excludeRunningRoots(old.job.program)
    this.#watchAll(next)
    this.#leaving = new DrainingRelease({ ...old, ...leave, gate: this.gate }, () => {
      this.#leaving = undefined
      this.environment.volumes?.excludeRunningRoots()
      this.onLeft?.()
    })
  }

  /** Drains the old release of an overlap, if there is one, and waits until its processes have exited. */
  async stopDrainingRelease(): Promise<void> {
    await this.#leaving?.end()
  }

  /** Stops the release from `startBeside`, if there is one. That release has served no requests, so it needs no drain. */
  async stopBeside(): Promise<void> {
    const beside = this.#beside
    if (beside === undefined) return
    this.#beside = undefined
    await beside.ready?.processes.close()
    const job = this.#current?.job
    this.environment.volumes?.excludeRunningRoots(job?.program)
    // Undo the stopped release's writes to its root file systems. If this fails, the next start of any release undoes them.
    if (job !== undefined) await prepareVolumes(withoutSignal(job), beside.currentSpace).catch(() => undefined)
    this.environment.volumes?.excludeRunningRoots()
  }

  /** Like {@link prepareState}, but also brings the program's own (not shared) databases to that state. */
  async prepareStateAndDatabases(job: ProgramJob, space: string): Promise<void> {
    await this.prepareState(job, space)
    await withTransformTimeout(job, async limited => createJobDatabases(limited)?.enter(space))
    if (job.parts !== undefined) await recordStateParts(job.parts)
  }

  async #launch(job: ProgramJob, begun?: ProgramProcesses): Promise<CurrentProgram> {
    const key = await computeRestartKey(job)
    void job.databaseWatch?.beforeStart(job.program)
    const processes = begun ?? (await ProgramProcesses.open(job))
    const starting = { key, processes, replaced: new AbortController() }
    return this.#startProcesses(job, starting).catch(async (thrown: unknown) => {
      if (begun === undefined) await processes.close()
      throw thrown
    })
  }

  async #startProcesses(job: ProgramJob, starting: StartingProgram): Promise<CurrentProgram> {
    const { processes } = starting
    await processes.start(job)
    const over = new AbortController()
    const end = (): void => over.abort()
    for (const process of processes.runs)
      if (process.over.aborted) end()
      else process.over.addEventListener('abort', end, { signal: over.signal })
    const port = processes.network?.mainPort ?? processes.endpoints.find(each => each.name === mainEndpointName)?.port
    return { ...starting, job, port, over: over.signal, end }
  }

  #watchAll(starting: StartingProgram): void {
    starting.processes.onReady = process => this.#watch(process, starting)
    for (const process of starting.processes.runs) this.#watch(process, starting)
  }

  #watch(process: ReadyProcess, { processes, replaced }: StartingProgram): void {
    const { job, spec, over, fail } = process
    const { endpoints } = process.check
    const { version, program } = job
    if (spec.isCalled) over.addEventListener('abort', () => replaced.signal.aborted || this.gate.hold())
    const named = omitUndefined({ process: findProcessLabel(job) })
    const isMissing = (): boolean => this.#current?.processes.runs.includes(process) === true
    void process.crashed.then(({ cause, ...crash }) =>
      this.onEnded?.({ exit: { cause, ...named, crash }, version, isMissing })
    )
    const watched = { version, ...named, isReplicated: program.replicated === true, restart: fail }
    const answers = (): number => endpoints.reduce((sum, { name }) => sum + this.gate.responseCountAt(name), 0)
    const check = (): Promise<ReadinessFailure | undefined> => processes.checkProcess(process)
    void this.#watchdog?.watch({ ...watched, answers, check }, AbortSignal.any([over, replaced.signal]))
  }

  /** Opens the gate, so that the queued requests reach the running program. */
  release(plan: HostPlan): void {
    const { object, past, future } = (this.#released = plan)
    // An interceptor must see all calls to the main endpoint. So these calls go through the interceptor's host process instead of directly
    // to the program.
    const isIntercepted = [...past, ...future].some(each => each.model === 'interceptor')
    const passed = this.#current?.processes.endpoints.filter(({ name }) => !isIntercepted || name !== mainEndpointName)
    if (passed === undefined || !this.takesCalls) return
    this.gate.open({ revision: object.revision, ports: new Map(passed.map(({ name, port }) => [name, port])) })
  }

  /** Queues new requests, drains the running ones, and waits until all processes of the program have exited. */
  async stop(): Promise<void> {
    await Promise.all([this.#stopCurrent(), this.stopBeside(), this.stopDrainingRelease()])
  }

  async #stopCurrent(): Promise<void> {
    const current = this.#current
    if (current === undefined) return
    this.#current = undefined
    await this.#drain(current)
    await current.processes.close()
  }

  #drain({ end, processes, job }: CurrentProgram): Promise<void> {
    end()
    processes.resume()
    return this.gate.drain(job.limits.drainMs)
  }

  /**
   * Runs a check of the running program. Returns undefined if the program passes, or has no such check. If the old release of an overlap
   * still runs, the `settled` check covers it too, because the next switch would interrupt that release's work.
   * @throws if the result is inconclusive, for example because the peer has suspended or stopped the program
   */
  async check(timeoutMs = readyCheckTimeoutMs, name: CheckName = 'ready'): Promise<ReadinessFailure | undefined> {
    const busy = name === 'settled' ? await this.#leaving?.findUnfinishedWork() : undefined
    if (busy !== undefined) return { ...busy, words: `the previous release still runs, and ${busy.words}` }
    const { running } = this
    if (running !== undefined && canRespond(running)) {
      if (name !== 'ready' && running.job.program[name] === undefined) return undefined
      const unready = await running.processes.check(name, timeoutMs, running.over)
      if (canRespond(running)) return unready
    }
    throw new CallError('Upgrading', { message: 'the program does not run now' })
  }
}

/** Adds the port of the running program to a plan, so that the host process can forward calls to the program. */
export function withProgramPort(plan: HostPlan, program: RunningProgram | undefined): HostPlan {
  return { ...plan, object: { ...plan.object, ...omitUndefined({ port: program?.port }) } }
}

/** Returns the object that saves and restores a job's own (not shared) databases. Undefined if the environment has no folder for dumps. */
export function createJobDatabases(job: ProgramJob): ProgramDatabases | undefined {
  return job.databases === undefined ? undefined : new ProgramDatabases(job.databases, job)
}

/**
 * Returns the job with a signal that never aborts. The original signal belongs to the switch that started the program, and must not affect
 * later work.
 */
function withoutSignal(job: ProgramJob): ProgramJob {
  return { ...job, signal: new AbortController().signal }
}

function canRespond({ processes, over }: RunningProgram): boolean {
  return !processes.isSuspended && !over.aborted
}

/** Serializes the settings that all processes share, such as addresses and volume bindings. If the key changes, the whole program must restart. */
async function computeRestartKey({ version, program, values, volumes, endpoints }: ProgramJob): Promise<string> {
  const addresses = (await endpoints()).map(({ host, port }) => [host, port])
  const config = listRequiredConfigNames({ ...program, config: [] }).map(name => values[name])
  return JSON.stringify([version, program, addresses, volumes?.bindingsOf(program), config])
}
