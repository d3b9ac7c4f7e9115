// The state of the processes of one version, with the events that change it and the effects that follow.
//
//     stopped → queued → starting → migrating → running → retiring → stopping → stopped
//                  ↑        │  │        └──────────┴─→ crashed, or finished
//                  └─ retry ┘  └─→ failed, or finished
//
// Only a first start without a check passes through `migrating`. All times are milliseconds of a monotonic clock.

import type { ProcessSpec } from './process-specs.js'

/** The states in which no command runs, and none is about to. */
export type RestingState =
  | { readonly phase: 'stopped' }
  /** The process has done its work. */
  | { readonly phase: 'finished' }
  /** The process did not become ready. `blocker` is the dependency that was down. */
  | { readonly phase: 'failed'; readonly blocker?: string }
  /** The process was ready, and has then exited or stopped responding. */
  | { readonly phase: 'crashed'; readonly isFirstStart: boolean }

/** The one state of a process. */
export type ProcessState =
  | RestingState
  /** The process waits for its dependencies, or for its next try. */
  | { readonly phase: 'queued'; readonly retryAtMs?: number }
  | { readonly phase: 'starting'; readonly mayRetry: boolean; readonly headStartEndsMs: number }
  /** The process is ready, but may still be migrating the data. */
  | { readonly phase: 'migrating'; readonly untilMs: number }
  | { readonly phase: 'running' }
  /** The process stops as soon as its dependents and the operator's commands have ended. */
  | { readonly phase: 'retiring' }
  | { readonly phase: 'stopping'; readonly next: RestingState }

/** One process under supervision. */
export interface Supervised {
  spec: ProcessSpec
  state: ProcessState
  /** Until this time, the process may still be starting, because nothing has shown that it is ready. */
  unsureUntilMs: number
}

/** Plain data, which only `supervise` changes. */
export interface SupervisorState {
  /** Each process stands behind its dependencies. */
  readonly processes: readonly Supervised[]
  /** The operator's commands, each with the name of its process. */
  execs: ReadonlyArray<{ readonly id: number; readonly name: string }>
  /** Whether the program has once started as a whole. From then on, the core decides about each further start. */
  hasStarted: boolean
  /** Absent unless the peer must protect a migration whose end no check shows (R25). */
  firstStart?: 'running' | FirstStartOutcome
}

/** How a first start has ended. */
export type FirstStartOutcome = 'finished' | 'interrupted'

/** An order to the supervisor, or a report about one process. */
export type SupervisorEvent =
  /** Starts those of these processes that are down. The list includes their dependencies. */
  | { readonly event: 'start'; readonly specs: readonly ProcessSpec[] }
  /** Gives up the starts that are in progress. */
  | { readonly event: 'cancel' }
  /** Stops these processes, even in a first start. That counts as no crash. */
  | { readonly event: 'stop'; readonly names: readonly string[] }
  /** The process has opened a port, but its check has not passed yet. */
  | { readonly event: 'listening'; readonly name: string }
  | { readonly event: 'ready'; readonly name: string; readonly isSure: boolean }
  /** The command could not be launched, or was not ready in time. Nothing of it runs. */
  | { readonly event: 'startFailed'; readonly name: string }
  | { readonly event: 'exited'; readonly name: string; readonly isSuccess: boolean }
  /** The watchdog has given up on the process. */
  | { readonly event: 'unresponsive'; readonly name: string }
  | { readonly event: 'execStarted'; readonly id: number; readonly name: string }
  | { readonly event: 'execEnded'; readonly id: number }
  | { readonly event: 'tick' }

/** Work for the caller of `supervise`. Each `launch` ends with one `exited` or `startFailed`. */
export type SupervisorEffect =
  | { readonly effect: 'launch'; readonly spec: ProcessSpec }
  /** `terminate` gives the process time to save its data. `kill` ends a process that is not ready yet. */
  | { readonly effect: 'terminate' | 'kill'; readonly name: string }
  | { readonly effect: 'killExec'; readonly id: number }
  | { readonly effect: 'reportCrash'; readonly name: string; readonly isFirstStart: boolean }
  | { readonly effect: 'reportFirstStart'; readonly outcome: FirstStartOutcome }
  /** Asks for a `tick`. Each call of `supervise` replaces the last request. */
  | { readonly effect: 'wake'; readonly atMs: number }

/** Returns the state before any start. @param hasSnapshot whether the peer can undo an interrupted migration */
export function createSupervisorState(specs: readonly ProcessSpec[], hasSnapshot: boolean): SupervisorState {
  return {
    processes: specs.map(spec => ({ spec, state: { phase: 'stopped' }, unsureUntilMs: 0 })),
    execs: [],
    hasStarted: false,
    ...(hasSnapshot && specs.some(each => each.firstStartMs > 0) && { firstStart: 'running' })
  }
}

/** Whether a process is in one of these phases. */
export function isIn({ state }: Supervised, ...phases: ReadonlyArray<ProcessState['phase']>): boolean {
  return phases.includes(state.phase)
}

/** Whether a process is ready, and is meant to keep running. */
export function isUp(process: Supervised): boolean {
  return isIn(process, 'migrating', 'running')
}

/** Returns the processes with these names. */
export function selectProcesses({ processes }: SupervisorState, names: readonly string[]): Supervised[] {
  return processes.filter(each => names.includes(each.spec.name))
}
