import type { ChunkRef } from './bundle-folder.js'

interface Entry {
  readonly ref: ChunkRef
  readonly asked: Map<string, number>
}

/** Distributes chunk requests among the peers of one download round. A chunk that is slow to arrive is also requested from an idle peer. */
export class ChunkScheduler {
  readonly #slowMs: number
  readonly #now: () => number
  readonly #open: Map<string, Entry>
  readonly #idle = new Set<() => void>()
  #ended = false

  constructor(refs: readonly ChunkRef[], slowMs: number, now: () => number = () => performance.now()) {
    this.#slowMs = slowMs
    this.#now = now
    this.#open = new Map(refs.map(ref => [keyOf(ref), { ref, asked: new Map() }]))
  }

  /**
   * Returns the next chunk to request from `peer`, or undefined if that peer has no work left in this round. Waits while all missing chunks
   * are assigned to other peers.
   */
  async take(peer: string): Promise<ChunkRef | undefined> {
    while (!this.#ended && this.#open.size > 0) {
      const entry = this.#free() ?? this.#slow(peer)
      if (entry !== undefined) {
        entry.asked.set(peer, this.#now())
        return entry.ref
      }
      await this.#change()
    }
    return undefined
  }

  done(ref: ChunkRef): void {
    this.#open.delete(keyOf(ref))
    this.#wake()
  }

  giveBack(ref: ChunkRef, peer: string): void {
    this.#open.get(keyOf(ref))?.asked.delete(peer)
    this.#wake()
  }

  /** Ends the round. All waiting calls of {@link take} return undefined. */
  end(): void {
    this.#ended = true
    this.#wake()
  }

  #free(): Entry | undefined {
    for (const entry of this.#open.values()) if (entry.asked.size === 0) return entry
    return undefined
  }

  #slow(peer: string): Entry | undefined {
    const before = this.#now() - this.#slowMs
    for (const entry of this.#open.values()) {
      if (entry.asked.size === 1 && !entry.asked.has(peer) && [...entry.asked.values()].every(at => at <= before))
        return entry
    }
    return undefined
  }

  #change(): Promise<void> {
    return new Promise(resolve => {
      const wake = (): void => {
        clearTimeout(timer)
        this.#idle.delete(wake)
        resolve()
      }
      const timer = setTimeout(wake, this.#slowMs)
      this.#idle.add(wake)
    })
  }

  #wake(): void {
    for (const wake of [...this.#idle]) wake()
  }
}

function keyOf(ref: ChunkRef): string {
  return `${ref.chunk} ${ref.path}`
}
