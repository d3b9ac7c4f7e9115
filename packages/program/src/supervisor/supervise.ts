// Decides when each process of a program starts and stops, without I/O or a clock. An event first changes the processes that it names. Then
// every process advances as far as the others allow.
//
// Processes that do not depend on each other start and stop at the same time. If one process ends, the others keep running, and the next
// `start` event restarts only that process. A process that fails to start does not interrupt the other starts, because a database may be
// creating its files.

import { invariant } from '@instar/formats'
import type { ProcessSpec } from './process-specs.js'
import { findFailedProcess, hasFailedDuringStartupMigration, isInFirstStart, isStartingOrStopping } from './queries.js'
import {
  isProcessInPhase,
  isProcessUp,
  selectProcesses,
  type InactiveProcessState,
  type SupervisedProcess,
  type SupervisorEffect,
  type SupervisorEvent,
  type SupervisorState
} from './state.js'

interface SupervisionContext {
  readonly state: SupervisorState
  readonly nowMs: number
  readonly effects: SupervisorEffect[]
  /** Whether the current event has stopped or crashed a process that was migrating data. */
  hasInterrupted: boolean
}

const retryAfterMs = 1000

/** Applies one event to `state`, and returns the effects in the order in which they must begin. Equal inputs give equal results. */
export function applySupervisorEvent(
  state: SupervisorState,
  event: SupervisorEvent & { readonly nowMs: number }
): SupervisorEffect[] {
  const turn: SupervisionContext = { state, nowMs: event.nowMs, effects: [], hasInterrupted: false }
  applyEvent(turn, event)
  for (const process of state.processes) advance(turn, process)
  state.hasStarted ||=
    !isStartingOrStopping(state) &&
    findFailedProcess(state) === undefined &&
    !state.processes.some(each => isProcessInPhase(each, 'stopped'))
  concludeFirstStart(turn)
  const deadlines = state.processes.map(findDeadlineMs).filter(atMs => atMs > turn.nowMs)
  if (deadlines.length > 0) turn.effects.push({ effect: 'wake', atMs: Math.min(...deadlines) })
  return turn.effects
}

function applyEvent(turn: SupervisionContext, event: SupervisorEvent): void {
  const { state } = turn
  switch (event.event) {
    case 'start':
      return event.specs.forEach(spec => enqueue(turn, spec))
    case 'cancel':
      return state.processes.forEach(process => abandonStart(turn, process, { phase: 'failed' }))
    case 'stop':
      return selectProcesses(state, event.names).forEach(process => requestStop(turn, process))
    case 'listening':
      return endHeadStart(lookUpProcess(state, event.name))
    case 'ready':
      return markReady(turn, lookUpProcess(state, event.name), event.isSure)
    case 'startFailed': {
      const process = lookUpProcess(state, event.name)
      return markInactive(turn, process, process.state.phase === 'stopping' ? process.state.next : { phase: 'failed' })
    }
    case 'exited':
      return handleExit(turn, lookUpProcess(state, event.name), event.isSuccess)
    case 'unresponsive': {
      const process = lookUpProcess(state, event.name)
      if (isProcessUp(process)) sendStopSignal(turn, process, 'terminate', toCrash(process))
      return
    }
    case 'execStarted':
      state.execs = [...state.execs, { id: event.id, name: event.name }]
      return
    case 'execEnded':
      state.execs = state.execs.filter(each => each.id !== event.id)
      return
    case 'tick':
      return
  }
}

function enqueue({ state, nowMs }: SupervisionContext, spec: ProcessSpec): void {
  const process = lookUpProcess(state, spec.name)
  if (!isProcessInPhase(process, 'stopped', 'failed', 'crashed') || hasFailedDuringStartupMigration(state, process))
    return
  process.spec = spec
  process.state = { phase: 'queued' }
  process.unsureUntilMs = nowMs + spec.readyMs
}

function abandonStart(turn: SupervisionContext, process: SupervisedProcess, next: InactiveProcessState): void {
  if (isProcessInPhase(process, 'queued')) markInactive(turn, process, next)
  else if (isProcessInPhase(process, 'starting')) sendStopSignal(turn, process, 'kill', next)
}

function requestStop(turn: SupervisionContext, process: SupervisedProcess): void {
  for (const { id, name } of turn.state.execs)
    if (name === process.spec.name) turn.effects.push({ effect: 'killExec', id })
  turn.hasInterrupted ||= isInFirstStart(process)
  const next = { phase: 'stopped' } as const
  if (isProcessUp(process) || isProcessInPhase(process, 'retiring')) process.state = { phase: 'retiring' }
  else if (isProcessInPhase(process, 'starting')) sendStopSignal(turn, process, 'kill', next)
  else if (isProcessInPhase(process, 'stopping')) process.state = { phase: 'stopping', next }
  else markInactive(turn, process, next)
}

/**
 * Lets the processes that were waiting for this process (`yieldsTo`) start now. The start order is only a guess, so this process's
 * readiness check may in fact need one of those processes.
 */
function endHeadStart(process: SupervisedProcess): void {
  if (process.state.phase === 'starting') process.state = { ...process.state, headStartEndsMs: 0 }
}

function markReady({ nowMs }: SupervisionContext, process: SupervisedProcess, isSure: boolean): void {
  if (!isProcessInPhase(process, 'starting')) return
  const { firstStartMs, readyMs } = process.spec
  // If `firstStartMs` is 0, the process advances to `running` within this same event.
  process.state = { phase: 'migrating', untilMs: nowMs + firstStartMs }
  process.unsureUntilMs = isSure ? 0 : nowMs + readyMs
}

function handleExit(turn: SupervisionContext, process: SupervisedProcess, isSuccess: boolean): void {
  const { state, spec } = process
  if (state.phase === 'stopping') markInactive(turn, process, state.next)
  else if (state.phase === 'retiring') markInactive(turn, process, { phase: 'stopped' })
  else if (isSuccess && spec.mayFinish) markInactive(turn, process, { phase: 'finished' })
  else if (state.phase !== 'starting') markInactive(turn, process, toCrash(process))
  else if (state.mayRetry) process.state = { phase: 'queued', retryAtMs: turn.nowMs + retryAfterMs }
  else markInactive(turn, process, { phase: 'failed' })
}

function advance(turn: SupervisionContext, process: SupervisedProcess): void {
  const { state, spec } = process
  const needs = selectProcesses(turn.state, spec.needs).filter(
    each => !isProcessUp(each) && !isProcessInPhase(each, 'finished')
  )
  const blocker = needs.find(each => !isProcessInPhase(each, 'queued', 'starting'))?.spec.name
  if (blocker !== undefined) abandonStart(turn, process, { phase: 'failed', blocker })
  if (state.phase === 'queued' && needs.length === 0) maybeLaunch(turn, process, state.retryAtMs)
  if (state.phase === 'migrating' && turn.nowMs >= state.untilMs) process.state = { phase: 'running' }
  if (state.phase === 'retiring' && !isInUse(turn.state, spec.name))
    sendStopSignal(turn, process, 'terminate', { phase: 'stopped' })
}

function maybeLaunch(
  { state, nowMs, effects }: SupervisionContext,
  process: SupervisedProcess,
  retryAtMs: number | undefined
): void {
  const { spec } = process
  const hasHeadStart = ({ state: other }: SupervisedProcess): boolean =>
    other.phase === 'queued'
      ? other.retryAtMs === undefined
      : other.phase === 'starting' && nowMs < other.headStartEndsMs
  if (nowMs < (retryAtMs ?? 0) || selectProcesses(state, spec.yieldsTo).some(hasHeadStart)) return
  process.state = {
    phase: 'starting',
    mayRetry: !state.hasStarted && selectProcesses(state, spec.retriesFor).some(each => nowMs < each.unsureUntilMs),
    headStartEndsMs: retryAtMs === undefined ? nowMs + spec.readyMs / 2 : 0
  }
  effects.push({ effect: 'launch', spec })
}

/** Whether an `instar exec` command, or a dependent process that is still stopping, needs this process. */
function isInUse({ processes, execs }: SupervisorState, name: string): boolean {
  return (
    execs.some(each => each.name === name) ||
    processes.some(each => each.spec.needs.includes(name) && isProcessInPhase(each, 'retiring', 'stopping'))
  )
}

function sendStopSignal(
  { effects }: SupervisionContext,
  process: SupervisedProcess,
  effect: 'terminate' | 'kill',
  next: InactiveProcessState
): void {
  process.state = { phase: 'stopping', next }
  effects.push({ effect, name: process.spec.name })
}

function markInactive(turn: SupervisionContext, process: SupervisedProcess, next: InactiveProcessState): void {
  process.state = next
  process.unsureUntilMs = 0
  if (next.phase !== 'crashed') return
  turn.hasInterrupted ||= next.isFirstStart
  turn.effects.push({ effect: 'reportCrash', name: process.spec.name, isFirstStart: next.isFirstStart })
}

function toCrash(process: SupervisedProcess): InactiveProcessState {
  return { phase: 'crashed', isFirstStart: isProcessInPhase(process, 'migrating') }
}

/** Reports exactly once how the first start after an upgrade has ended. If that start was interrupted, it is never reported as finished (R25). */
function concludeFirstStart({ state, effects, hasInterrupted }: SupervisionContext): void {
  if (state.firstStart !== 'running') return
  if (!hasInterrupted && (!state.hasStarted || state.processes.some(isInFirstStart))) return
  state.firstStart = hasInterrupted ? 'interrupted' : 'finished'
  effects.push({ effect: 'reportFirstStart', outcome: state.firstStart })
}

/** Returns the time at which the process next needs a `tick`, or 0 if it has no deadline. */
function findDeadlineMs({ state }: SupervisedProcess): number {
  if (state.phase === 'queued') return state.retryAtMs ?? 0
  if (state.phase === 'starting') return state.headStartEndsMs
  return state.phase === 'migrating' ? state.untilMs : 0
}

function lookUpProcess(state: SupervisorState, name: string): SupervisedProcess {
  const [process] = selectProcesses(state, [name])
  invariant(process !== undefined, `the program has no process ${name}`)
  return process
}
