import { invariant, messageOf, type StateSpaces } from '@instar/core'
import { TransformRehearsal, type RehearsalRun, type TransformRehearsalInit } from '@instar/simulator-runtime/host'

/** Runs the transform on a copy of the state, in a process of its own (R13). */
export class ChildRehearsal {
  readonly #rehearsal: TransformRehearsal
  #last: { readonly run: RehearsalRun; readonly first: StateSpaces } | undefined

  constructor(init: Omit<TransformRehearsalInit, 'signal'>) {
    // This signal is never aborted. The peer kills the process when it no longer needs the rehearsal.
    const { signal } = new AbortController()
    this.#rehearsal = new TransformRehearsal({ ...init, signal })
  }

  load(): Promise<void> {
    return this.#rehearsal.load()
  }

  async run(first: StateSpaces | undefined): Promise<RehearsalRun> {
    const run = await this.#rehearsal.run(first)
    this.#last = { run, first: first ?? run.spaces }
    return run
  }

  /**
   * Simulates a crash: reruns the transform and kills this process after the fraction `share` (0 to 1) of its operations. Resolves only if
   * the transform has no operations.
   */
  async dieOnTheWay(share: number): Promise<void> {
    invariant(this.#last !== undefined, 'a process dies in its second run')
    const { operations } = this.#last.run
    const at = operations === 0 ? Infinity : Math.max(1, Math.floor(operations * share))
    try {
      await this.#rehearsal.begin(this.#last.first, at, die)
    } catch (thrown) {
      // This run only simulates a crash, so just log the error. If the transform is faulty, the next full run reports it.
      process.stderr.write(`the interrupted run failed before it was interrupted: ${messageOf(thrown)}\n`)
      die()
    }
    if (operations > 0) die()
  }
}

// SIGKILL leaves only the data that is on disk, as a crash of the peer would.
const die = (): void => void process.kill(process.pid, 'SIGKILL')
