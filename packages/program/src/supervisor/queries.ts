// Read-only queries of the supervisor's state. The code that controls the program calls them before it requests a start or a stop.

import { isProcessInPhase, isProcessUp, type SupervisedProcess, type SupervisorState } from './state.js'

/** Whether a start or a stop is in progress. */
export function isStartingOrStopping({ processes }: SupervisorState): boolean {
  return processes.some(each => isProcessInPhase(each, 'queued', 'starting', 'retiring', 'stopping'))
}

/** Whether any process is up. If none is, the whole program must be started again. */
export function hasRunningProcess({ processes }: SupervisorState): boolean {
  return processes.some(isProcessUp)
}

/** Whether all processes that receive requests through the peer are up. */
export function canServeRequests(state: SupervisorState): boolean {
  return hasRunningProcess(state) && state.processes.every(each => isProcessUp(each) || !each.spec.isCalled)
}

/**
 * Whether a process is in its first start after an upgrade, and so may be migrating data. The result is also true while the watchdog
 * terminates a process that became unresponsive during that start.
 */
export function isInFirstStart({ state }: SupervisedProcess): boolean {
  if (state.phase === 'stopping') return state.next.phase === 'crashed' && state.next.isFirstStart
  return state.phase === 'migrating'
}

/**
 * Whether a process that may migrate data has failed or crashed before all processes of the program were ready. Such a process must not be
 * restarted, so the upgrade fails (R25).
 */
export function hasFailedDuringStartupMigration({ hasStarted }: SupervisorState, process: SupervisedProcess): boolean {
  return !hasStarted && process.spec.mayMigrate && isProcessInPhase(process, 'failed', 'crashed')
}

/** Returns the process that made the last start fail. If several failed, returns the first, because it may have caused the others. */
export function findFailedProcess(state: SupervisorState): SupervisedProcess | undefined {
  const { processes } = state
  return (
    processes.find(each => isProcessInPhase(each, 'failed')) ??
    processes.find(each => hasFailedDuringStartupMigration(state, each))
  )
}

/** Returns the name of a recently started process that may not be ready yet, because no readiness check has confirmed it. */
export function findPossiblyStartingProcess({ processes }: SupervisorState, nowMs: number): string | undefined {
  return processes.find(each => nowMs < each.unsureUntilMs)?.spec.name
}

/**
 * Decides which processes to stop after the migration commands of an upgrade have run. Stopping makes the processes flush the migration's
 * writes to disk. A process without a health check may still be migrating by itself, and must not be restarted. Such a process keeps
 * running, and so do its dependencies (R25).
 */
export function selectProcessesToStopAfterMigration({ processes }: SupervisorState): 'all' | string[] {
  const staying = processes
    .filter(each => each.spec.mayMigrate && !each.spec.hasCheck && !isProcessInPhase(each, 'stopped', 'finished'))
    .flatMap(({ spec }) => [spec.name, ...spec.needs])
  if (staying.length === 0) return 'all'
  return processes.filter(each => isProcessUp(each) && !staying.includes(each.spec.name)).map(each => each.spec.name)
}

/**
 * Decides whether a backup may stop the program now. The backup waits during the first start after an upgrade, because a process may be
 * migrating data. The backup is refused during `instar exec`, because such a command can run indefinitely.
 */
export function decideStopForBackup({ firstStart, execs }: SupervisorState): 'stop' | 'wait' | 'refuse' {
  if (firstStart === 'running') return 'wait'
  return execs.length > 0 ? 'refuse' : 'stop'
}

/**
 * Decides which processes restart after a configuration change or on the operator's request. Returns `later` during the first start after
 * an upgrade, because a process may still be migrating data. The program then keeps its old configuration for now (R25).
 * @param outdated the processes that must restart
 */
export function decideRestartScope(state: SupervisorState, outdated: readonly string[]): 'all' | 'outdated' | 'later' {
  if (!hasRunningProcess(state)) return 'all'
  if (state.firstStart === 'running') return 'later'
  return state.processes.every(each => outdated.includes(each.spec.name)) ? 'all' : 'outdated'
}
