import { DeadlineScheduler, type DeadlineHandle } from '../deadlines.js'

interface Task {
  readonly atMs: number
  readonly run: () => void
  readonly owner: object | undefined
}

/** A clock that jumps from one scheduled task to the next, so that waiting takes no real time. */
export class TestVirtualClock {
  /** The virtual time since the start. It can be fractional, which orders the tasks within one millisecond. */
  elapsedMs = 0
  readonly #tasks = new Set<Task>()

  after(delayMs: number, run: () => void, owner?: object): DeadlineHandle {
    const task = { atMs: this.elapsedMs + Math.max(delayMs, 0), run, owner }
    this.#tasks.add(task)
    return { cancel: () => void this.#tasks.delete(task) }
  }

  /** Runs the earliest task. Returns false if there is none. */
  runNext(): boolean {
    let next: Task | undefined
    for (const task of this.#tasks) if (next === undefined || task.atMs < next.atMs) next = task
    if (next === undefined) return false
    this.#tasks.delete(next)
    this.elapsedMs = next.atMs
    next.run()
    return true
  }

  /** Removes and returns the tasks of one owner that are due within the next `withinMs`. */
  take(owner: object, withinMs: number): readonly Task[] {
    const due = [...this.#tasks].filter(task => task.owner === owner && task.atMs <= this.elapsedMs + withinMs)
    for (const task of due) this.#tasks.delete(task)
    return due
  }
}

/** The deadlines of one host on a virtual clock. */
export class VirtualDeadlineScheduler extends DeadlineScheduler {
  readonly #clock: TestVirtualClock

  constructor(clock: TestVirtualClock) {
    super(() => Math.floor(clock.elapsedMs))
    this.#clock = clock
  }

  override add(remainingMs: number, overrun: () => void): DeadlineHandle {
    return this.#clock.after(remainingMs, overrun, this)
  }

  override stop(): void {
    this.#clock.take(this, Infinity)
  }

  /** Immediately fires this host's deadlines that are due within the next `ms`. The clock does not advance, so other hosts are not affected. */
  skip(ms: number): void {
    for (const { run } of this.#clock.take(this, ms)) run()
  }
}
