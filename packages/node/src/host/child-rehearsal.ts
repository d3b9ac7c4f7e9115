import { invariant, messageOf, type StateSpaces } from '@instar/core'
import {
  createTransformRehearsal,
  type RehearsalRun,
  type TransformRehearsalInit
} from '@instar/simulator-runtime/host'

interface ChildRehearsal {
  load(): Promise<void>
  run(first: StateSpaces | undefined): Promise<RehearsalRun>
  /**
   * Simulates a crash: reruns the transform and kills this process after the fraction `share` (0 to 1) of its operations. Resolves only if
   * the transform has no operations.
   */
  dieOnTheWay(share: number): Promise<void>
}

/** Runs the transform on a copy of the state, in a process of its own (R13). */
export function createChildRehearsal(init: Omit<TransformRehearsalInit, 'signal'>): ChildRehearsal {
  // This signal is never aborted. The peer kills the process when it no longer needs the rehearsal.
  const { signal } = new AbortController()
  const rehearsal = createTransformRehearsal({ ...init, signal })
  let last: { readonly run: RehearsalRun; readonly first: StateSpaces } | undefined
  // SIGKILL leaves only the data that is on disk, as a crash of the peer would.
  const die = (): void => void process.kill(process.pid, 'SIGKILL')

  return {
    load: () => rehearsal.load(),
    async run(first) {
      const run = await rehearsal.run(first)
      last = { run, first: first ?? run.spaces }
      return run
    },
    async dieOnTheWay(share) {
      invariant(last !== undefined, 'a process dies in its second run')
      const { operations } = last.run
      const at = operations === 0 ? Infinity : Math.max(1, Math.floor(operations * share))
      try {
        await rehearsal.begin(last.first, at, die)
      } catch (thrown) {
        // This run only simulates a crash, so just log the error. If the transform is faulty, the next full run reports it.
        process.stderr.write(`the interrupted run failed before it was interrupted: ${messageOf(thrown)}\n`)
        die()
      }
      if (operations > 0) die()
    }
  }
}
