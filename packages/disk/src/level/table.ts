import { stat } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import { crc32c, ignoreMissingFile } from '@instar/formats'
import { snappyUncompressor } from 'hysnappy'
import { loadDatabaseFile, readLevelManifest, type DamageErrorFactory } from './manifest.js'
import { LevelRecordReader, unmaskLevelChecksum } from './log.js'

// This module verifies the checksums of LevelDB's tables before the database is opened. Tables never change after they are written, so each
// file is checked only once.
//
// LevelDB would verify checksums only with the option `verify_checksums`, which the package classic-level does not set. Without a check,
// one changed byte would make a read return wrong data. The next compaction would even store that byte with a valid checksum.

/** How much data a table check has read. Both counts are 0 if all tables had already been checked. */
export interface TableCheckStats {
  readonly tables: number
  readonly bytes: number
}

interface VerifyTablesInit {
  readonly directory: string
  /** Returns the error for a damaged table. */
  readonly damaged: DamageErrorFactory
  readonly signal?: AbortSignal | undefined
  /**
   * The check runs in short slices. After each slice, it calls this function with the slice's duration, and awaits the result. Default:
   * wait for the next turn of the event loop.
   */
  readonly pause?: (tookMs: number) => Promise<void>
}

/** Verifies the table files of LevelDB databases, and caches which files have passed. */
export class TableVerifier {
  /** Maps the path of each checked file to its inode, size and modification time, which reveal whether the file was replaced. */
  readonly #verified = new Map<string, string>()

  /**
   * Checks the tables of a database that were not checked before. Another process can have the database open and change it at the same
   * time.
   *
   * @throws the error that `damaged` creates, and the signal's reason
   */
  async verify(init: VerifyTablesInit): Promise<TableCheckStats> {
    const { directory, damaged, signal } = init
    const read = { tables: 0, bytes: 0 }
    const seen = new Set<string>()
    for (const [number, size] of await listLiveTables(directory, damaged)) {
      signal?.throwIfAborted()
      const path = tablePath(directory, number)
      const found = await stat(path, { bigint: true }).catch(ignoreMissingFile)
      const same = found && `${found.ino} ${found.size} ${found.mtimeNs}`
      seen.add(path)
      if (same !== undefined && this.#verified.get(path) === same) continue
      const bytes = await loadDatabaseFile(path).catch(ignoreMissingFile)
      if (bytes === undefined || same === undefined) {
        // Skip a missing table if the manifest no longer lists it, because a compaction has replaced it.
        if (!(await listLiveTables(directory, damaged)).has(number)) continue
        throw damaged(path, 'it is missing')
      }
      if (bytes.length !== size) throw damaged(path, `it has ${bytes.length} bytes, and not ${size}`)
      const problem = await validateTableInSlices(bytes, init)
      if (problem !== undefined) throw damaged(path, problem)
      this.#verified.set(path, same)
      read.tables++
      read.bytes += size
    }
    this.#evictDeleted(directory, seen)
    return read
  }

  /** Evicts deleted tables from the cache. Otherwise the cache would grow for as long as the peer runs. */
  #evictDeleted(directory: string, seen: ReadonlySet<string>): void {
    for (const path of this.#verified.keys())
      if (dirname(path) === join(directory) && !seen.has(path)) this.#verified.delete(path)
  }
}

function tablePath(directory: string, number: number): string {
  return join(directory, `${String(number).padStart(6, '0')}.ldb`)
}

/** Returns the sequence number of the newest operation in a table. Returns undefined if the table is missing or damaged. */
export async function findLastSequenceInTable(directory: string, table: number): Promise<number | undefined> {
  const bytes = await loadDatabaseFile(tablePath(directory, table)).catch(ignoreMissingFile)
  if (bytes === undefined || verifyLevelTable(bytes) !== undefined) return undefined
  return listVersions(bytes).reduce((last, { sequence }) => Math.max(last, sequence), 0)
}

/** One version of a key in a table, without its value. */
export interface StoredVersion {
  /** The key, with one character per byte. */
  readonly key: string
  readonly sequence: number
  readonly isDeletion: boolean
}

/**
 * Lists the versions in a table, in the order of their keys. The newest version of a key comes first.
 * @throws the error that `damaged` creates, and ENOENT
 */
export async function loadTableVersions(
  directory: string,
  table: number,
  damaged: DamageErrorFactory
): Promise<StoredVersion[]> {
  const path = tablePath(directory, table)
  const bytes = await loadDatabaseFile(path)
  try {
    return listVersions(bytes)
  } catch (error) {
    throw damaged(path, describeDamage(error))
  }
}

function listVersions(bytes: Buffer): StoredVersion[] {
  const versions: StoredVersion[] = []
  let key = Buffer.alloc(256)
  for (const block of iterateHandles(bytes, readFooter(bytes).index)) {
    for (const { sharedBytes, keyEnd } of iterateEntries(bytes, block)) {
      if (sharedBytes > key.length) throw new RangeError('a key shares more bytes than the previous one has')
      if (sharedBytes + keyEnd.length > key.length) key = Buffer.concat([key], sharedBytes + keyEnd.length)
      key.set(keyEnd, sharedBytes)
      // A key ends with one byte for the type of the operation, and seven bytes for its sequence number. Six of them suffice.
      const end = sharedBytes + keyEnd.length - 8
      const sequence = key.readUIntLE(end + 1, 6)
      versions.push({ key: key.toString('latin1', 0, end), sequence, isDeletion: key[end] === 0 })
    }
  }
  return versions
}

async function listLiveTables(directory: string, damaged: DamageErrorFactory): Promise<ReadonlyMap<number, number>> {
  return (await readLevelManifest(directory, damaged))?.tables ?? new Map<number, number>()
}

async function validateTableInSlices(
  bytes: Buffer,
  { signal, pause = () => setImmediate() }: VerifyTablesInit
): Promise<string | undefined> {
  const scan = scanTable(bytes)
  for (;;) {
    const begun = performance.now()
    const { done, value } = scan.next()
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

interface BlockHandle {
  readonly offset: number
  readonly size: number
}

/** The check of a table pauses after this many bytes. */
const sliceBytes = 256 * 1024

/** Describes the damage in a LevelDB table file, or returns `undefined` if the file is intact. */
export function verifyLevelTable(bytes: Buffer): string | undefined {
  const scan = scanTable(bytes)
  for (;;) {
    const { done, value } = scan.next()
    if (done === true) return value
  }
}

/** Checks a table like {@link verifyLevelTable}, but in slices that take less than a millisecond each. It yields after each slice. */
function* scanTable(bytes: Buffer): Generator<undefined, string | undefined> {
  try {
    const { metaIndex, index } = readFooter(bytes)
    let at = 0
    let paused = 0
    for (const block of iterateBlocks(bytes, metaIndex, index)) {
      if (block.offset !== at) return `no block begins at byte ${at}`
      assertBlockIntact(bytes, block)
      at = endOf(block)
      if (at - paused < sliceBytes) continue
      paused = at
      yield
    }
    return at === bytes.length - footerBytes ? undefined : `its footer does not begin at byte ${at}`
  } catch (error) {
    return describeDamage(error)
  }
}

/** Describes the damage that has caused an error. Throws any other error again. */
function describeDamage(error: unknown): string {
  if (error instanceof TableDamageError) return error.message
  // A damaged position or length points beyond the end of the file.
  if (error instanceof RangeError) return 'the positions of its blocks are wrong'
  throw error
}

class TableDamageError extends Error {}

function readFooter(bytes: Buffer): { readonly metaIndex: BlockHandle; readonly index: BlockHandle } {
  if (bytes.length < footerBytes) throw new TableDamageError('it is shorter than its footer')
  const footer = bytes.subarray(-footerBytes)
  if (footer.readBigUInt64LE(footerBytes - magicBytes) !== magic)
    throw new TableDamageError('its last bytes are not those of a table')
  const reader = new LevelRecordReader(footer.subarray(0, -magicBytes), 0)
  const metaIndex = readBlockHandle(reader)
  const index = readBlockHandle(reader)
  while (!reader.ended) if (reader.byte() !== 0) throw new TableDamageError('its footer is damaged')
  return { metaIndex, index }
}

/** Yields all blocks of a table in the order in which they were written. */
function* iterateBlocks(bytes: Buffer, metaIndex: BlockHandle, index: BlockHandle): Generator<BlockHandle> {
  yield* iterateHandles(bytes, index)
  yield* iterateHandles(bytes, metaIndex)
  yield metaIndex
  yield index
}

function* iterateHandles(bytes: Buffer, index: BlockHandle): Generator<BlockHandle> {
  for (const { value } of iterateEntries(bytes, index)) yield readBlockHandle(new LevelRecordReader(value, 0))
}

/** Yields the entries of a block. Keys are prefix-compressed: each key starts with the first `sharedBytes` bytes of the previous key. */
function* iterateEntries(
  bytes: Buffer,
  at: BlockHandle
): Generator<{ sharedBytes: number; keyEnd: Buffer; value: Buffer }> {
  assertBlockIntact(bytes, at)
  const stored = bytes.subarray(at.offset, at.offset + at.size)
  const block = bytes.readUInt8(at.offset + at.size) === compressed ? decompress(stored) : stored
  if (block === undefined) throw new TableDamageError(`the block at byte ${at.offset} cannot be read`)
  // A block ends with a list of restart points (offsets where a search can begin), followed by their count.
  const restarts = block.readUInt32LE(block.length - 4)
  const entries = block.subarray(0, Math.max(0, block.length - 4 * (restarts + 1)))
  const reader = new LevelRecordReader(entries, 0)
  while (!reader.ended) {
    const sharedBytes = reader.varint()
    const keyBytes = reader.varint()
    const valueBytes = reader.varint()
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
  const length = new LevelRecordReader(stored, 0).varint()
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

function readBlockHandle(reader: LevelRecordReader): BlockHandle {
  return { offset: reader.varint(), size: reader.varint() }
}

function endOf({ offset, size }: BlockHandle): number {
  return offset + size + trailerBytes
}

function assertBlockIntact(bytes: Buffer, block: BlockHandle): void {
  const { offset, size } = block
  if (endOf(block) > bytes.length - footerBytes)
    throw new TableDamageError(`a block at byte ${offset} reaches beyond its end`)
  const kindAt = offset + size
  if (unmaskLevelChecksum(bytes.readUInt32LE(kindAt + 1)) !== crc32c(bytes.subarray(offset, kindAt + 1)))
    throw new TableDamageError(`the block at byte ${offset} is damaged`)
}
