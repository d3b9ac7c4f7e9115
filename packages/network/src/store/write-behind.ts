import pLimit from 'p-limit'

const batchIntervalMs = 100
/** The maximum number of records in one batch. Encoding a batch blocks the event loop, so a larger batch would delay calls for longer. */
const batchKeysMax = 256

/** Collects the keys of changed records, and writes them in batches. The first change after an idle period is written immediately. */
export class WriteBehindQueue {
  readonly #write: (keys: readonly string[]) => Promise<void>
  readonly #keys = new Set<string>()
  readonly #serialize = pLimit(1)
  #batchTimer: NodeJS.Timeout | undefined

  /** @param write stores the current records of these keys. It must not reject */
  constructor(write: (keys: readonly string[]) => Promise<void>) {
    this.#write = write
  }

  add(key: string): void {
    this.#keys.add(key)
    if (this.#batchTimer === undefined) this.#flushAndScheduleNext()
  }

  /** Resolves when all earlier changes are written. */
  flush(): Promise<void> {
    return this.#serialize(async () => {
      const keys = [...this.#keys]
      this.#keys.clear()
      for (let at = 0; at < keys.length; at += batchKeysMax) await this.#write(keys.slice(at, at + batchKeysMax))
    })
  }

  #flushAndScheduleNext(): void {
    this.#batchTimer =
      this.#keys.size === 0 ? undefined : setTimeout(() => this.#flushAndScheduleNext(), batchIntervalMs).unref()
    void this.flush()
  }
}
