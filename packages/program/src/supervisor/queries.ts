// The decisions that only read the supervisor's state. The driver asks them before it orders a start or a stop.

import { isIn, isUp, type Supervised, type SupervisorState } from './state.js'

/** Whether a start or a stop is in progress. */
export function isBusy({ processes }: SupervisorState): boolean {
  return processes.some(each => isIn(each, 'queued', 'starting', 'retiring', 'stopping'))
}

/** Whether any process is up. Without one, the program starts again as a whole. */
export function hasSurvivors({ processes }: SupervisorState): boolean {
  return processes.some(isUp)
}

/** Whether all processes are up to which the peer passes callers. */
export function takesCalls(state: SupervisorState): boolean {
  return hasSurvivors(state) && state.processes.every(each => isUp(each) || !each.spec.isCalled)
}

/** Whether the first start of a process has no outcome yet. That includes a process that the watchdog is ending. */
export function isMigrating({ state }: Supervised): boolean {
  if (state.phase === 'stopping') return state.next.phase === 'crashed' && state.next.isFirstStart
  return state.phase === 'migrating'
}

/** Whether a process has spent its one start in an upgrade. The upgrade then fails (R25). */
export function isUnrepeatable({ hasStarted }: SupervisorState, process: Supervised): boolean {
  return !hasStarted && process.spec.mayMigrate && isIn(process, 'failed', 'crashed')
}

/** Returns the process that has made the last start fail. Of several, the first may have caused the others. */
export function findStartFailure(state: SupervisorState): Supervised | undefined {
  const { processes } = state
  return processes.find(each => isIn(each, 'failed')) ?? processes.find(each => isUnrepeatable(state, each))
}

/** Names a young process without a check, which may still be starting. */
export function findUnsure({ processes }: SupervisorState, nowMs: number): string | undefined {
  return processes.find(each => nowMs < each.unsureUntilMs)?.spec.name
}

/**
 * Decides which processes stop after the steps of an upgrade, so that they save the steps' writes. A process that may be migrating unseen
 * must not get a second start, so it stays with its dependencies (R25).
 */
export function decideStopAfterSteps({ processes }: SupervisorState): 'all' | string[] {
  const staying = processes
    .filter(each => each.spec.mayMigrate && !each.spec.hasCheck && !isIn(each, 'stopped', 'finished'))
    .flatMap(({ spec }) => [spec.name, ...spec.needs])
  if (staying.length === 0) return 'all'
  return processes.filter(each => isUp(each) && !staying.includes(each.spec.name)).map(each => each.spec.name)
}

/** Decides whether a backup may stop the program. An operator's command can take any time, so the backup does not wait for one. */
export function decideBackup({ firstStart, execs }: SupervisorState): 'stop' | 'wait' | 'refuse' {
  if (firstStart === 'running') return 'wait'
  return execs.length > 0 ? 'refuse' : 'stop'
}

/**
 * Decides how a program gets new values, or the restarts that the operator has asked for. With `later`, it keeps its values for now (R25).
 *
 * @param outdated the processes that must restart
 */
export function decideRestart(state: SupervisorState, outdated: readonly string[]): 'all' | 'outdated' | 'later' {
  if (!hasSurvivors(state)) return 'all'
  if (state.firstStart === 'running') return 'later'
  return state.processes.every(each => outdated.includes(each.spec.name)) ? 'all' : 'outdated'
}
