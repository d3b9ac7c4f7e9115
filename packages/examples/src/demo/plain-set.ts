import type { Colour } from '../int-set/contracts.js'

/**
 * The expected elements of one peer's object. A caller must lock an element before making a call for that element. The locks keep the
 * correct answer predictable, even though two clients call concurrently and retry.
 */
export class PlainSet {
  readonly #colours = new Map<number, Colour>()
  readonly #tainted = new Set<number>()
  /** The locked elements. Each has a queue of the callers that wait for its lock. */
  readonly #taken = new Map<number, (() => void)[]>()
  /** Number of possible elements. The clients use the elements 0 to `span` - 1. */
  readonly span: number

  constructor(span: number) {
    this.span = span
  }

  colourOf(x: number): Colour | undefined {
    return this.#colours.get(x)
  }

  set(x: number, colour: Colour | undefined): void {
    if (colour === undefined) this.#colours.delete(x)
    else this.#colours.set(x, colour)
  }

  get size(): number {
    return this.#colours.size
  }

  /** Locks the element. @returns false if it is already locked, or if its value is unknown after a failed call */
  tryTake(x: number): boolean {
    if (this.#taken.has(x) || this.#tainted.has(x)) return false
    this.#taken.set(x, [])
    return true
  }

  /** Waits until no other caller has locked the element, and locks it. */
  async take(x: number): Promise<void> {
    const waiting = this.#taken.get(x)
    if (waiting === undefined) this.#taken.set(x, [])
    else await new Promise<void>(resolve => waiting.push(resolve))
  }

  release(x: number): void {
    const next = this.#taken.get(x)?.shift()
    if (next === undefined) this.#taken.delete(x)
    else next()
  }

  /** Marks the element's value as unknown, after a call got no answer or a wrong answer. */
  taint(x: number): void {
    this.#tainted.add(x)
  }

  isTainted(x: number): boolean {
    return this.#tainted.has(x)
  }
}
