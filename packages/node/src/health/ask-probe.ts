import { setTimeout as pause } from 'node:timers/promises'
import { CallError, defined, messageOf, unlessAborted, type Effect, type Json, type ProbeOutcome } from '@instar/core'
import { contractMethod, encodeValue } from '@instar/simulator-runtime/codec'
import type { HostPort } from '../host/host-port.js'
import { overloadStatuses } from './health-watch.js'

type Probe = Extract<Effect, { effect: 'probe' }>

/** The host counts as busy if its trivial calls together take longer than this fraction of the probe's timeout. */
const promptShare = 0.1

/**
 * Checks the service's health by calling the probe method that the upgrade specifies (§15). Never throws.
 *
 * A timeout gives the code `DeadlineExceeded`, or `Busy` if the host was occupied with other calls. `Busy` does not count against the
 * version, so a caller cannot make a healthy version fail by overloading the host.
 */
export async function askProbe(
  host: Pick<HostPort, 'call' | 'serving'>,
  self: string,
  { version, className, revision, method, args, timeoutMs }: Probe,
  stopping: AbortSignal
): Promise<ProbeOutcome> {
  if (!host.serving) return failed(new CallError('Upgrading', { message: 'no host process accepts calls now' }))
  // The arguments are a valid JSON array, because they were checked when the descriptor was validated.
  const body = encodeValue(JSON.parse(args) as Json[])
  const late = AbortSignal.timeout(timeoutMs)
  const signal = AbortSignal.any([stopping, late])
  const tooLate = () => new CallError('DeadlineExceeded', { message: `it did not answer within ${timeoutMs} ms` })
  const call = {
    version,
    className,
    seq: 0,
    doneBelow: 0,
    remainingMs: timeoutMs,
    caller: self,
    isProbe: true
  } as const
  // Test whether the host is busy by also requesting the contract, a trivial call that runs no service code.
  let isOver = false
  const trivial = () => host.call({ ...call, revision, method: contractMethod }, encodeValue([]), stopping)
  const isPrompt = staysPrompt(trivial, promptShare * timeoutMs, () => isOver || signal.aborted)
  try {
    await unlessAborted(host.call({ ...call, revision, method }, body, signal), late, tooLate)
    return { of: 'probe', ok: true }
  } catch (thrown) {
    const isLate = thrown instanceof CallError && thrown.code === 'DeadlineExceeded'
    if (!isLate || stopping.aborted || (await isPrompt)) return failed(thrown)
    return failed(new CallError('Busy', { message: `the host was busy with other calls: ${messageOf(thrown)}` }))
  } finally {
    isOver = true
  }
}

/**
 * Repeats a trivial call until the probe is over, because another call can block the host at any time after the probe has begun. Returns
 * whether all answers together took at most `allowedMs`.
 */
async function staysPrompt(call: () => Promise<unknown>, allowedMs: number, isOver: () => boolean): Promise<boolean> {
  let leftMs = allowedMs
  do {
    const begunMs = performance.now()
    if (!(await answeredWithin(call(), leftMs))) return false
    leftMs = Math.max(0, leftMs - (performance.now() - begunMs))
    await pause(allowedMs, undefined, { ref: false })
  } while (!isOver())
  return true
}

function answeredWithin(answer: Promise<unknown>, ms: number): Promise<boolean> {
  return new Promise(resolve => {
    const timer = setTimeout(resolve, ms, false)
    const settle = (): void => {
      clearTimeout(timer)
      resolve(true)
    }
    answer.then(settle, settle)
  })
}

function failed(thrown: unknown): ProbeOutcome {
  const code = thrown instanceof CallError ? thrown.code : 'Failed'
  // An idle host does not prove that the service is idle. Another caller's work can occupy a program, a lock or a thread pool.
  const isOverloaded = thrown instanceof CallError && overloadStatuses.has(thrown.detail.http?.status)
  const isUncertain = code === 'DeadlineExceeded' || isOverloaded || undefined
  return { of: 'probe', ok: false, code, cause: messageOf(thrown, 200), ...defined({ isUncertain }) }
}
