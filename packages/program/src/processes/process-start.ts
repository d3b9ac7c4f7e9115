// Decides when a process may start, and when it is ready.
//
// Many compose files have neither checks nor `depends_on`, and rely on Docker to restart a service until the others are up. An upgrade
// cannot do that, because a second start may skip a migration that has failed halfway. So the peer orders such services, and waits until
// they listen on a port.

import { once as onceEmitted } from 'node:events'
import { setTimeout as delay } from 'node:timers/promises'
import {
  defined,
  endpointsOf,
  hasContainers,
  InstarError,
  listensAt,
  mayBeWorker,
  processesOf,
  raiseWords,
  readyMsDefault
} from '@instar/core'
import { describeProcessExit, type ProcessExit, type RunningCommand } from '@instar/sandbox'
import { mentionsFullDisk, nameOf, reportFailure, type ProgramJob } from '../launch/program-commands.js'
import { subjectOf } from './program-watchdog.js'
import { isUnavailable, untilReady, type ReadyCheck, type Unready } from './readiness.js'

const workerAdvice = 'If it is a worker, release it with --endpoint none. A server must listen on {port} or $PORT'
/** A container that has no sign of being ready must only survive this time. */
const briefMs = 250
/** A check such as `pg_isready` also passes for the temporary server that creates a database. That server listens on no port. */
const portAfterCheckMs = 10_000

/** Lists the containers that should start before one without `depends_on`. */
export function impliedDependenciesOf(job: ProgramJob): string[] {
  if (!hasContainers(job.program) || job.process.after.length > 0) return []
  const others = processesOf(job.program).filter(each => each.after.length === 0)
  return others.filter(process => rankOf({ ...job, process }) < rankOf(job)).map(each => each.name)
}

function rankOf(job: ProgramJob): number {
  const sharesNetwork = job.process.image?.container?.networkOf !== undefined
  if (sharesNetwork || (job.isUpgrade && !mayMigrate(job))) return 0
  if (hasEndpoint(job)) return job.process.isMain ? 4 : 3
  return shouldListen(job) ? 1 : 2
}

function hasEndpoint({ program, process }: ProgramJob): boolean {
  return endpointsOf(program).some(each => listensAt(process, each))
}

function shouldListen(job: ProgramJob): boolean {
  return job.history?.hasListened(job) ?? job.process.image?.container?.exposes === true
}

/** Whether the start of a process may migrate the data. Such a process gets only one start. */
export function mayMigrate(job: ProgramJob): boolean {
  return job.isUpgrade === true && job.history?.isUnchanged(job) !== true
}

/** Whether a process has done its work with this exit. Any other exit is a failure. */
export function isDone(job: ProgramJob, { code }: ProcessExit): boolean {
  const { once, image, isMain } = job.process
  const mayEnd = image?.container !== undefined && !image.container.restarts && !isMain && !hasEndpoint(job)
  return code === 0 && (once === true || mayEnd)
}

/** Waits until a process listens on a port. Returns false if `signal` aborts first. */
export function untilListening(command: RunningCommand, signal: AbortSignal): Promise<boolean> {
  // Linux hides the ports while too many files are open.
  return poll(async () => (await command.ports().catch(() => [])).length > 0, signal)
}

async function poll(isMet: () => Promise<boolean>, signal: AbortSignal): Promise<boolean> {
  for (const begunMs = performance.now(); !signal.aborted;) {
    if (await isMet()) return true
    await delay(Math.min(250, 5 + (performance.now() - begunMs) / 20))
  }
  return false
}

/** Waits for the signs that no check covers. If they do not come, the trial decides. Returns whether the process is surely ready. */
async function awaitSigns(
  job: ProgramJob,
  command: RunningCommand,
  check: ReadyCheck,
  signal: AbortSignal
): Promise<boolean> {
  const hasCheck = check.ready !== undefined && check.ready !== 'port'
  // Servers such as Ghost open their port first, and answer with 503 while they migrate.
  if (check.endpoints.length > 0)
    return hasCheck || !hasContainers(job.program) || poll(async () => !(await isUnavailable(check, signal)), signal)
  if (shouldListen(job)) {
    const untilMs = performance.now() + (hasCheck ? portAfterCheckMs : Infinity)
    return poll(async () => performance.now() > untilMs || (await command.ports()).length > 0, signal)
  }
  if (!hasCheck && hasContainers(job.program)) await Promise.race([delay(briefMs), command.exited])
  return hasCheck
}

/** Names the process of a job in a message. */
export function subjectOfJob(job: ProgramJob): string {
  return subjectOf({ version: job.version, process: nameOf(job) })
}

/**
 * Waits until a process is ready, or has done its work. A failure leaves nothing of it behind. An `unsure` process may still be starting.
 *
 * @param onSigns gets the time for which the peer has waited after the checks
 */
export async function awaitReady(
  job: ProgramJob,
  command: RunningCommand,
  check: ReadyCheck,
  onSigns: (ms: number) => void
): Promise<'ready' | 'unsure' | 'done'> {
  const { program, process, signal } = job
  const { once = false, readyMs = readyMsDefault } = process
  const over = new AbortController()
  const timer = setTimeout(() => over.abort('late'), readyMs)
  void command.exited.then(() => over.abort('ended'))
  const waiting = AbortSignal.any([signal, over.signal])
  let answer: Unready | undefined = { words: 'it was still running', isSilent: false }
  try {
    if (!once) answer = await untilReady(check, waiting)
    else if (!waiting.aborted) await onceEmitted(waiting, 'abort')
    if (answer === undefined) {
      const begunMs = performance.now()
      const isSure = await awaitSigns(job, command, check, waiting)
      onSigns(performance.now() - begunMs)
      if (!signal.aborted && over.signal.reason !== 'ended') return isSure ? 'ready' : 'unsure'
    }
  } catch (thrown) {
    await command.kill()
    throw thrown
  } finally {
    clearTimeout(timer)
  }
  const exit = await command.kill()
  if (isDone(job, exit)) return 'done'
  signal.throwIfAborted()
  reportFailure(job, 'program', exit)
  const how = describeProcessExit(exit)
  const advice = answer?.isSilent && process.isMain && mayBeWorker(program) ? `. ${workerAdvice}` : ''
  const [what, detail] =
    over.signal.reason === 'late'
      ? [
          `was not ${once ? 'done' : 'ready'} within ${readyMs} ms ${raiseWords('limitFactor', process.isMain ? '--start-timeout' : 'its `readyMs`')}: ${answer?.words}${advice}`,
          { timeoutMs: readyMs, reason: 'programLate' }
        ]
      : [
          `${once ? 'failed' : 'ended before it was ready'}: ${how}${majorAdviceFor(exit)}`,
          { how, reason: 'programEnded' }
        ]
  throw new InstarError(mentionsFullDisk(exit) ? 'DiskFull' : 'HostFailed', `The ${subjectOfJob(job)} ${what}.`, {
    detail: { ...detail, programFailed: true, ...defined({ process: nameOf(job) }) }
  })
}

function majorAdviceFor({ lastLines = [] }: ProcessExit): string {
  const isOtherMajor = /database files are incompatible with server|pg_upgrade/.test(lastLines.join('\n'))
  return isOtherMajor
    ? '. A new major version of PostgreSQL needs a step before its start: see docs/start/postgresql.md'
    : ''
}
