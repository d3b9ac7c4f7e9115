// The state of the processes of one version, with the events that change it and the effects that follow.
//
//     stopped → queued → starting → migrating → running → retiring → stopping → stopped
//                  ↑        │  │        └──────────┴─→ crashed, or finished
//                  └─ retry ┘  └─→ failed, or finished
//
// A process stays in `migrating` only during its first start after an upgrade, and only if it has no health check. All times are
// milliseconds of a monotonic clock.

import type { ProcessSpec } from './process-specs.js'

/** The states in which a process is neither running nor about to start. */
export type InactiveProcessState =
  | { readonly phase: 'stopped' }
  /** The process has completed its work, and has exited with code 0. */
  | { readonly phase: 'finished' }
  /** The process did not become ready. If the cause is a dependency that was down, `blocker` names that dependency. */
  | { readonly phase: 'failed'; readonly blocker?: string }
  /** The process was ready, and has then exited or stopped responding. */
  | { readonly phase: 'crashed'; readonly isFirstStart: boolean }

/** The lifecycle state of one supervised process. */
export type ProcessState =
  | InactiveProcessState
  /** The process waits for its dependencies, or for its retry delay to pass. */
  | { readonly phase: 'queued'; readonly retryAtMs?: number }
  | { readonly phase: 'starting'; readonly mayRetry: boolean; readonly headStartEndsMs: number }
  /** The process is ready, but may still be migrating the data. */
  | { readonly phase: 'migrating'; readonly untilMs: number }
  | { readonly phase: 'running' }
  /** The process is due to stop. It stops as soon as the processes that depend on it, and its `instar exec` commands, have ended. */
  | { readonly phase: 'retiring' }
  | { readonly phase: 'stopping'; readonly next: InactiveProcessState }

/** One process under supervision. */
export interface SupervisedProcess {
  spec: ProcessSpec
  state: ProcessState
  /** Until this time, the process may still be starting, because no check has confirmed that it is ready. */
  unsureUntilMs: number
}

/** The state of all processes of one program version. It is plain data, which only `applySupervisorEvent` changes. */
export interface SupervisorState {
  /** All processes, each listed after its dependencies. */
  readonly processes: readonly SupervisedProcess[]
  /** The commands that `instar exec` is running. `name` is the name of the process beside which the command runs. */
  execs: ReadonlyArray<{ readonly id: number; readonly name: string }>
  /**
   * Whether all processes have started successfully at least once. From then on, the supervisor no longer retries a failed start by itself.
   * The peer's core logic decides about restarts instead.
   */
  hasStarted: boolean
  /**
   * The progress of the first start after an upgrade, which the peer must not interrupt (R25). The field is set only if a process may keep
   * migrating data after it is ready.
   */
  firstStart?: 'running' | FirstStartOutcome
}

/** How the first start in an upgrade, during which a service may migrate its data, has ended. */
export type FirstStartOutcome = 'finished' | 'interrupted'

/** A command for the supervisor, or a report about one process. */
export type SupervisorEvent =
  /** Starts the listed processes that are down. The list must include their dependencies. */
  | { readonly event: 'start'; readonly specs: readonly ProcessSpec[] }
  /** Cancels the starts that are in progress. */
  | { readonly event: 'cancel' }
  /** Stops these processes, even during a first start. Such a stop does not count as a crash. */
  | { readonly event: 'stop'; readonly names: readonly string[] }
  /** The process has opened a port, but its check has not passed yet. */
  | { readonly event: 'listening'; readonly name: string }
  | { readonly event: 'ready'; readonly name: string; readonly isSure: boolean }
  /** The process could not be launched, or was not ready in time. It is no longer running. */
  | { readonly event: 'startFailed'; readonly name: string }
  | { readonly event: 'exited'; readonly name: string; readonly isSuccess: boolean }
  /** The watchdog has found the process unresponsive, and requests its termination. */
  | { readonly event: 'unresponsive'; readonly name: string }
  | { readonly event: 'execStarted'; readonly id: number; readonly name: string }
  | { readonly event: 'execEnded'; readonly id: number }
  | { readonly event: 'tick' }

/**
 * An action that the caller of `applySupervisorEvent` must perform. For each `launch`, the caller must eventually send one `exited` or
 * `startFailed` event.
 */
export type SupervisorEffect =
  | { readonly effect: 'launch'; readonly spec: ProcessSpec }
  /**
   * `terminate` gives the process a grace period to save its data. `kill` ends the process immediately, and is used for a process that is
   * not ready yet.
   */
  | { readonly effect: 'terminate' | 'kill'; readonly name: string }
  | { readonly effect: 'killExec'; readonly id: number }
  | { readonly effect: 'reportCrash'; readonly name: string; readonly isFirstStart: boolean }
  | { readonly effect: 'reportFirstStart'; readonly outcome: FirstStartOutcome }
  /** Requests a `tick` event at this time. Each call of `applySupervisorEvent` cancels the previous request. */
  | { readonly effect: 'wake'; readonly atMs: number }

/** Returns the supervisor's initial state, with all processes stopped. @param hasSnapshot whether the peer can undo an interrupted migration */
export function createSupervisorState(specs: readonly ProcessSpec[], hasSnapshot: boolean): SupervisorState {
  return {
    processes: specs.map(spec => ({ spec, state: { phase: 'stopped' }, unsureUntilMs: 0 })),
    execs: [],
    hasStarted: false,
    ...(hasSnapshot && specs.some(each => each.firstStartMs > 0) && { firstStart: 'running' })
  }
}

/** Whether a process is in one of these phases. */
export function isProcessInPhase(
  { state }: SupervisedProcess,
  ...phases: ReadonlyArray<ProcessState['phase']>
): boolean {
  return phases.includes(state.phase)
}

/** Whether a process is ready, and is meant to keep running. */
export function isProcessUp(process: SupervisedProcess): boolean {
  return isProcessInPhase(process, 'migrating', 'running')
}

/** Returns the processes with these names. */
export function selectProcesses({ processes }: SupervisorState, names: readonly string[]): SupervisedProcess[] {
  return processes.filter(each => names.includes(each.spec.name))
}
