// Decides when each process of a program starts and stops, without I/O or a clock. An event first changes the processes that it names. Then
// every process advances as far as the others allow.
//
// Processes that do not depend on each other start and stop at the same time. If one ends, the others keep running, and the next `start`
// brings only that one back. A process that fails to start does not interrupt the other starts, because a database may be creating its
// files.

import { invariant } from '@instar/core'
import type { ProcessSpec } from './process-specs.js'
import { findStartFailure, isBusy, isMigrating, isUnrepeatable } from './queries.js'
import {
  isIn,
  isUp,
  selectProcesses,
  type RestingState,
  type Supervised,
  type SupervisorEffect,
  type SupervisorEvent,
  type SupervisorState
} from './state.js'

interface Turn {
  readonly state: SupervisorState
  readonly nowMs: number
  readonly effects: SupervisorEffect[]
  /** Whether this event has stopped or crashed a process that was migrating. */
  hasInterrupted: boolean
}

const retryAfterMs = 1000

/** Applies one event to `state`, and returns the effects in the order in which they must begin. Equal inputs give equal results. */
export function supervise(
  state: SupervisorState,
  event: SupervisorEvent & { readonly nowMs: number }
): SupervisorEffect[] {
  const turn: Turn = { state, nowMs: event.nowMs, effects: [], hasInterrupted: false }
  applyEvent(turn, event)
  for (const process of state.processes) advance(turn, process)
  state.hasStarted ||=
    !isBusy(state) && findStartFailure(state) === undefined && !state.processes.some(each => isIn(each, 'stopped'))
  concludeFirstStart(turn)
  const deadlines = state.processes.map(findDeadlineMs).filter(atMs => atMs > turn.nowMs)
  if (deadlines.length > 0) turn.effects.push({ effect: 'wake', atMs: Math.min(...deadlines) })
  return turn.effects
}

function applyEvent(turn: Turn, event: SupervisorEvent): void {
  const { state } = turn
  switch (event.event) {
    case 'start':
      return event.specs.forEach(spec => enqueue(turn, spec))
    case 'cancel':
      return state.processes.forEach(process => abandonStart(turn, process, { phase: 'failed' }))
    case 'stop':
      return selectProcesses(state, event.names).forEach(process => retire(turn, process))
    case 'listening':
      return endHeadStart(lookUp(state, event.name))
    case 'ready':
      return markReady(turn, lookUp(state, event.name), event.isSure)
    case 'startFailed': {
      const process = lookUp(state, event.name)
      return rest(turn, process, process.state.phase === 'stopping' ? process.state.next : { phase: 'failed' })
    }
    case 'exited':
      return handleExit(turn, lookUp(state, event.name), event.isSuccess)
    case 'unresponsive': {
      const process = lookUp(state, event.name)
      if (isUp(process)) signal(turn, process, 'terminate', toCrash(process))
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

function enqueue({ state, nowMs }: Turn, spec: ProcessSpec): void {
  const process = lookUp(state, spec.name)
  if (!isIn(process, 'stopped', 'failed', 'crashed') || isUnrepeatable(state, process)) return
  process.spec = spec
  process.state = { phase: 'queued' }
  process.unsureUntilMs = nowMs + spec.readyMs
}

function abandonStart(turn: Turn, process: Supervised, next: RestingState): void {
  if (isIn(process, 'queued')) rest(turn, process, next)
  else if (isIn(process, 'starting')) signal(turn, process, 'kill', next)
}

function retire(turn: Turn, process: Supervised): void {
  for (const { id, name } of turn.state.execs)
    if (name === process.spec.name) turn.effects.push({ effect: 'killExec', id })
  turn.hasInterrupted ||= isMigrating(process)
  const next = { phase: 'stopped' } as const
  if (isUp(process) || isIn(process, 'retiring')) process.state = { phase: 'retiring' }
  else if (isIn(process, 'starting')) signal(turn, process, 'kill', next)
  else if (isIn(process, 'stopping')) process.state = { phase: 'stopping', next }
  else rest(turn, process, next)
}

/** Lets the processes that yield to this one start now. Its readiness check may be waiting for one of them, since the order is only a guess. */
function endHeadStart(process: Supervised): void {
  if (process.state.phase === 'starting') process.state = { ...process.state, headStartEndsMs: 0 }
}

function markReady({ nowMs }: Turn, process: Supervised, isSure: boolean): void {
  if (!isIn(process, 'starting')) return
  const { firstStartMs, readyMs } = process.spec
  // If `firstStartMs` is 0, the process advances to `running` within this same event.
  process.state = { phase: 'migrating', untilMs: nowMs + firstStartMs }
  process.unsureUntilMs = isSure ? 0 : nowMs + readyMs
}

function handleExit(turn: Turn, process: Supervised, isSuccess: boolean): void {
  const { state, spec } = process
  if (state.phase === 'stopping') rest(turn, process, state.next)
  else if (state.phase === 'retiring') rest(turn, process, { phase: 'stopped' })
  else if (isSuccess && spec.mayFinish) rest(turn, process, { phase: 'finished' })
  else if (state.phase !== 'starting') rest(turn, process, toCrash(process))
  else if (state.mayRetry) process.state = { phase: 'queued', retryAtMs: turn.nowMs + retryAfterMs }
  else rest(turn, process, { phase: 'failed' })
}

function advance(turn: Turn, process: Supervised): void {
  const { state, spec } = process
  const needs = selectProcesses(turn.state, spec.needs).filter(each => !isUp(each) && !isIn(each, 'finished'))
  const blocker = needs.find(each => !isIn(each, 'queued', 'starting'))?.spec.name
  if (blocker !== undefined) abandonStart(turn, process, { phase: 'failed', blocker })
  if (state.phase === 'queued' && needs.length === 0) maybeLaunch(turn, process, state.retryAtMs)
  if (state.phase === 'migrating' && turn.nowMs >= state.untilMs) process.state = { phase: 'running' }
  if (state.phase === 'retiring' && !isInUse(turn.state, spec.name))
    signal(turn, process, 'terminate', { phase: 'stopped' })
}

function maybeLaunch({ state, nowMs, effects }: Turn, process: Supervised, retryAtMs: number | undefined): void {
  const { spec } = process
  const hasHeadStart = ({ state: other }: Supervised): boolean =>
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
    processes.some(each => each.spec.needs.includes(name) && isIn(each, 'retiring', 'stopping'))
  )
}

function signal({ effects }: Turn, process: Supervised, effect: 'terminate' | 'kill', next: RestingState): void {
  process.state = { phase: 'stopping', next }
  effects.push({ effect, name: process.spec.name })
}

function rest(turn: Turn, process: Supervised, next: RestingState): void {
  process.state = next
  process.unsureUntilMs = 0
  if (next.phase !== 'crashed') return
  turn.hasInterrupted ||= next.isFirstStart
  turn.effects.push({ effect: 'reportCrash', name: process.spec.name, isFirstStart: next.isFirstStart })
}

function toCrash(process: Supervised): RestingState {
  return { phase: 'crashed', isFirstStart: isIn(process, 'migrating') }
}

/** Reports the outcome of the first start exactly once. An interrupted first start never counts as finished (R25). */
function concludeFirstStart({ state, effects, hasInterrupted }: Turn): void {
  if (state.firstStart !== 'running') return
  if (!hasInterrupted && (!state.hasStarted || state.processes.some(isMigrating))) return
  state.firstStart = hasInterrupted ? 'interrupted' : 'finished'
  effects.push({ effect: 'reportFirstStart', outcome: state.firstStart })
}

/** Returns the time at which the process next needs a `tick`, or 0 if it has no deadline. */
function findDeadlineMs({ state }: Supervised): number {
  if (state.phase === 'queued') return state.retryAtMs ?? 0
  if (state.phase === 'starting') return state.headStartEndsMs
  return state.phase === 'migrating' ? state.untilMs : 0
}

function lookUp(state: SupervisorState, name: string): Supervised {
  const [process] = selectProcesses(state, [name])
  invariant(process !== undefined, `the program has no process ${name}`)
  return process
}
