/**
 * A job that must run alone. `start` returns a promise that resolves when the next job may begin. This job's result may not be on the disk
 * yet at that time.
 */
export interface CommandQueueJob {
  start(): Promise<void>
}

/** Runs the commands of one object one after the other, in the order of their arrival (§9). */
export class SerialCommandQueue {
  readonly #waiting: CommandQueueJob[] = []
  #running: CommandQueueJob | undefined
  readonly #idle: Array<() => void> = []

  get waiting(): number {
    return this.#waiting.length
  }

  get busy(): boolean {
    return this.#running !== undefined
  }

  push(job: CommandQueueJob): void {
    if (this.#running === undefined) {
      this.#run(job)
      return
    }
    // Start the job from a promise created here, so that it gets the async context of its own call, not of the previous job. The host uses
    // the async context to attribute work to calls.
    const { promise, resolve } = Promise.withResolvers<undefined>()
    const done = promise.then(() => job.start())
    this.#waiting.push({
      start: () => {
        resolve(undefined)
        return done
      }
    })
  }

  /** Runs the given work while no command runs, and returns its result. */
  runExclusive<T>(work: () => Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => this.push({ start: () => work().then(resolve, reject) }))
  }

  async idle(): Promise<void> {
    if (this.#running !== undefined) await new Promise<void>(resolve => this.#idle.push(resolve))
  }

  #run(job: CommandQueueJob): void {
    this.#running = job
    void job.start().then(() => {
      this.#running = undefined
      const next = this.#waiting.shift()
      if (next !== undefined) this.#run(next)
      else for (const resolve of this.#idle.splice(0)) resolve()
    })
  }
}
