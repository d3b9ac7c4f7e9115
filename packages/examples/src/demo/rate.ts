const windowMs = 1000

/** Computes how fast a count has grown during about the last second. */
export class Rate {
  readonly #now: () => number
  readonly #samples: { readonly atMs: number; readonly count: number }[] = []

  constructor(now: () => number) {
    this.#now = now
  }

  perSecond(count: number): number {
    const atMs = this.#now()
    this.#samples.push({ atMs, count })
    while (this.#samples.length > 2 && atMs - (this.#samples[1]?.atMs ?? atMs) >= windowMs) this.#samples.shift()
    const [first] = this.#samples
    if (first === undefined || atMs === first.atMs) return 0
    return ((count - first.count) * 1000) / (atMs - first.atMs)
  }
}
