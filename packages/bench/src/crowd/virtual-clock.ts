const tickMs = 20

/** A clock that jumps from one timer to the next, in whole ticks. */
export class CrowdVirtualClock {
  #nowMs = 0
  readonly #due = new Map<number, Set<() => void>>()

  get nowMs(): number {
    return this.#nowMs
  }

  get hasTimers(): boolean {
    return this.#due.size > 0
  }

  /** Schedules a task for a later tick. Returns a function that cancels it. */
  after(delayMs: number, task: () => void): () => void {
    const atMs = this.#nowMs + Math.max(1, Math.ceil(delayMs / tickMs)) * tickMs
    const tasks = this.#due.get(atMs) ?? new Set()
    this.#due.set(atMs, tasks.add(task))
    return () => {
      if (tasks.delete(task) && tasks.size === 0) this.#due.delete(atMs)
    }
  }

  /** Runs the tasks of the next tick that has any. While they run, the global `setTimeout` and `clearTimeout` use this clock. */
  advance(): void {
    while (this.hasTimers && !this.#due.has(this.#nowMs)) this.#nowMs += tickMs
    const real = { setTimeout, clearTimeout }
    Object.assign(globalThis, {
      setTimeout: (task: () => void, delayMs: number) => this.after(delayMs, task),
      clearTimeout: (cancel?: () => void) => cancel?.()
    })
    try {
      for (const task of this.#due.get(this.#nowMs) ?? []) task()
    } finally {
      Object.assign(globalThis, real)
      this.#due.delete(this.#nowMs)
    }
  }
}
