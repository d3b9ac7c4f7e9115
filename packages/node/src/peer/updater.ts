import { execFile } from 'node:child_process'
import { copyFile, mkdir, rename, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import type { InstarUpdateTask, LauncherReport } from '@instar/core'
import {
  createFailureReason,
  extractErrorLine,
  formatHintToRaiseTimeout,
  ignoreMissingFile,
  instarVersion,
  messageOf,
  type Reason,
  stripFullStop,
  toOneLine
} from '@instar/formats'
import {
  dataPaths,
  isDiskFull,
  pathExists,
  removeDirectory,
  replaceFileAtomically,
  syncPath,
  type DataPaths
} from '@instar/disk'
import { BundleExchange } from '@instar/network'
import { BundleStore, writeReleaseMarker } from '@instar/network/store'
import { copyStoreAndAuditLog } from '../backup/copy-peer.js'
import { findInstallationProblem } from '../installation.js'
import { encodeDeliveredInstarRelease, loadDeliveredInstarRelease, loadTextOrEmpty } from '../storage/launcher-files.js'
import { findBrokenListener, type ListenerCheckDependencies } from './check-listeners.js'
import { thisPlatform } from './machine.js'
import type { ServiceComponents } from './service-parts.js'
import { summarisePeerData } from './summarise-data.js'

type InstarUpdaterInit = ListenerCheckDependencies & Pick<ServiceComponents, 'bundles' | 'health'>
type CandidateTask = Extract<InstarUpdateTask, { readonly bundle: string }>

const heartbeatMs = 1000
/**
 * The minimum timeout of a test download. A new release of Instar makes this download during its trial, to prove that it can still fetch
 * updates. The actual timeout grows with `updateSilenceMs`.
 */
const fetchTimeoutMsMin = 30_000
const rehearsalMsMax = 600_000

/**
 * Performs the steps of an update of Instar when the core requests them. Also maintains the files that tell the launcher script which
 * release to start.
 */
export class InstarUpdater {
  readonly #init: InstarUpdaterInit
  readonly #paths: DataPaths & Readonly<Record<'attempts' | 'ping' | 'previous' | 'starting' | 'work', string>>
  readonly #started = Promise.withResolvers<undefined>()
  /** How long this process took to start. Undefined until it has started. */
  #startMs: number | undefined
  #heartbeat: NodeJS.Timeout | undefined

  constructor(init: InstarUpdaterInit) {
    const { paths } = init.directory
    const inFolder = (name: string): string => join(paths.launcher, name)
    this.#init = init
    this.#paths = {
      ...paths,
      attempts: inFolder('attempts'),
      ping: inFolder('ping'),
      work: inFolder('work'),
      previous: inFolder('previous'),
      starting: inFolder('starting')
    }
    init.signal.addEventListener('abort', () => clearInterval(this.#heartbeat))
    init.events.on('effect', effect => {
      if (effect.effect === 'updateInstar') void this.#perform(effect.id, effect.task)
    })
  }

  /** Reads the launcher's files, to find out which release is on trial and whether a release has failed to start. */
  async loadLaunchState(): Promise<LauncherReport> {
    const paths = [this.#paths.candidate, this.#paths.currentRelease, this.#paths.previous]
    const [candidate, current, previous] = await Promise.all(paths.map(loadDeliveredInstarRelease))
    const bundles = [candidate, current, previous].flatMap(each => each?.bundle ?? [])
    if (this.#init.options.runsAs === 'candidate') return { bundles, trial: candidate }
    const failures: Record<string, Reason> = {
      2: { code: 'notStarted', words: 'it did not start, or crashed twice' },
      hung: { code: 'notStarted', words: `it hung ${formatHintToRaiseTimeout('updateSilenceMs')}` }
    }
    const unstarted = (await this.#isFallback()) ? current?.version : undefined
    return { bundles, unstarted, failure: candidate && failures[await loadTextOrEmpty(this.#paths.attempts)] }
  }

  /** Whether this release of Instar runs only as a fallback. The launcher script falls back to it if the newer, committed release fails to start. */
  async #isFallback(): Promise<boolean> {
    return (await loadTextOrEmpty(this.#paths.starting)) === 'fallback'
  }

  /**
   * Call this when the peer has started. If the launcher script has abandoned a release of Instar, this method deletes the launcher's files
   * about that release. They are no longer needed, because the journal has already recorded the failure.
   */
  async start(): Promise<void> {
    const { candidate, currentRelease, previous, starting, attempts, ping, work } = this.#paths
    const { options, log } = this.#init
    if (options.runsAs === 'candidate')
      this.#heartbeat = setInterval(() => {
        rm(ping, { force: true }).catch((err: unknown) => log.warn({ err }, 'could not answer the launcher'))
        this.#init.health.reportRunning()
      }, heartbeatMs).unref()
    else {
      const isDelivered = options.runsAs === 'current'
      if (isDelivered && (await this.#isFallback())) await rename(previous, currentRelease)
      for (const path of [candidate, attempts, work, ...(isDelivered ? [] : [currentRelease, previous]), starting])
        await rm(path, { force: true, recursive: true })
    }
    this.#startMs = performance.now()
    this.#started.resolve(undefined)
  }

  /** Call this after the peer has stopped normally, so that the launcher does not count the exit as a crash. */
  async stop(): Promise<void> {
    if (this.#startMs !== undefined) await rm(this.#paths.attempts, { force: true })
  }

  async #perform(id: number, task: InstarUpdateTask): Promise<void> {
    const { input, signal, log } = this.#init
    await this.#started.promise
    const failure = await this.#run(task).then(
      cause => (cause === undefined ? undefined : { cause, transient: false }),
      (thrown: unknown) => ({
        cause: createFailureReason('machine', stripFullStop(messageOf(thrown))),
        transient: true
      })
    )
    if (signal.aborted) return
    log.info({ task, failure }, 'a step of an update of Instar has ended')
    input({
      fact: 'done',
      id,
      outcome: { of: 'updateInstar', ...(failure ? { ok: false, ...failure } : { ok: true }) }
    })
  }

  /** Runs one step of an update. Returns a failure reason if the candidate release is at fault, and throws if a retry may help. */
  async #run(task: InstarUpdateTask): Promise<Reason | undefined> {
    const { candidate, launcher, work } = this.#paths
    switch (task.step) {
      case 'rehearse':
        return this.#rehearse(task).finally(() => removeDirectory(work))
      case 'restart':
        await this.#restart(task)
        break
      case 'checkListeners': {
        const failure = await findBrokenListener(this.#init)
        return failure === undefined ? undefined : createFailureReason('listener', `its listener ${failure}`)
      }
      case 'prove':
        return this.#proveCanUpdate(task.sources).finally(() => removeDirectory(work))
      case 'commit':
        await this.#commit()
        break
      case 'leave':
        await rm(candidate, { force: true })
        await syncPath(launcher)
        this.#init.events.emit('restartRequested')
    }
    return undefined
  }

  /**
   * Tests the new release of Instar on a copy of the peer's data. The new release opens the copy first, and may write to it. Then the
   * running release opens the same copy, to prove that a rollback would work.
   */
  async #rehearse(task: CandidateTask): Promise<Reason | undefined> {
    const { bundles, signal, config } = this.#init
    const command = join(await bundles.programFolder(task.bundle), 'bin/instar')
    const copy = await this.#copyData()
    await writeFile(copy.candidate, this.#encodeCandidateFile(task))
    const summary = await summarisePeerData(copy.root)
    this.#init.health.reportRunning()
    try {
      const env = { ...process.env, INSTAR_RUNS_AS: 'rehearsal' }
      const limits = { signal, timeout: rehearsalMsMax * config.timing.limitFactor, killSignal: 'SIGKILL' } as const
      const { stdout } = await promisify(execFile)(command, ['peer', 'start', '--data', copy.root], { env, ...limits })
      const [found, expected] = [stdout.trim().slice(-200), `Instar ${task.release} ${summary}`]
      if (!stdout.includes(expected))
        return createFailureReason('misreadsData', `it misreads the peer's data: "${found}" instead of "${expected}"`)
      const after = await summarisePeerData(copy.root).catch(messageOf)
      if (isDiskFull(copy.root)) throw new Error('the disk is full')
      return after === summary
        ? undefined
        : createFailureReason('writesNewerData', `it writes data that Instar ${instarVersion} cannot read: ${after}`)
    } catch (thrown) {
      const { syscall, killed, stderr = '' } = thrown as { syscall?: string; killed?: boolean; stderr?: string }
      // Rethrow after a failed system call or on a full disk, so that the step is retried. These errors are not the fault of the new
      // release. For example, no process can start from a disk that is mounted with `noexec`.
      if (syscall !== undefined || isDiskFull(copy.root)) throw thrown
      const line =
        killed === true
          ? `it took too long ${formatHintToRaiseTimeout('limitFactor')}`
          : extractErrorLine(stderr) || 'it gave no answer'
      const words = "it does not start on a copy of the peer's data"
      return { code: 'notStarted', words, withOutput: `${words}: ${line}` }
    }
  }

  async #copyData(): Promise<DataPaths> {
    const { directory, signal } = this.#init
    const copy = dataPaths(this.#paths.work)
    await removeDirectory(copy.root)
    await mkdir(copy.launcher, { recursive: true, mode: 0o700 })
    for (const name of ['journal', 'config', 'serviceConfig', 'release'] as const)
      await copyFile(this.#paths[name], copy[name]).catch(ignoreMissingFile)
    await copyStoreAndAuditLog(directory, copy, signal)
    return copy
  }

  /**
   * Restarts the peer with the new release of Instar. The peer's last announcement says that it is trying the update, so the peer still
   * belongs to its roll-out wave while it is down.
   */
  async #restart(task: CandidateTask): Promise<void> {
    const { bundles, events, signal } = this.#init
    const problem = findInstallationProblem()
    if (problem !== undefined) throw new Error(problem)
    await bundles.programFolder(task.bundle)
    signal.throwIfAborted()
    await rm(this.#paths.attempts, { force: true })
    await replaceFileAtomically(this.#paths.candidate, this.#encodeCandidateFile(task), 0o600)
    await syncPath(this.#paths.root)
    events.emit('restartRequested')
  }

  #encodeCandidateFile(task: CandidateTask): string {
    // Extend the timeout by twice the duration of the last start, because a start verifies the whole state and can be slow.
    const silenceMs = this.#init.config.timing.updateSilenceMs + 2 * (this.#startMs ?? 0)
    const silenceSeconds = Math.ceil(silenceMs / 1000)
    return encodeDeliveredInstarRelease({ ...task, silenceSeconds, platform: thisPlatform, previous: instarVersion })
  }

  /**
   * Checks that the new release of Instar can itself install updates. Otherwise a bug in this release could never be fixed by an update.
   * The check downloads a bundle into an empty store, and prepares a test run.
   */
  async #proveCanUpdate(
    sources: Extract<InstarUpdateTask, { readonly step: 'prove' }>['sources']
  ): Promise<Reason | undefined> {
    const { overlay } = this.#init
    await removeDirectory(this.#paths.work)
    const store = new BundleStore({ directory: this.#paths.work })
    await store.start()
    const never = (): boolean => false
    const exchange = new BundleExchange({
      store,
      overlay,
      isAdmitted: () => true,
      mayDownload: never,
      isPublished: never
    })
    const signal = AbortSignal.any([
      this.#init.signal,
      AbortSignal.timeout(Math.max(fetchTimeoutMsMin, Math.ceil(this.#init.config.timing.updateSilenceMs / 4)))
    ])
    const fetches = [...Map.groupBy(sources, each => each.bundle)].map(([bundle, holders]) =>
      exchange.fetch(bundle, { providers: () => holders.map(each => each.peer), signal })
    )
    const fetched = fetches.length === 0 ? Promise.resolve() : Promise.any(fetches)
    await fetched.finally(() => exchange.stop())
    try {
      await summarisePeerData((await this.#copyData()).root)
      return undefined
    } catch (thrown) {
      const words = 'it could not prepare the test of a later update'
      return { code: 'rehearsal', words, withOutput: `${words}: ${toOneLine(messageOf(thrown).slice(0, 300))}` }
    }
  }

  async #commit(): Promise<void> {
    const { candidate, currentRelease, previous, attempts, launcher, root } = this.#paths
    if (await pathExists(candidate)) {
      const current = await loadDeliveredInstarRelease(currentRelease)
      if (current !== undefined) await replaceFileAtomically(previous, encodeDeliveredInstarRelease(current), 0o600)
      await rename(candidate, currentRelease)
    }
    await rm(attempts, { force: true })
    await syncPath(launcher)
    clearInterval(this.#heartbeat)
    // Ignore a failure to write the release marker file, for example on a full disk. The rename above has already committed the update, and
    // the next start writes the marker.
    await writeReleaseMarker(root).catch(() => undefined)
  }
}
