import { findProcessEntry, hasProcFileSystem, readProc, splitProcStatFields } from '../process-table.js'

/** A process hangs if it has had this much time, and has made no progress. One call of a method usually takes a millisecond. */
export const hangTimeoutMs = 30_000
/** The time between two samples of a supervised process. */
export const sampleIntervalMs = 500

/** What a process is doing at one moment. */
export interface ProcessSample {
  /** Changes whenever the process makes progress. */
  readonly mark: string
  /** A `runnable` process uses a CPU, or waits for one. */
  readonly state: 'runnable' | 'sleeping' | 'stopped'
  /** The CPU time that the process has used so far. Absent if the system does not report it. */
  readonly cpuMs?: number
}

/**
 * Decides from regular samples whether a process hangs. It counts only the time that the process could use, so a process that is stopped
 * or gets no CPU does not hang. It counts samples instead of reading a clock, so a pause of the whole machine does not count either.
 */
export class HangDetector {
  readonly #timeoutMs: number
  #last: ProcessSample | undefined
  #stalledMs = 0

  constructor(timeoutMs = hangTimeoutMs) {
    this.#timeoutMs = timeoutMs
  }

  /** Takes the next sample, and returns whether the process hangs. Call this method every {@link sampleIntervalMs}. */
  add(sample: ProcessSample): boolean {
    const last = this.#last
    this.#last = sample
    if (sample.mark !== last?.mark) this.#stalledMs = 0
    else if (sample.state === 'runnable' && sample.cpuMs !== undefined)
      this.#stalledMs += Math.min(sample.cpuMs - (last.cpuMs ?? 0), sampleIntervalMs)
    else if (sample.state !== 'stopped') this.#stalledMs += sampleIntervalMs
    return this.#stalledMs >= this.#timeoutMs
  }
}

/** Linux reports CPU times in hundredths of a second, whatever the kernel's own tick rate is. */
const tickMs = 10

/** Reads the state and the CPU time of a process. */
export function sampleProcess(pid: number): Omit<ProcessSample, 'mark'> {
  if (!hasProcFileSystem) return { state: findProcessEntry(pid)?.isSuspended === true ? 'stopped' : 'runnable' }
  const fields = splitProcStatFields(readProc(`${pid}/stat`))
  const state = fields[0] === 'R' ? 'runnable' : fields[0]?.toUpperCase() === 'T' ? 'stopped' : 'sleeping'
  return { state, cpuMs: (Number(fields[11] ?? 0) + Number(fields[12] ?? 0)) * tickMs }
}
