/** What the watchdog thread can read while the main thread is blocked. */
export interface StallReadings {
  /** The processor time of the main thread, in milliseconds. */
  readonly cpuMs: number
  /** How many calls the host has begun. */
  readonly begun: number
  /** How many calls the host has answered. */
  readonly answered: number
}

/** A blocked main thread counts as starved if it gets less than this share of a processor core. */
const starvedShare = 0.25

/**
 * Finds out whether one call alone explains a blocked event loop. Snapshots of the stack cannot prove that, because a caller can place its
 * own work between them, or overload the machine.
 */
export class StallMeter {
  readonly #read: () => StallReadings
  readonly #first: StallReadings
  #lastCpuMs: number | undefined
  #usedCpuMs = 0

  /** Starts to measure a stall that is under way. */
  constructor(read: () => StallReadings) {
    this.#read = read
    this.#first = read()
    this.#lastCpuMs = this.#first.cpuMs
  }

  /** Adds the processor time since the last call. */
  measure(): void {
    const { cpuMs } = this.#read()
    this.#usedCpuMs += cpuMs - (this.#lastCpuMs ?? cpuMs)
    this.#lastCpuMs = cpuMs
  }

  /** Ignores the processor time until the next measurement. Call it before a snapshot, which uses the main thread too. */
  skip(): void {
    this.#lastCpuMs = undefined
  }

  /** Whether several calls were open during a stall of this length, or the main thread got little processor time. */
  mayBeByOthers(silentMs: number): boolean {
    const { begun, answered } = this.#first
    // `| 0` keeps the difference correct after a counter has wrapped around.
    const wasShared = ((begun - answered) | 0) > 1 || this.#read().begun !== begun
    return wasShared || this.#usedCpuMs < starvedShare * silentMs
  }
}
