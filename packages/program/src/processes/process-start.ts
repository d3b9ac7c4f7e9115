// Watches a process from its launch until it is ready, and describes a start that has failed.

import { once as onceEmitted } from 'node:events'
import { setTimeout as delay } from 'node:timers/promises'
import {
  defaultReadyTimeoutMs,
  formatHintToRaiseTimeout,
  InstarError,
  isComposeProgram,
  omitUndefined,
  seemsToUseNoPort
} from '@instar/formats'
import { describeProcessExit, type ProcessExit, type RunningCommand } from '@instar/sandbox'
import type { ProgramJob } from '../launch/environment.js'
import { mentionsFullDisk, findProcessLabel } from '../launch/job.js'
import type { ProcessSpec } from '../supervisor/process-specs.js'
import { describeVersionProcess } from './program-watchdog.js'
import {
  findClosedEndpoints,
  pollUntilReady,
  respondsWith503,
  type ReadinessFailure,
  type ReadyCheck
} from './readiness.js'

/** A process that has been launched. */
export interface LaunchedProcess {
  readonly job: ProgramJob
  readonly spec: ProcessSpec
  readonly command: RunningCommand
  readonly check: ReadyCheck
}

/**
 * How the start of a process ended. `signMs` is how long the peer waited for a further sign of readiness, such as an open port, after the
 * readiness checks had passed. If `isSure` is false, the process may still be starting.
 */
type StartOutcome =
  | { readonly outcome: 'ready'; readonly isSure: boolean; readonly signMs: number }
  | { readonly outcome: 'late'; readonly unready: ReadinessFailure }
  | { readonly outcome: 'exited' }

const workerAdvice = 'If it is a worker, release it with --endpoint none. A server must listen on {port} or $PORT'
/** A container without a readiness check or a port counts as ready once it has run for this long. */
const survivalMs = 250
/**
 * How long the peer waits for a port after the readiness check has passed. A check can pass too early: `pg_isready` also passes for the
 * temporary server that creates a database.
 */
const portAfterCheckMs = 10_000

/** Waits until a process is ready, has exited, or has reached its start timeout. @throws InstarError ProcessNotStarted */
export async function awaitProcessReady(launched: LaunchedProcess): Promise<StartOutcome> {
  const { job, spec, command, check } = launched
  const over = new AbortController()
  const timer = setTimeout(() => over.abort('late'), spec.readyMs)
  void command.exited.then(() => over.abort('exited'))
  const unlessExited = (outcome: StartOutcome): StartOutcome =>
    over.signal.reason === 'exited' ? { outcome: 'exited' } : outcome
  try {
    const unready = job.process.once
      ? await onceEmitted(over.signal, 'abort').then(() => ({ words: 'it was still running', isSilent: false }))
      : await pollUntilReady(check, over.signal)
    if (unready !== undefined) return unlessExited({ outcome: 'late', unready })
    const begunMs = performance.now()
    const isSure = await awaitReadyCondition(launched, over.signal)
    const areOpen = async () => (await findClosedEndpoints(check, spec.expectedEndpoints)).length === 0
    await poll(areOpen, over.signal, portAfterCheckMs)
    return unlessExited({ outcome: 'ready', isSure, signMs: Math.floor(performance.now() - begunMs) })
  } finally {
    clearTimeout(timer)
  }
}

/** Waits for the process's additional readiness condition, such as an open port. Returns false if its readiness remains uncertain. */
async function awaitReadyCondition({ spec, command, check }: LaunchedProcess, signal: AbortSignal): Promise<boolean> {
  switch (spec.sign) {
    case 'available':
      return poll(async () => !(await respondsWith503(check, signal)), signal)
    case 'listening':
      return (
        (await awaitListening(command, signal, spec.hasCheck ? portAfterCheckMs : spec.listeningMs)) || spec.hasCheck
      )
    case 'surviving':
      return Promise.race([delay(survivalMs), command.exited]).then(() => false)
    case undefined:
      return spec.hasCheck || check.endpoints.length > 0
  }
}

/** Whether a process listens on any port. Returns false if the ports cannot be listed, such as when too many files are open. */
export async function isListening(command: RunningCommand): Promise<boolean> {
  return (await command.ports().catch(() => [])).length > 0
}

/** Waits until a process listens on a port. Returns false after the timeout, or if `signal` aborts first. */
export function awaitListening(command: RunningCommand, signal: AbortSignal, timeoutMs?: number): Promise<boolean> {
  return poll(() => isListening(command), signal, timeoutMs)
}

async function poll(isMet: () => Promise<boolean>, signal: AbortSignal, timeoutMs = Infinity): Promise<boolean> {
  for (const begunMs = performance.now(); !signal.aborted && performance.now() - begunMs < timeoutMs;) {
    if (await isMet()) return true
    await delay(Math.min(250, 5 + (performance.now() - begunMs) / 20))
  }
  return false
}

/** Names a job's process for a message, as in `process worker of version 2`. */
export function describeJobProcess(job: ProgramJob): string {
  return describeVersionProcess({ version: job.version, process: findProcessLabel(job) })
}

/** Creates the error for a process that did not become ready. @param late the last result of its readiness check, if the start timed out */
export function createProcessStartError(job: ProgramJob, exit: ProcessExit, late?: ReadinessFailure): InstarError {
  const { once = false, readyMs = defaultReadyTimeoutMs, isMain } = job.process
  const how = describeProcessExit(exit)
  const advice = late?.isSilent && isMain && seemsToUseNoPort(job.program) ? `. ${workerAdvice}` : ''
  const [what, detail] =
    late === undefined
      ? [
          `${once ? 'failed' : 'ended before it was ready'}: ${how}${describePostgresqlAdvice(exit)}`,
          { how, reason: 'programEnded' }
        ]
      : [
          `was not ${once ? 'done' : 'ready'} within ${readyMs} ms ${formatHintToRaiseTimeout('limitFactor', isMain || isComposeProgram(job.program) ? '--start-timeout' : 'its `readyMs`')}: ${late.words}${advice}`,
          { timeoutMs: readyMs, reason: 'programLate' }
        ]
  return new InstarError(
    mentionsFullDisk(exit) ? 'DiskFull' : 'HostFailed',
    `The ${describeJobProcess(job)} ${what}.`,
    {
      detail: { ...detail, programFailed: true, ...omitUndefined({ process: findProcessLabel(job) }) }
    }
  )
}

function describePostgresqlAdvice({ lastLines = [] }: ProcessExit): string {
  const isOtherMajor = /database files are incompatible with server|pg_upgrade/.test(lastLines.join('\n'))
  return isOtherMajor
    ? '. A new major version of PostgreSQL needs a step before its start: see docs/start/postgresql.md'
    : ''
}
