import { omitUndefined } from '@instar/formats'
import { Session, type Runtime } from 'node:inspector'
import { parentPort, workerData } from 'node:worker_threads'
import { killHostAndHelpers } from '@instar/sandbox'
import { measureOwnMemoryBytes } from './own-memory.js'
import {
  busyHostCheckIntervalMs,
  servedCallGlobalName,
  stackFramesMax,
  toServedCall,
  toStackFrames,
  watchdogSharedArrayLayout,
  writeWatchdogReport,
  type StackSnapshot,
  type WatchdogInit,
  type WatchdogReport
} from '../protocol/watchdog-report.js'

/**
 * The watchdog of a host process. It has its own thread, because the main thread may be stuck in a loop. It kills the process in three
 * cases:
 *
 * - The peer has exited. An orphaned host would keep the state locked and block the next host (R13).
 * - The event loop is blocked for too long.
 * - The process uses too much memory.
 *
 * In the last two cases, the watchdog first pauses the main thread through V8 and reports its stack.
 */
const init = workerData as WatchdogInit
const { shared, parent, stallMs, memoryMiB, heapMiB } = init

/** How long to wait for the main thread to pause. Pausing is slow only if native code is running or the machine is busy. */
const stackTimeoutsMs = { stalled: 5000, memory: 500 }
/** The time limit for evaluating one expression in the paused thread. It is generous, because the machine may be busy. */
const evaluationTimeoutMs = 2000
/** How much the memory use must grow before the watchdog sends another memory warning (a report of the type `seen`). */
const seenStepMiB = 32
const bytesPerMiB = 1024 * 1024

let beats = -1
let checkEveryMs = busyHostCheckIntervalMs
let silentMs = 0
let seenMiB = heapMiB - seenStepMiB
let busy = false

let timer = setInterval(check, checkEveryMs)
parentPort?.on('message', (everyMs: number) => {
  checkEveryMs = everyMs
  clearInterval(timer)
  timer = setInterval(check, checkEveryMs)
})

function check(): void {
  if (process.ppid !== parent) kill()
  if (busy) return
  const usedMiB = measureOwnMemoryBytes() / bytesPerMiB
  if (isEventLoopStalled()) {
    reportAndKill(stackTimeoutsMs.stalled, snapshot => ({ type: 'stalled', silentMs, ...snapshot }))
  } else if (usedMiB > memoryMiB) {
    reportAndKill(stackTimeoutsMs.memory, snapshot => ({
      type: 'memory',
      usedMiB: Math.round(usedMiB),
      limitMiB: memoryMiB,
      ...snapshot
    }))
  } else if (usedMiB > seenMiB + seenStepMiB) {
    seenMiB = usedMiB
    busy = true
    takeSnapshot(stackTimeoutsMs.memory, snapshot => {
      writeWatchdogReport({ type: 'seen', ...snapshot })
      busy = false
    })
  }
}

function isEventLoopStalled(): boolean {
  const now = Atomics.load(shared, watchdogSharedArrayLayout.beats)
  const isServing = Atomics.load(shared, watchdogSharedArrayLayout.serving) === 1
  // Add up timer intervals instead of reading a clock. A clock keeps running while the machine is suspended, which would make the host look
  // blocked.
  silentMs = isServing && now === beats ? silentMs + checkEveryMs : 0
  beats = now
  return silentMs >= stallMs
}

function reportAndKill(waitMs: number, toReport: (snapshot: StackSnapshot) => WatchdogReport): void {
  busy = true
  takeSnapshot(waitMs, snapshot => {
    writeWatchdogReport(toReport(snapshot))
    kill()
  })
}

/**
 * The debugger expression that reads the name of the class of `this`. It is needed because the class name that V8 reports may be minified.
 * The options stop the service's code from causing side effects during the evaluation.
 */
const classNameExpression = {
  expression: 'this?.constructor?.name',
  returnByValue: true,
  silent: true,
  throwOnSideEffect: true,
  timeout: evaluationTimeoutMs
} as const

/** The debugger expression that asks the main thread which call it is serving. It calls a global function that `Watchdog` defines. */
const servedCallExpression = {
  expression: `globalThis[Symbol.for('${servedCallGlobalName}')]()`,
  returnByValue: true,
  silent: true,
  timeout: evaluationTimeoutMs
} as const

/** Briefly pauses the main thread to read its stack and the call that it is serving. Calls `onSnapshot` exactly once. */
function takeSnapshot(waitMs: number, onSnapshot: (snapshot: StackSnapshot) => void): void {
  const session = new Session()
  let isOver = false
  let frames: Array<{ readonly function: string; of?: string | undefined }> = []
  let served: ReturnType<typeof toServedCall>
  const over = (): void => {
    if (isOver) return
    isOver = true
    clearTimeout(timer)
    // The main thread continues when the session is disconnected.
    session.disconnect()
    onSnapshot({ frames: toStackFrames(frames), ...omitUndefined({ call: served }) })
  }
  const timer = setTimeout(over, waitMs)
  try {
    session.connectToMainThread()
    session.once('Debugger.paused', ({ params: { callFrames } }) => {
      const innermost = callFrames.slice(0, stackFramesMax)
      frames = innermost.map(frame => ({ function: frame.functionName, of: frame.this.className ?? undefined }))
      let asked = innermost.length + 1
      // Evaluate in the global scope. With `evaluateOnCallFrame` on the innermost frame, the watchdog often failed to name the call.
      session.post(
        'Runtime.evaluate',
        servedCallExpression,
        (error: Error | null, response: Runtime.EvaluateReturnType) => {
          if (error === null && response.exceptionDetails === undefined) served = toServedCall(response.result.value)
          if (--asked === 0) over()
        }
      )
      for (const [i, { callFrameId }] of innermost.entries()) {
        session.post('Debugger.evaluateOnCallFrame', { callFrameId, ...classNameExpression }, (error, response) => {
          const name: unknown = error === null ? response.result.value : undefined
          if (typeof name === 'string' && frames[i] !== undefined) frames[i].of = name
          if (--asked === 0) over()
        })
      }
    })
    session.post('Debugger.enable')
    session.post('Debugger.pause')
  } catch {
    // In a rehearsal, the process is not allowed to use the inspector. The report then has no stack trace.
    over()
  }
}

function kill(): void {
  killHostAndHelpers(process.pid)
  process.kill(process.pid, 'SIGKILL')
}
