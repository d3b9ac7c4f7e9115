import type { ChildProcess } from 'node:child_process'
import { addAbortListener } from 'node:events'
import { setTimeout as delay } from 'node:timers/promises'
import type { Logger } from 'pino'
import type { HostOutput } from './host-output.js'
import type { ProcessExit } from '../protocol/watch-report.js'
import type { ProcessTree } from './process-tree.js'

interface RunningCommandInit {
  readonly child: ChildProcess
  readonly pid: number
  readonly tree: ProcessTree
  readonly output: HostOutput
  readonly log: Logger
  /** Runs when all processes have exited. Returns the cause of the exit if the exit code cannot show it, for example lack of memory. */
  readonly onGone: () => string | undefined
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
  readonly #child: ChildProcess
  readonly #tree: ProcessTree
  readonly #log: Logger
  #phase: 'running' | 'stopping' | 'killing' | 'gone' = 'running'
  #suspension: Disposable | undefined

  constructor(init: RunningCommandInit) {
    this.pid = init.pid
    this.#child = init.child
    this.#tree = init.tree
    this.#log = init.log
    this.exited = this.#follow(init)
  }

  /** Sends SIGTERM to all processes, and SIGKILL to those that still run after `graceMs`. Resolves like `exited`. */
  async stop(graceMs: number): Promise<ProcessExit> {
    if (this.#phase === 'running') {
      this.#phase = 'stopping'
      this.#signal('SIGTERM')
      // A stopped process handles SIGTERM only after it continues. It can then still save its data.
      this.#signal('SIGCONT')
    }
    const timer = setTimeout(() => {
      this.#log.warn(
        { graceMs },
        'killing a program that has not ended in time; if it was still saving, raise --stop-timeout'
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

  #signal(signal: NodeJS.Signals): void {
    try {
      this.#tree.signal(signal)
    } catch {
      // Listing the process tree fails while too many files are open. Signal only the root process; `#follow` kills the rest later.
      this.#child.kill(signal)
    }
  }

  async #follow({ child, tree, output, onGone }: RunningCommandInit): Promise<ProcessExit> {
    const begun = performance.now()
    const closed = new Promise(resolve => child.once('close', resolve))
    await new Promise(resolve => child.once('exit', resolve))
    const uptimeMs = performance.now() - begun
    await tree.gone(() => this.#phase !== 'stopping')
    this.#phase = 'gone'
    await Promise.race([closed, delay(lastOutputMs, undefined, { ref: false })])
    child.stdout?.destroy()
    child.stderr?.destroy()
    const exit = {
      code: child.exitCode,
      signal: child.signalCode,
      lastStderr: output.lastStderr(),
      lastLines: output.lastLines(),
      uptimeMs
    }
    const reported = onGone()
    return reported === undefined ? exit : { ...exit, reported }
  }
}
