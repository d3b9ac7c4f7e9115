import pLimit from 'p-limit'

const pauseMs = 100
/** Encoding a batch blocks the event loop, so the batch size limits how long calls are delayed. */
const batchKeysMax = 256

/** Collects the keys of changed records, and writes them in batches. The first change after an idle period is written immediately. */
export class WriteBehind {
  readonly #write: (keys: readonly string[]) => Promise<void>
  readonly #keys = new Set<string>()
  readonly #inTurn = pLimit(1)
  #pause: NodeJS.Timeout | undefined

  /** @param write stores the current records of these keys. It must not reject */
  constructor(write: (keys: readonly string[]) => Promise<void>) {
    this.#write = write
  }

  add(key: string): void {
    this.#keys.add(key)
    if (this.#pause === undefined) this.#writeAndPause()
  }

  /** Resolves when all earlier changes are written. */
  flush(): Promise<void> {
    return this.#inTurn(async () => {
      const keys = [...this.#keys]
      this.#keys.clear()
      for (let at = 0; at < keys.length; at += batchKeysMax) await this.#write(keys.slice(at, at + batchKeysMax))
    })
  }

  #writeAndPause(): void {
    this.#pause = this.#keys.size === 0 ? undefined : setTimeout(() => this.#writeAndPause(), pauseMs).unref()
    void this.flush()
  }
}
