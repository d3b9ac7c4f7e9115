import { addAbortListener } from 'node:events'
import { setTimeout as delay } from 'node:timers/promises'
import { formatHintToRaiseTimeout, omitUndefined } from '@instar/formats'
import type { Logger } from 'pino'
import { listTcpPortsWithLsof } from './bsd-tools.js'
import type { HostOutput } from './host-output.js'
import type { ProcessExit } from './process-exit.js'
import {
  findInodesOpenForWriting,
  listPathsOpenForWriting,
  findProcessEntry,
  hasProcFileSystem,
  isSignalHandled,
  listDescendantPids,
  listTcpListeners
} from './process-table.js'
import type { ProcessTree } from './process-tree.js'
import { findServerProcesses, type ServerProcess } from './server-processes.js'
import type { ServiceProcess } from './service-process.js'

interface RunningCommandInit {
  readonly started: ServiceProcess
  readonly pid: number
  readonly tree: ProcessTree
  readonly output: HostOutput
  readonly streams: RunningCommand['streams']
  readonly log: Logger
  /** Runs when all processes have exited. Returns the cause of the exit if the exit code cannot show it, for example lack of memory. */
  readonly onGone: (exit: ProcessExit) => string | undefined
  /** Runs when all processes have exited. `exited` resolves only after this function has finished. */
  readonly afterwards?: (() => Promise<void>) | undefined
}

/** How long to wait for remaining output after the exit. An untracked child process could keep the pipes open forever. */
const lastOutputTimeoutMs = 1000
const wakeAfterMs = 1000

/** A program or a migration, together with all processes that it has started. */
export class RunningCommand {
  readonly pid: number
  /**
   * Resolves with the root process's exit status once all processes have exited. If the root process exits on its own, its descendants are
   * killed. Never rejects.
   */
  readonly exited: Promise<ProcessExit>
  readonly output: Pick<HostOutput, 'mute'>
  /** The command's standard streams. Only the caller of an `exec` may use them. */
  readonly streams: Pick<ServiceProcess['child'], 'stdin' | 'stdout' | 'stderr'>
  readonly #started: ServiceProcess
  readonly #tree: ProcessTree
  readonly #log: Logger
  #phase: 'running' | 'stopping' | 'killing' | 'gone' = 'running'
  #suspension: Disposable | undefined

  constructor(init: RunningCommandInit) {
    this.pid = init.pid
    this.output = init.output
    this.streams = init.streams
    this.#started = init.started
    this.#tree = init.tree
    this.#log = init.log
    this.exited = this.#waitForExit(init)
  }

  /**
   * Sends SIGTERM to all processes, and SIGKILL to those that still run after `graceMs`. If the command runs in an image, the image's stop
   * signal is first sent to the command alone, so that the command can stop its own children. Resolves with the same value as `exited`.
   */
  async stop(graceMs: number): Promise<ProcessExit> {
    if (this.#phase === 'running') {
      this.#phase = 'stopping'
      this.#sendStopSignal()
    }
    const timer = setTimeout(() => {
      this.#log.warn(
        { graceMs },
        `killing a program that has not ended in time, and may still be saving ${formatHintToRaiseTimeout('limitFactor', '--stop-timeout')}`
      )
      void this.kill()
    }, graceMs)
    return this.exited.finally(() => clearTimeout(timer))
  }

  /** Sends SIGKILL to all processes. Resolves with the same value as `exited`. */
  kill(): Promise<ProcessExit> {
    if (this.#phase !== 'gone') {
      this.#phase = 'killing'
      this.#signal('SIGKILL')
      void this.#started.kill()
    }
    return this.exited
  }

  /** Suspends all processes until `resume` is called, or until `signal` aborts. */
  suspend(signal: AbortSignal): void {
    if (this.#phase !== 'running') return
    this.#suspension ??= addAbortListener(signal, () => this.resume())
    this.#signal('SIGSTOP')
  }

  get isSuspended(): boolean {
    return this.#suspension !== undefined
  }

  resume(): void {
    if (this.#suspension === undefined) return
    this.#suspension[Symbol.dispose]()
    this.#suspension = undefined
    if (this.#phase !== 'gone') this.#signal('SIGCONT')
    // Ignore errors. If a parent process stays suspended, the next signal that is sent to the command resumes it too.
    void this.#wakeParents().catch(() => undefined)
  }

  /**
   * Sends SIGCONT again to parent processes that are still suspended. Tools such as `nsenter`, `script` and `su` suspend themselves when
   * they notice that their child is suspended. They may do so after the first SIGCONT has already reached them.
   */
  async #wakeParents(): Promise<void> {
    const isStopped = (pid: number): boolean => findProcessEntry(pid)?.isSuspended === true
    do await delay(wakeAfterMs, undefined, { ref: false })
    while (this.#phase !== 'gone' && !this.isSuspended && this.#tree.signal(['SIGCONT'], isStopped) > 0)
  }

  /** See {@link ServiceProcess.runtimePid}. */
  runtimePid(): number | undefined {
    return this.#started.runtimePid?.()
  }

  /** Lists the TCP ports on which the processes listen. A container's loopback ports are left out, because no other container can reach them. */
  async ports(): Promise<number[]> {
    if (!hasProcFileSystem) return listTcpPortsWithLsof(this.#tree.members())
    const pid = this.#started.pid()
    const listeners = listTcpListeners(pid).filter(each => !each.isLoopback || this.runtimePid() === undefined)
    // Until the command starts, `pid` is the id of bubblewrap. Bubblewrap may still be in the machine's network namespace, whose listeners
    // do not belong to the command.
    if (listeners.length === 0 || pid === this.#started.wrapper) return []
    const open = await findInodesOpenForWriting(this.#tree.members())
    return listeners.filter(each => open?.has(each.inode) !== false).map(each => each.port)
  }

  /** Lists the files that the command's processes have open for writing, by their paths in the sandbox. */
  listFilesOpenForWriting(): Promise<string[]> {
    return listPathsOpenForWriting(this.#tree.members())
  }

  /** Describes the server processes that have one of these names. Their worker processes are left out. */
  findServers(names: readonly string[]): Promise<ServerProcess[]> {
    return findServerProcesses(this.#tree.members(), names)
  }

  #sendStopSignal(): void {
    const { stopSignal } = this.#started
    // Send SIGCONT too. A suspended process must be resumed before it can handle SIGTERM and save its data.
    if (stopSignal === undefined) return this.#signal('SIGTERM', 'SIGCONT')
    try {
      const pid = this.#started.pid()
      const ignoresSignal = this.runtimePid() !== undefined && !isSignalHandled(pid, stopSignal)
      process.kill(pid, stopSignal)
      // Ignore errors, because the container is killed anyway when the grace period ends.
      if (ignoresSignal) return void this.#terminateDescendants(pid).catch(() => undefined)
    } catch {
      // The command has just exited, so there is no process to signal.
    }
    this.#signal('SIGCONT')
  }

  /**
   * Terminates the descendants of a container's PID 1 that ignores the stop signal. A shell as PID 1 typically ignores it. In this case,
   * Docker would make callers wait for the whole timeout, and then kill the server that the shell has started.
   */
  async #terminateDescendants(first: number): Promise<void> {
    const others = listDescendantPids(first)
    // Suspend PID 1 (the shell) first. Otherwise the shell would exit when its child exits, and Linux would then kill all other processes
    // of the container while they save their data.
    process.kill(first, 'SIGSTOP')
    this.#tree.signal(['SIGTERM', 'SIGCONT'], pid => others.includes(pid))
    while (this.#phase === 'stopping' && others.some(findProcessEntry)) await delay(5)
    await this.kill()
  }

  #signal(...signals: NodeJS.Signals[]): void {
    try {
      // Send bubblewrap no signal except SIGKILL, because bubblewrap must stay alive to report the command's exit status.
      this.#tree.signal(signals, pid => signals.includes('SIGKILL') || pid !== this.#started.wrapper)
    } catch {
      // Listing the process tree fails while too many files are open. In that case, signal only the root process. `#waitForExit` kills the
      // rest later.
      for (const signal of signals) this.#started.child.kill(signal)
    }
  }

  async #waitForExit({ started, tree, output, onGone, afterwards }: RunningCommandInit): Promise<ProcessExit> {
    const { child } = started
    const begun = performance.now()
    const closed = Promise.all(
      [child.stdout, child.stderr].map(async each => each && new Promise(resolve => each.once('close', resolve)))
    )
    const status = await started.ended
    const uptimeMs = performance.now() - begun
    // If an image's main process is a shell, it exits without forwarding the stop signal. So send SIGTERM to the remaining processes.
    if (this.#phase === 'stopping' && started.stopSignal !== undefined) this.#signal('SIGTERM')
    if (started.isEnding?.() !== true) await tree.waitUntilEmpty(() => this.#phase !== 'stopping')
    await started.kill()
    this.#phase = 'gone'
    await Promise.race([closed, delay(lastOutputTimeoutMs, undefined, { ref: false })])
    child.stdout?.destroy()
    child.stderr?.destroy()
    await afterwards?.()
    const exit = {
      ...status,
      lastStderr: output.lastStderr(),
      lastLines: output.lastLines(),
      uptimeMs
    }
    return { ...exit, ...omitUndefined({ reported: onGone(exit), hint: started.hintFor(exit.lastLines.join('\n')) }) }
  }
}
