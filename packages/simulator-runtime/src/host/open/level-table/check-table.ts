import { crc32c } from '@instar/core'
import { ByteReader } from '../level-log/batches.js'
import { unmask } from '../level-log/checksum.js'
import { decompressSnappy } from './snappy.js'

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

/** Returns how a table is damaged, or `undefined` if it is undamaged. */
export function judgeTable(bytes: Buffer): string | undefined {
  const looking = scanTable(bytes)
  for (;;) {
    const { done, value } = looking.next()
    if (done === true) return value
  }
}

/** Checks a table like {@link judgeTable}, but in slices that take less than a millisecond each. It yields after each slice. */
export function* scanTable(bytes: Buffer): Generator<undefined, string | undefined> {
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
  assertWhole(bytes, index)
  const stored = bytes.subarray(index.offset, index.offset + index.size)
  const block = bytes.readUInt8(index.offset + index.size) === compressed ? decompressSnappy(stored) : stored
  if (block === undefined) throw new Flaw(`the index at byte ${index.offset} cannot be read`)
  // An index block ends with a list of restart points (offsets where a search can begin), followed by their count.
  const restarts = block.readUInt32LE(block.length - 4)
  const entries = block.subarray(0, Math.max(0, block.length - 4 * (restarts + 1)))
  const reader = new ByteReader(entries, 0)
  while (!reader.ended) {
    reader.number()
    const keyBytes = reader.number()
    const valueBytes = reader.number()
    reader.take(keyBytes)
    yield handleOf(new ByteReader(reader.take(valueBytes), 0))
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
