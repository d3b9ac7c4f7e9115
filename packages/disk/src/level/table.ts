import { stat } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import { unlessMissing, crc32c } from '@instar/core'
import { snappyUncompressor } from 'hysnappy'
import { contentOf, readManifest, type Damaged } from './manifest.js'
import { ByteReader, unmask } from './log.js'

// This module verifies the checksums of LevelDB's tables before the database is opened. Tables never change after they are written, so each
// file is checked only once.
//
// LevelDB would verify checksums only with the option `verify_checksums`, which the package classic-level does not set. Without a check,
// one changed byte would make a read return wrong data. The next compaction would even store that byte with a valid checksum.

/** How much data a table check has read. Both counts are 0 if all tables had already been checked. */
export interface TablesRead {
  readonly tables: number
  readonly bytes: number
}

interface LookInit {
  readonly directory: string
  /** Returns the error for a damaged table. */
  readonly damaged: Damaged
  readonly signal?: AbortSignal | undefined
  /** Awaited after each slice of the check, with the time that the slice took. Default: wait for the next turn of the event loop. */
  readonly pause?: (tookMs: number) => Promise<void>
}

/** Verifies the table files of LevelDB databases, and caches which files have passed. */
export class TableVerifier {
  /** Maps the path of each checked file to its inode, size and modification time, which reveal whether the file was replaced. */
  readonly #whole = new Map<string, string>()

  /**
   * Checks the tables of a database that were not checked before. Another process can have the database open and change it at the same
   * time.
   *
   * @throws the error that `damaged` creates, and the signal's reason
   */
  async look(init: LookInit): Promise<TablesRead> {
    const { directory, damaged, signal } = init
    const read = { tables: 0, bytes: 0 }
    const seen = new Set<string>()
    for (const [number, size] of await liveTables(directory, damaged)) {
      signal?.throwIfAborted()
      const path = tablePath(directory, number)
      const found = await stat(path, { bigint: true }).catch(unlessMissing)
      const same = found && `${found.ino} ${found.size} ${found.mtimeNs}`
      seen.add(path)
      if (same !== undefined && this.#whole.get(path) === same) continue
      const bytes = await contentOf(path).catch(unlessMissing)
      if (bytes === undefined || same === undefined) {
        // Skip a missing table if the manifest no longer lists it, because a compaction has replaced it.
        if (!(await liveTables(directory, damaged)).has(number)) continue
        throw damaged(path, 'it is missing')
      }
      if (bytes.length !== size) throw damaged(path, `it has ${bytes.length} bytes, and not ${size}`)
      const flaw = await flawOf(bytes, init)
      if (flaw !== undefined) throw damaged(path, flaw)
      this.#whole.set(path, same)
      read.tables++
      read.bytes += size
    }
    this.#forget(directory, seen)
    return read
  }

  /** Evicts deleted tables from the cache. Otherwise the cache would grow for as long as the peer runs. */
  #forget(directory: string, seen: ReadonlySet<string>): void {
    for (const path of this.#whole.keys())
      if (dirname(path) === join(directory) && !seen.has(path)) this.#whole.delete(path)
  }
}

function tablePath(directory: string, number: number): string {
  return join(directory, `${String(number).padStart(6, '0')}.ldb`)
}

/** Returns the sequence number of the newest operation in a table. Returns undefined if the table is missing or damaged. */
export async function lastSequenceOf(directory: string, table: number): Promise<number | undefined> {
  const bytes = await contentOf(tablePath(directory, table)).catch(unlessMissing)
  if (bytes === undefined || judgeTable(bytes) !== undefined) return undefined
  let last = 0
  for (const block of handlesIn(bytes, footerOf(bytes).index)) {
    let key = Buffer.alloc(0)
    for (const { sharedBytes, keyEnd } of entriesIn(bytes, block)) {
      key = Buffer.concat([key.subarray(0, sharedBytes), keyEnd])
      // A key ends with one byte for the type of the operation, and seven bytes for its sequence number.
      last = Math.max(last, Number(key.readBigUInt64LE(key.length - 8) >> 8n))
    }
  }
  return last
}

async function liveTables(directory: string, damaged: Damaged): Promise<ReadonlyMap<number, number>> {
  return (await readManifest(directory, damaged))?.tables ?? new Map<number, number>()
}

async function flawOf(bytes: Buffer, { signal, pause = () => setImmediate() }: LookInit): Promise<string | undefined> {
  const looking = scanTable(bytes)
  for (;;) {
    const begun = performance.now()
    const { done, value } = looking.next()
    if (done === true) return value
    await pause(performance.now() - begun)
    signal?.throwIfAborted()
  }
}

// The format of LevelDB's tables (see doc/table_format.md of LevelDB). A table contains blocks of entries, blocks of filters, an index of
// the filters, an index of the entries, and a footer with the positions of both indexes. Each block is followed by its compression type and
// a checksum. There are no gaps between blocks, so a gap means damage.
const footerBytes = 48
const magicBytes = 8
const magic = 0xdb4775248b80fb57n
const trailerBytes = 5
const compressed = 1

interface Handle {
  readonly offset: number
  readonly size: number
}

/** The check of a table pauses after this many bytes. */
const sliceBytes = 256 * 1024

/** Describes the damage in a LevelDB table file, or returns `undefined` if the file is intact. */
export function judgeTable(bytes: Buffer): string | undefined {
  const looking = scanTable(bytes)
  for (;;) {
    const { done, value } = looking.next()
    if (done === true) return value
  }
}

/** Checks a table like {@link judgeTable}, but in slices that take less than a millisecond each. It yields after each slice. */
function* scanTable(bytes: Buffer): Generator<undefined, string | undefined> {
  try {
    const { metaIndex, index } = footerOf(bytes)
    let at = 0
    let paused = 0
    for (const block of blocksOf(bytes, metaIndex, index)) {
      if (block.offset !== at) return `no block begins at byte ${at}`
      assertWhole(bytes, block)
      at = endOf(block)
      if (at - paused < sliceBytes) continue
      paused = at
      yield
    }
    return at === bytes.length - footerBytes ? undefined : `its footer does not begin at byte ${at}`
  } catch (error) {
    if (error instanceof Flaw) return error.message
    // A damaged position or length points beyond the end of the file.
    if (error instanceof RangeError) return 'the positions of its blocks are wrong'
    throw error
  }
}

class Flaw extends Error {}

function footerOf(bytes: Buffer): { readonly metaIndex: Handle; readonly index: Handle } {
  if (bytes.length < footerBytes) throw new Flaw('it is shorter than its footer')
  const footer = bytes.subarray(-footerBytes)
  if (footer.readBigUInt64LE(footerBytes - magicBytes) !== magic)
    throw new Flaw('its last bytes are not those of a table')
  const reader = new ByteReader(footer.subarray(0, -magicBytes), 0)
  const metaIndex = handleOf(reader)
  const index = handleOf(reader)
  while (!reader.ended) if (reader.byte() !== 0) throw new Flaw('its footer is damaged')
  return { metaIndex, index }
}

/** Yields all blocks of a table in the order in which they were written. */
function* blocksOf(bytes: Buffer, metaIndex: Handle, index: Handle): Generator<Handle> {
  yield* handlesIn(bytes, index)
  yield* handlesIn(bytes, metaIndex)
  yield metaIndex
  yield index
}

function* handlesIn(bytes: Buffer, index: Handle): Generator<Handle> {
  for (const { value } of entriesIn(bytes, index)) yield handleOf(new ByteReader(value, 0))
}

/** Yields the entries of a block. Keys are prefix-compressed: each key starts with the first `sharedBytes` bytes of the previous key. */
function* entriesIn(bytes: Buffer, at: Handle): Generator<{ sharedBytes: number; keyEnd: Buffer; value: Buffer }> {
  assertWhole(bytes, at)
  const stored = bytes.subarray(at.offset, at.offset + at.size)
  const block = bytes.readUInt8(at.offset + at.size) === compressed ? decompress(stored) : stored
  if (block === undefined) throw new Flaw(`the block at byte ${at.offset} cannot be read`)
  // A block ends with a list of restart points (offsets where a search can begin), followed by their count.
  const restarts = block.readUInt32LE(block.length - 4)
  const entries = block.subarray(0, Math.max(0, block.length - 4 * (restarts + 1)))
  const reader = new ByteReader(entries, 0)
  while (!reader.ended) {
    const sharedBytes = reader.number()
    const keyBytes = reader.number()
    const valueBytes = reader.number()
    yield { sharedBytes, keyEnd: reader.take(keyBytes), value: reader.take(valueBytes) }
  }
}

/**
 * The highest possible compression ratio. Snappy needs three bytes to encode a copy of 64 bytes, so valid data cannot expand by more than
 * this factor.
 */
const growthMax = 24
let uncompress: ReturnType<typeof snappyUncompressor> | undefined

/** Decompresses a block. Returns `undefined` if the block is not valid Snappy data. */
function decompress(stored: Buffer): Buffer | undefined {
  const length = new ByteReader(stored, 0).number()
  if (!(length <= stored.length * growthMax)) return undefined
  uncompress ??= snappyUncompressor()
  try {
    return Buffer.from(uncompress(stored, length))
  } catch {
    // Invalid data may have left the WebAssembly instance in any state, so the next block gets a new one.
    uncompress = undefined
    return undefined
  }
}

function handleOf(reader: ByteReader): Handle {
  return { offset: reader.number(), size: reader.number() }
}

function endOf({ offset, size }: Handle): number {
  return offset + size + trailerBytes
}

function assertWhole(bytes: Buffer, block: Handle): void {
  const { offset, size } = block
  if (endOf(block) > bytes.length - footerBytes) throw new Flaw(`a block at byte ${offset} reaches beyond its end`)
  const kindAt = offset + size
  if (unmask(bytes.readUInt32LE(kindAt + 1)) !== crc32c(bytes.subarray(offset, kindAt + 1)))
    throw new Flaw(`the block at byte ${offset} is damaged`)
}
