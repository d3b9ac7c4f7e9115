// Picks a sample of a state's entries. Entries of one collection share a key prefix, such as a sublevel or `user:`. Simply taking the first
// entries would miss a small collection that sorts after a large one.
//
// So the sample is a breadth-first search over key ranges. Each step takes a few entries from a range. It splits the rest of the range in
// two, at the first byte in which the keys differ, and adds both halves to a queue. If the search runs to its end, it returns every entry
// exactly once.

import { useAndClose } from '@instar/formats'
import type { StateDatabase } from '../state/database.js'
import { iterateStoredEntries } from '../state/merged-entries.js'
import type { ByteKey, ByteKeyRange } from '../state/write-layer.js'

const entriesPerRange = 16

/** Returns the entries of these ranges in small chunks, in an order that reaches many different key prefixes early. */
export async function* sampleStateEntries(
  db: StateDatabase,
  ranges: readonly ByteKeyRange[]
): AsyncGenerator<Array<[ByteKey, Buffer]>, void> {
  const take = (range: ByteKeyRange, limit: number, reverse = false) =>
    useAndClose(iterateStoredEntries(db, range, { reverse, limit }), entries => entries.next(limit))
  const queue = [...ranges]
  for (const range of queue) {
    // The database may return fewer entries than requested if they are large, so a short chunk does not mean that the range has ended.
    const part = await take(range, entriesPerRange)
    const [taken] = part.at(-1) ?? []
    if (taken === undefined) continue
    yield part
    const rest = { ...range, lower: taken, lowerInside: false }
    const [first] = (await take(rest, 1))[0] ?? []
    if (first === undefined) continue
    const [last = first] = (await take(rest, 1, true))[0] ?? []
    const middle = findMiddleKey(first, last)
    queue.push({ ...rest, upper: middle, upperInside: false }, { ...rest, lower: middle, lowerInside: true })
  }
}

/** Returns a short key between `first` (exclusive) and `last` (inclusive). If the two are equal, returns that key. */
function findMiddleKey(first: ByteKey, last: ByteKey): ByteKey {
  let at = 0
  while (at < last.length && last[at] === first[at]) at++
  if (at === last.length) return last
  return last.slice(0, at) + String.fromCharCode(Math.ceil(((first.charCodeAt(at) || 0) + last.charCodeAt(at)) / 2))
}
