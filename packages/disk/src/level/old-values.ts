// A snapshot of `SerialDatabase` is a *moment* between two writes. The moments form a chain, the oldest first. Each holds the values that
// were overwritten between it and the next moment. So the value of a key at a moment is the first one that the chain holds from there on.
// If the chain holds none, the key has not changed.

import { CallError } from '@instar/formats'

/** The memory for the old values that running queries may still read. */
export const oldValueLimits = {
  /**
   * A query sees the state as it was when the query began, so the host keeps the values that are overwritten meanwhile. Above this size,
   * the oldest query gets `Busy` at its next read.
   */
  oldValueBytesMax: 64 * 1024 * 1024,
  /** Builds, sweeps and cleanups wait for running queries once they have caused this much of those old values. */
  backgroundOldValueBytesMax: 16 * 1024 * 1024
} as const

/** The memory that one old value needs in addition to its bytes and those of its key. */
const entryOverheadBytes = 100

/** Bytes with one character per byte. Such strings need less memory than buffers, and `<` sorts them like LevelDB. */
type ByteString = string

/** The keys from `from` up to, but without, `to`. Without `to`, the span has no end. */
export interface KeySpan {
  readonly from: ByteString
  readonly to: ByteString | undefined
}

/** The state of a database after a number of writes. Only its {@link OldValues} may change the fields. */
export class Moment {
  readonly writes: number
  readers = 0
  isExpired = false
  previous: Moment | undefined
  next: Moment | undefined
  /** `null` means that the key did not exist. */
  readonly values = new Map<ByteString, ByteString | null>()
  bytes = 0
  backgroundBytes = 0
  /** The keys of `values` are sorted only for an iterator. Each run is less than half as long as the one before it. */
  #runs: ByteString[][] = []
  #unsorted: ByteString[] = []

  constructor(writes: number) {
    this.writes = writes
  }

  /** Adds the value of a new key, and returns its size in memory. */
  add(key: ByteString, value: ByteString | null): number {
    const bytes = key.length + (value?.length ?? 0) + entryOverheadBytes
    this.values.set(key, value)
    this.#unsorted.push(key)
    this.bytes += bytes
    return bytes
  }

  /** Frees the values of a moment that has left its chain. A query may refer to it for much longer. */
  expire(): void {
    this.isExpired = true
    this.previous = this.next = undefined
    this.values.clear()
    this.#runs = []
    this.#unsorted = []
  }

  /** @throws CallError Busy if the moment has expired. That code does not count against the health of a version. */
  assertReadable(): void {
    if (!this.isExpired) return
    const message = 'too much of the state has changed since this query began: call it again, or let it read sooner'
    throw new CallError('Busy', { message, retryAfterMs: 50 })
  }

  /** Returns the value that a key had at this moment, `null` if it had none, or `undefined` if no later write was saved. */
  find(key: ByteString): Buffer | null | undefined {
    let value = this.values.get(key)
    for (let each = this.next; value === undefined && each !== undefined; each = each.next) value = each.values.get(key)
    return typeof value === 'string' ? Buffer.from(value, 'latin1') : value
  }

  /** Whether {@link find} knows any key. */
  get hasOldValues(): boolean {
    // The recursion is short, because only the two newest moments can be empty.
    return this.values.size > 0 || this.next?.hasOldValues === true
  }

  /** Lists the first `count` keys of a span that {@link find} knows, in the order of an iterator. */
  listKeys(span: KeySpan, reverse: boolean, count: number): ByteString[] {
    const found = this.#listOwnKeys(span, reverse, count)
    for (let each = this.next; each !== undefined; each = each.next)
      for (const key of each.#listOwnKeys(span, reverse, count)) found.push(key)
    const sorted = [...new Set(found)].sort()
    return (reverse ? sorted.reverse() : sorted).slice(0, count)
  }

  #listOwnKeys({ from, to }: KeySpan, reverse: boolean, count: number): ByteString[] {
    if (this.#unsorted.length > 0) {
      let run = this.#unsorted
      while ((this.#runs.at(-1)?.length ?? Infinity) <= 2 * run.length) run = (this.#runs.pop() ?? []).concat(run)
      this.#runs.push(run.sort())
      this.#unsorted = []
    }
    return this.#runs.flatMap(run => {
      const [start, end] = [countKeysBelow(run, from), to === undefined ? run.length : countKeysBelow(run, to)]
      return reverse ? run.slice(Math.max(start, end - count), end) : run.slice(start, Math.min(end, start + count))
    })
  }
}

/** The chain of the moments that have readers. */
export class OldValues {
  readonly #bytesMax: number
  #oldest: Moment | undefined
  #newest: Moment | undefined
  bytes = 0
  /** The part of `bytes` that background writes have caused. */
  backgroundBytes = 0

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax
  }

  /** Returns the moment after `writes` writes, which must be the present. Pass it to {@link release} exactly once. */
  acquire(writes: number): Moment {
    let moment = this.#newest
    if (moment?.writes !== writes) {
      moment = new Moment(writes)
      moment.previous = this.#newest
      if (this.#newest === undefined) this.#oldest = moment
      else this.#newest.next = moment
      this.#newest = moment
    }
    moment.readers++
    return moment
  }

  release(moment: Moment): void {
    if (--moment.readers > 0 || moment.isExpired) return
    const { previous } = moment
    if (previous !== undefined) {
      let bytes = 0
      for (const [key, value] of moment.values) if (!previous.values.has(key)) bytes += previous.add(key, value)
      this.#count(previous, bytes, Math.min(bytes, moment.backgroundBytes))
    }
    this.#remove(moment)
  }

  /** Whether a moment has readers who must not see the write with this number. The first write has number 1. */
  hasMomentBefore(write: number): boolean {
    return this.#oldest !== undefined && this.#oldest.writes < write
  }

  /**
   * Saves the values that the newest write has replaced. It never throws: the oldest moments expire if the values need too much memory, or
   * if `read` fails.
   */
  save(write: NumberedWrite, read: (key: Buffer) => Buffer | undefined): void {
    const moment = this.#newest?.writes === write.number ? this.#newest.previous : this.#newest
    if (moment === undefined) return
    try {
      for (const { key } of write.operations) {
        const text = key.toString('latin1')
        if (moment.values.has(text)) continue
        const bytes = moment.add(text, read(key)?.toString('latin1') ?? null)
        this.#count(moment, bytes, write.isBackground ? bytes : 0)
        while (this.#oldest !== undefined && this.bytes > this.#bytesMax) this.#remove(this.#oldest)
        if (moment.isExpired) return
      }
    } catch {
      // A query that is called again reports the disk's error, if it reads that entry at all.
      while (this.#oldest !== undefined && !moment.isExpired) this.#remove(this.#oldest)
    }
  }

  #count(moment: Moment, bytes: number, backgroundBytes: number): void {
    this.bytes += bytes
    this.backgroundBytes += backgroundBytes
    moment.backgroundBytes += backgroundBytes
  }

  #remove(moment: Moment): void {
    const { previous, next } = moment
    if (previous === undefined) this.#oldest = next
    else previous.next = next
    if (next === undefined) this.#newest = previous
    else next.previous = previous
    this.bytes -= moment.bytes
    this.backgroundBytes -= moment.backgroundBytes
    moment.expire()
  }
}

/** A write, as far as {@link OldValues.save} needs it. */
export interface NumberedWrite {
  readonly number: number
  readonly operations: ReadonlyArray<{ readonly key: Buffer }>
  readonly isBackground: boolean
}

function countKeysBelow(sorted: readonly ByteString[], bound: ByteString): number {
  let [low, high] = [0, sorted.length]
  while (low < high) {
    const middle = (low + high) >>> 1
    if ((sorted[middle] as ByteString) < bound) low = middle + 1
    else high = middle
  }
  return low
}
