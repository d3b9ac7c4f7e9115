import { closeSync, openSync, unlinkSync } from 'node:fs'
import { join } from 'node:path'
import { formatDuration } from '@instar/formats'
import { forkConfined, type ConfinedProcess, type ConfinedProcessInit } from './fork-confined.js'
import { HangDetector, hangTimeoutMs, sampleIntervalMs, sampleProcess } from './hang-detector.js'
import { readProgress, type Activity } from './progress.js'

/** Settings for a confined process that reports its progress. Its module must call `enableProgressRecord`. */
export interface SupervisedProcessInit extends Omit<ConfinedProcessInit, 'progressFile'> {
  readonly write: string
  /** Whether the process is waiting for its next request, and so cannot hang. Default: never. */
  readonly isIdle?: () => boolean
  /** Default: {@link hangTimeoutMs}. */
  readonly hangTimeoutMs?: number | undefined
}

/** How a supervised process has ended. */
export interface SupervisedEnd {
  /** A clause such as "its process ended: SIGKILL". */
  readonly cause: string
  readonly isHung: boolean
  /** Absent if the process was last running Instar's own code. */
  readonly activity: Activity | undefined
}

/** Starts a confined process, and kills it if it hangs. The process may run for as long as it makes progress. `ended` never rejects. */
export function forkSupervised(
  init: SupervisedProcessInit
): Pick<ConfinedProcess, 'process'> & { readonly ended: Promise<SupervisedEnd> } {
  const { isIdle, hangTimeoutMs: timeoutMs = hangTimeoutMs } = init
  const path = join(init.write, 'progress')
  const progressFile = openSync(path, 'wx+')
  unlinkSync(path)
  const { process: child, ended } = forkConfined({ ...init, progressFile })
  let detector = new HangDetector(timeoutMs)
  let isHung = false
  const timer = setInterval(() => {
    if (child.pid === undefined || isIdle?.() === true) detector = new HangDetector(timeoutMs)
    else isHung ||= detector.add({ ...sampleProcess(child.pid), mark: readProgress(progressFile).mark })
    if (isHung) child.kill('SIGKILL')
  }, sampleIntervalMs)
  return {
    process: child,
    ended: ended.then(how => {
      clearInterval(timer)
      const { activity } = readProgress(progressFile)
      closeSync(progressFile)
      return { cause: isHung ? `it made no progress for ${formatDuration(timeoutMs)}` : how, isHung, activity }
    })
  }
}
