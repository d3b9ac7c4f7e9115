// Read-only queries of the supervisor's state. The driver calls them before it requests a start or a stop.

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
 * Whether a process is in its first start, and so may be migrating data. That includes a process that the watchdog is terminating during
 * that start.
 */
export function isInFirstStart({ state }: SupervisedProcess): boolean {
  if (state.phase === 'stopping') return state.next.phase === 'crashed' && state.next.isFirstStart
  return state.phase === 'migrating'
}

/**
 * Whether a process that may migrate data has failed or crashed before the program has started. It must not be restarted, so the upgrade
 * fails (R25).
 */
export function hasFailedMigratingStart({ hasStarted }: SupervisorState, process: SupervisedProcess): boolean {
  return !hasStarted && process.spec.mayMigrate && isProcessInPhase(process, 'failed', 'crashed')
}

/** Returns the process that made the last start fail. If several failed, returns the first, because it may have caused the others. */
export function findFailedProcess(state: SupervisorState): SupervisedProcess | undefined {
  const { processes } = state
  return (
    processes.find(each => isProcessInPhase(each, 'failed')) ??
    processes.find(each => hasFailedMigratingStart(state, each))
  )
}

/** Returns the name of a recently started process that may not be ready yet, because no readiness check has confirmed it. */
export function findPossiblyStartingProcess({ processes }: SupervisorState, nowMs: number): string | undefined {
  return processes.find(each => nowMs < each.unsureUntilMs)?.spec.name
}

/**
 * Decides which processes stop after the migration steps of an upgrade, so that they flush the steps' writes to disk. A process without a
 * health check may still be migrating and must not be restarted, so it keeps running with its dependencies (R25).
 */
export function selectProcessesToStopAfterSteps({ processes }: SupervisorState): 'all' | string[] {
  const staying = processes
    .filter(each => each.spec.mayMigrate && !each.spec.hasCheck && !isProcessInPhase(each, 'stopped', 'finished'))
    .flatMap(({ spec }) => [spec.name, ...spec.needs])
  if (staying.length === 0) return 'all'
  return processes.filter(each => isProcessUp(each) && !staying.includes(each.spec.name)).map(each => each.spec.name)
}

/**
 * Decides whether a backup may stop the program now. The backup waits for a first start. It is refused during `instar exec`, because such a
 * command can run for any time.
 */
export function decideStopForBackup({ firstStart, execs }: SupervisorState): 'stop' | 'wait' | 'refuse' {
  if (firstStart === 'running') return 'wait'
  return execs.length > 0 ? 'refuse' : 'stop'
}

/**
 * Decides which processes restart after a configuration change or on the operator's request. `later` means that a first start is running,
 * so the program keeps its old configuration for now (R25).
 * @param outdated the processes that must restart
 */
export function decideRestartScope(state: SupervisorState, outdated: readonly string[]): 'all' | 'outdated' | 'later' {
  if (!hasRunningProcess(state)) return 'all'
  if (state.firstStart === 'running') return 'later'
  return state.processes.every(each => outdated.includes(each.spec.name)) ? 'all' : 'outdated'
}
