// Finds all processes that a command has started. The process group is not enough, because daemons and some database workers start their
// own session. A process belongs to a command if any of these is true:
// - The process's environment contains the command's id.
// - The process is in the command's cgroup.
// - The process's parent, or another process in the same session, belongs to the command. On macOS, the process group stands in for the session.

import { setTimeout } from 'node:timers/promises'
import { computeBackoffMs } from '@instar/formats'
import { listProcesses, readProc, selectByEnvironment, type ProcessEntry } from './process-table.js'

/** The environment variable with the id of a command. Child processes inherit it. */
export const commandIdVariable = 'INSTAR_COMMAND_ID'

export interface ProcessTreeRoot {
  readonly id: string
  /** The id of the command's root process. Unknown if the peer crashed while starting the command. */
  readonly pid?: number | undefined
  readonly startTicks?: number | undefined
}

const pollBackoff = { retryMinMs: 2, retryMaxMs: 100 }

/** All processes that one command has started, directly or not. */
export class ProcessTree {
  readonly #root: ProcessTreeRoot
  /** Maps each process id in the tree to its start time, so that a process is still recognized after its parent exits. */
  readonly #known = new Map<number, number | undefined>()
  readonly #isOwnChild: boolean

  /**
   * @param origin - `child` if this process spawned the command, `recorded` if the command's record was read from disk. A recorded process
   *   id may have been reused by an unrelated process.
   */
  constructor(root: ProcessTreeRoot, origin: 'child' | 'recorded') {
    this.#root = root
    this.#isOwnChild = origin === 'child'
    if (root.pid !== undefined) this.#known.set(root.pid, root.startTicks)
  }

  /**
   * Returns the ids of the running processes. If the system does not list its processes, returns only the process group's id as a negative
   * number, which is how `kill` addresses a group.
   */
  members(): number[] {
    const { pid, startTicks = 0 } = this.#root
    const ownSessions = this.#isOwnChild && pid !== undefined ? [pid] : []
    const all = listProcesses()
    if (all === undefined) return ownSessions.map(each => -each).filter(group => sendSignal(group, 0))
    const others = new Set(all.filter(each => each.startTicks >= startTicks && each.pid !== process.pid))
    const sessions = new Set(ownSessions)
    const members = new Set<number>()
    const isKnown = (each: ProcessEntry) => sessions.has(each.session) || this.#known.get(each.pid) === each.startTicks
    const marked = this.#selectMarked([...others].flatMap(each => (isKnown(each) ? [] : each.pid)))
    let found = [...others].filter(each => isKnown(each) || marked.has(each.pid))
    while (found.length > 0) {
      for (const each of found) {
        others.delete(each)
        members.add(each.pid)
        sessions.add(each.session)
        this.#known.set(each.pid, each.startTicks)
      }
      found = [...others].filter(each => members.has(each.parent) || sessions.has(each.session))
    }
    return [...members]
  }

  /** Sends signals to every process that the predicate selects, and returns the number of those processes. */
  signal(signals: ReadonlyArray<NodeJS.Signals | 0>, isSelected = (_pid: number) => true): number {
    return this.members().filter(pid => isSelected(pid) && signals.every(signal => sendSignal(pid, signal))).length
  }

  /** Waits until no process is left. Kills the processes as soon as `mustKill` returns true. */
  async waitUntilEmpty(mustKill: () => boolean): Promise<void> {
    for (let poll = 1; this.#hasMembers(mustKill() ? 'SIGKILL' : 0); poll++)
      await setTimeout(computeBackoffMs(pollBackoff, poll))
  }

  #hasMembers(signal: NodeJS.Signals | 0): boolean {
    try {
      // Scan twice before concluding that no process is left. A single scan can miss a new child process, if the parent creates the child
      // and exits during that scan.
      return this.signal([signal]) > 0 || this.signal([signal]) > 0
    } catch {
      // Reading /proc fails while too many files are open. Assume that processes remain, so that the caller polls again.
      return true
    }
  }

  /** Selects the processes that have the command's id in their environment, or in the name of their cgroup. */
  #selectMarked(pids: readonly number[]): Set<number> {
    const { id } = this.#root
    const marked = new Set(selectByEnvironment(pids, `${commandIdVariable}=${id}`))
    return new Set(pids.filter(pid => marked.has(pid) || readProc(`${pid}/cgroup`).includes(id)))
  }
}

function sendSignal(pid: number, signal: NodeJS.Signals | 0): boolean {
  try {
    return process.kill(pid, signal)
  } catch {
    // The process has ended, or it runs as another user. In both cases the peer can do nothing more.
    return false
  }
}
