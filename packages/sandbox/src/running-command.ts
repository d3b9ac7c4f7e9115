import { addAbortListener } from 'node:events'
import { setTimeout as delay } from 'node:timers/promises'
import { defined, raiseWords } from '@instar/core'
import type { Logger } from 'pino'
import type { HostOutput } from './host-output.js'
import type { ProcessExit } from './process-exit.js'
import type { ProcessTree } from './process-tree.js'
import type { ServiceProcess } from './service-process.js'

interface RunningCommandInit {
  readonly started: ServiceProcess
  readonly pid: number
  readonly tree: ProcessTree
  readonly output: HostOutput
  readonly log: Logger
  /** Runs when all processes have exited. Returns the cause of the exit if the exit code cannot show it, for example lack of memory. */
  readonly onGone: () => string | undefined
  /** Runs after that, and delays `exited`. */
  readonly afterwards?: (() => Promise<void>) | undefined
}

/** How long to wait for remaining output after the exit. An untracked child process could keep the pipes open forever. */
const lastOutputMs = 1000

/** A program or a migration, together with all processes that it has started. */
export class RunningCommand {
  readonly pid: number
  /**
   * Resolves with the root process's exit status once all processes have exited. If the root process exits on its own, its descendants are
   * killed. Never rejects.
   */
  readonly exited: Promise<ProcessExit>
  readonly output: Pick<HostOutput, 'mute'>
  readonly #started: ServiceProcess
  readonly #tree: ProcessTree
  readonly #log: Logger
  #phase: 'running' | 'stopping' | 'killing' | 'gone' = 'running'
  #suspension: Disposable | undefined

  constructor(init: RunningCommandInit) {
    this.pid = init.pid
    this.output = init.output
    this.#started = init.started
    this.#tree = init.tree
    this.#log = init.log
    this.exited = this.#follow(init)
  }

  /**
   * Sends SIGTERM to all processes, and SIGKILL to those that still run after `graceMs`. In an image, the command first gets its stop signal,
   * and can end its children itself. Resolves like `exited`.
   */
  async stop(graceMs: number): Promise<ProcessExit> {
    if (this.#phase === 'running') {
      this.#phase = 'stopping'
      this.#askToEnd()
    }
    const timer = setTimeout(() => {
      this.#log.warn(
        { graceMs },
        `killing a program that has not ended in time, and may still be saving ${raiseWords('limitFactor', '--stop-timeout')}`
      )
      void this.kill()
    }, graceMs)
    return this.exited.finally(() => clearTimeout(timer))
  }

  /** Sends SIGKILL to all processes. Resolves like `exited`. */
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
  }

  #askToEnd(): void {
    const { stopSignal } = this.#started
    // A stopped process handles SIGTERM only after it continues. It can then still save its data.
    if (stopSignal === undefined) return this.#signal('SIGTERM', 'SIGCONT')
    try {
      process.kill(this.#started.pid(), stopSignal)
    } catch {
      // The command has just ended.
    }
    this.#signal('SIGCONT')
  }

  #signal(...signals: NodeJS.Signals[]): void {
    try {
      // Bubblewrap must stay, to report how the command has ended.
      this.#tree.signal(signals, signals.includes('SIGKILL') ? undefined : this.#started.wrapper)
    } catch {
      // Listing the process tree fails while too many files are open. Signal only the root process; `#follow` kills the rest later.
      for (const signal of signals) this.#started.child.kill(signal)
    }
  }

  async #follow({ started, tree, output, onGone, afterwards }: RunningCommandInit): Promise<ProcessExit> {
    const { child } = started
    const begun = performance.now()
    const closed = Promise.all(
      [child.stdout, child.stderr].map(each => new Promise(resolve => each?.once('close', resolve)))
    )
    const ending = await started.ended
    const uptimeMs = performance.now() - begun
    // A shell at the top of an image ends without passing the signal on.
    if (this.#phase === 'stopping' && started.stopSignal !== undefined) this.#signal('SIGTERM')
    if (started.isEnding?.() !== true) await tree.gone(() => this.#phase !== 'stopping')
    await started.kill()
    this.#phase = 'gone'
    await Promise.race([closed, delay(lastOutputMs, undefined, { ref: false })])
    child.stdout?.destroy()
    child.stderr?.destroy()
    await afterwards?.()
    const exit = {
      ...ending,
      lastStderr: output.lastStderr(),
      lastLines: output.lastLines(),
      uptimeMs
    }
    return { ...exit, ...defined({ reported: onGone(), hint: started.hintFor(exit.lastLines.join('\n')) }) }
  }
}
