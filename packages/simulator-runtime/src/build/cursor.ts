import type { ByteKey } from '../state/write-layer.js'

/** Tracks how far a state conversion has got. The source states are converted in sequence, each in key order. */
export class ConversionCursor {
  readonly #sources: readonly ByteKey[]
  #source = 0
  #last: ByteKey | undefined

  constructor(sources: readonly ByteKey[]) {
    this.#sources = sources
  }

  /** The key prefix of the state that is being converted, or `undefined` once all states are converted. */
  get source(): ByteKey | undefined {
    return this.#sources[this.#source]
  }

  get last(): ByteKey | undefined {
    return this.#last
  }

  advanceTo(key: ByteKey): void {
    this.#last = key
  }

  /** Moves on to the next state to convert. Entries that are later added to the finished state are marked dirty, so a later round converts them. */
  advanceToNextSource(): void {
    this.#source++
    this.#last = undefined
  }

  /** Returns whether the initial conversion pass has already covered this key. */
  readonly hasPassed = (key: ByteKey): boolean => {
    const at = this.#sources.findIndex(prefix => key.startsWith(prefix))
    if (at === -1 || at > this.#source) return false
    return at < this.#source || (this.#last !== undefined && key <= this.#last)
  }
}
