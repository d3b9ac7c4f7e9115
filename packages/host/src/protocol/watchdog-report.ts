import { AsyncLocalStorage } from 'node:async_hooks'
import { writeSync } from 'node:fs'
import { formatHintToRaiseTimeout, maybeParseJson, omitUndefined, type FailedCall } from '@instar/formats'
import { describeProcessExit, type ProcessExit } from '@instar/sandbox'

/** One function on the stack of the host's main thread. The field `of` names the class of the function's `this` value, if there is one. */
export interface StackFrame {
  readonly function: string
  readonly of?: string
}

/** What the host's main thread was doing when the watchdog thread paused it. */
export interface StackSnapshot {
  /** The stack, innermost function first. Empty if the thread could not be paused. */
  readonly frames: readonly StackFrame[]
  /** The call that the code was serving. Null if no call was being served, and absent if this is unknown. */
  readonly call?: ServedCall | null
}

/**
 * A report that a host process writes before it ends, as one line of JSON. The types are:
 *
 * - `stalled` and `memory`: the process exceeds a limit, and is about to be killed.
 * - `seen`: memory use has grown past the heap limit, so V8 may end the process soon.
 * - `ending`: code running in the host is terminating the process.
 */
export type WatchdogReport =
  | (StackSnapshot & { readonly type: 'stalled'; readonly silentMs: number })
  | (StackSnapshot & { readonly type: 'memory'; readonly usedMiB: number; readonly limitMiB: number })
  | (StackSnapshot & { readonly type: 'seen' })
  | (StackSnapshot & { readonly type: 'ending' })

/** The limits that the watchdog thread enforces on a host process. */
export interface WatchdogLimits {
  /** How long the event loop is allowed to be blocked while the host serves calls. */
  readonly stallMs: number
  /** The memory limit for the whole process, including buffers outside the heap. */
  readonly memoryMiB: number
}

export interface WatchdogInit extends WatchdogLimits {
  /** The process id of the peer. The host ends when the peer has ended. */
  readonly parent: number
  readonly heapMiB: number
  readonly shared: Int32Array
}

/** Indexes into the array that the main thread shares with the watchdog thread. */
export const watchdogSharedArrayLayout = { beats: 0, serving: 1, length: 2 } as const

/** How often the watchdog checks a busy host. */
export const busyHostCheckIntervalMs = 100

/** The file descriptor of the pipe for reports. The watchdog thread can write to it even if the main thread is blocked. */
export const reportPipeFd = 5

/** The name of the global function that returns `getCurrentServedCall`. The watchdog thread calls it while the main thread is paused. */
export const servedCallGlobalName = 'instar.servedCall'

export function writeWatchdogReport(report: WatchdogReport): void {
  try {
    writeSync(reportPipeFd, `${JSON.stringify(report)}\n`)
  } catch {
    // The peer has exited. The watchdog thread will soon detect the exit and stop this host.
  }
}

const lineCharactersMax = 16 * 1024
export const stackFramesMax = 24
const nameCharactersMax = 120

/** Parses a report line from a host process. The service's code can write to the same pipe, so the line can contain anything. */
export function parseWatchdogReport(line: string): WatchdogReport | undefined {
  if (line.length > lineCharactersMax) return undefined
  const value = maybeParseJson(line)
  const { type, frames, call, silentMs, usedMiB, limitMiB } = (value ?? {}) as Record<string, unknown>
  const served = toServedCall(call)
  const snapshot = { frames: toStackFrames(frames), ...omitUndefined({ call: served }) }
  if (type === 'seen' || type === 'ending') return { type, ...snapshot }
  if (type === 'stalled' && isCount(silentMs)) return { type, silentMs, ...snapshot }
  if (type === 'memory' && isCount(usedMiB) && isCount(limitMiB)) return { type, usedMiB, limitMiB, ...snapshot }
  return undefined
}

/**
 * Converts an untrusted value from a report to a call, or to null for "no call".
 * @returns undefined if the value is neither a call nor null
 */
export function toServedCall(value: unknown): ServedCall | null | undefined {
  if (value === null) return null
  const { caller, revision, method, isAnswered } = (value ?? {}) as Record<string, unknown>
  if (typeof caller !== 'string' || typeof method !== 'string' || !isCount(revision)) return undefined
  const call = {
    caller: caller.slice(0, nameCharactersMax),
    revision,
    method: method.slice(0, nameCharactersMax)
  }
  return isAnswered === true ? { ...call, isAnswered } : call
}

export function toStackFrames(value: unknown): readonly StackFrame[] {
  if (!Array.isArray(value)) return []
  return value.slice(0, stackFramesMax).flatMap((each: unknown) => {
    const { function: name, of } = (each ?? {}) as Record<string, unknown>
    if (typeof name !== 'string') return []
    const frame = { function: name.slice(0, nameCharactersMax) }
    return typeof of === 'string' ? { ...frame, of: of.slice(0, nameCharactersMax) } : frame
  })
}

function isCount(value: unknown): value is number {
  return typeof value === 'number' && Number.isFinite(value) && value >= 0
}

/** A method that was running when its host process ended. */
export interface RunningMethod {
  readonly className: string
  readonly revision: number
  readonly method: string
}

/** A call that a host is serving. */
export interface ServedCall extends FailedCall {
  /**
   * Set once the host has responded to the call. From then on, the call is not blamed for a crash. A timer that the call has started still
   * runs in the call's async context, but may by then be working for other callers.
   */
  isAnswered?: true
}

const calls = new AsyncLocalStorage<ServedCall>()

/**
 * Runs the given function in the async context of a call. Within that context, `getCurrentServedCall` returns the call, even after an `await` or in a
 * timer.
 */
export function runInCallContext<T>(call: ServedCall, handle: () => Promise<T>): Promise<T> {
  const answered = calls.run(call, handle)
  const mark = (): void => {
    call.isAnswered = true
  }
  answered.then(mark, mark)
  return answered
}

/** Returns the call that the current code is serving. Returns null outside any call, for example in a timer started at import time. */
export function getCurrentServedCall(): ServedCall | null {
  return calls.getStore() ?? null
}

/** How a host process ended. */
export interface HostProcessExit extends ProcessExit {
  readonly watch?: WatchdogReport
}

/** Like `describeProcessExit`, but names the limit if the watchdog has ended the host. */
export function describeHostExit(exit: HostProcessExit): string {
  if (exit.watch?.type === 'memory') return `it used more than ${exit.watch.limitMiB} MiB of memory`
  if (exit.watch?.type === 'stalled')
    return `its event loop was blocked for ${exit.watch.silentMs} ms ${formatHintToRaiseTimeout('stallMs')}`
  return describeProcessExit(exit)
}

/** Whether V8 has ended the process because its heap was full. */
export function didExitWithFullHeap({ lastStderr }: ProcessExit): boolean {
  return /heap out of memory|Reached heap limit/.test(lastStderr)
}
