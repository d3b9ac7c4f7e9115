import { setTimeout as wait } from 'node:timers/promises'
import { isDeepStrictEqual } from 'node:util'
import { messageOf } from '@instar/formats'
import type { StubOf } from '@instar/simulator-runtime'
import { createNote, type oldNotesContract } from '../fixtures/notes.js'

export type OldNotes = Pick<StubOf<typeof oldNotesContract>, 'get' | 'put'>

const intervalMs = 100

/** A caller of version 1 that writes a note and reads it back, ten times a second. It stops at the first failed or wrong call. */
export class VerifyingCaller {
  readonly #notes: OldNotes
  readonly #failure = new AbortController()
  /** The stars of each acknowledged write, by the note's index. */
  readonly #written = new Map<number, number>()
  readonly #ended: Promise<void>
  #round: Promise<void> = Promise.resolve()
  #longestMs = 0
  #isStopped = false

  /** @param toIndex returns the index of the note that a round writes */
  constructor(notes: OldNotes, toIndex: (round: number) => number) {
    this.#notes = notes
    this.#ended = this.#callUntilStopped(toIndex).catch((cause: unknown) =>
      this.#failure.abort(new Error(`a call has failed: ${messageOf(cause)}`, { cause }))
    )
  }

  /** Aborts when a call fails or returns a wrong result. */
  get failure(): AbortSignal {
    return this.#failure.signal
  }

  /** Returns the longest latency since the previous request, including that of the running call. @throws Error if a call has failed */
  async takeLongestMs(): Promise<number> {
    await this.#round.catch(() => this.#ended)
    this.failure.throwIfAborted()
    const longestMs = this.#longestMs
    this.#longestMs = 0
    return longestMs
  }

  /** Stops, and reads all written notes again. @throws Error if a call has failed, or if a write is lost */
  async verifyWrites(): Promise<void> {
    await this.stop()
    this.failure.throwIfAborted()
    for (const [n, stars] of this.#written) await verifyNote(this.#notes, n, stars)
  }

  stop(): Promise<void> {
    this.#isStopped = true
    return this.#ended
  }

  async #callUntilStopped(toIndex: (round: number) => number): Promise<void> {
    for (let round = 1; !this.#isStopped; round++) {
      this.#round = this.#writeAndRead(toIndex(round), round)
      await Promise.all([this.#round, wait(intervalMs)])
    }
  }

  async #writeAndRead(n: number, stars: number): Promise<void> {
    const begunMs = performance.now()
    await this.#notes.put(n, createNote(n, stars))
    const writtenMs = performance.now()
    this.#written.set(n, stars)
    await verifyNote(this.#notes, n, stars)
    this.#longestMs = Math.max(this.#longestMs, writtenMs - begunMs, performance.now() - writtenMs)
  }
}

/** Reads a note. @throws Error unless it is the generated note with these stars */
export async function verifyNote(notes: OldNotes, n: number, stars: number): Promise<void> {
  const found = await notes.get(n)
  if (!isDeepStrictEqual(found, createNote(n, stars)))
    throw new Error(`the note ${n} should have ${stars} stars, but it is ${JSON.stringify(found)}`)
}
