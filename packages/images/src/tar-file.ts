import { createHash } from 'node:crypto'
import { closeSync, createReadStream, fstatSync, openSync, readSync } from 'node:fs'
import { Readable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { createGunzip, createZstdDecompress } from 'node:zlib'
import { imageBytesMax, imageEntriesMax } from '@instar/formats'
import { extract, type Header } from 'tar-stream'

/** An entry of a tar file. `names` holds the segments of its path. */
export interface TarEntry {
  readonly header: Header & { readonly pax?: object | null }
  readonly names: readonly string[]
  readonly content: AsyncIterable<Buffer>
}

const blockBytes = 512
/**
 * The limit for an uncompressed tar file. It exceeds an image's limit, because an archive can hold several platforms, and files that a
 * later layer deletes.
 */
const tarBytesMax = 4 * imageBytesMax

/**
 * Yields the entries of a tar file that is plain or compressed with gzip or zstd.
 *
 * @param diffId the expected digest of the uncompressed tar. On a mismatch, the generator throws after the last entry
 */
export async function* streamTarEntries(file: string, diffId?: string): AsyncGenerator<TarEntry> {
  const hash = createHash('sha256')
  let [bytes, count, contentEnd] = [0, 0, 0]
  async function* padded(): AsyncGenerator<Buffer> {
    for await (const chunk of streamDecompressed(file)) {
      if ((bytes += chunk.byteLength) > tarBytesMax) throw new Error(`it has more than ${tarBytesMax / 1024 ** 3} GiB`)
      if (diffId !== undefined) hash.update(chunk)
      yield chunk
    }
    // Pad the last block. `umoci insert` 0.4.7 ends a layer right after the last file's content, which tar-stream rejects.
    if (bytes % blockBytes > 0) yield Buffer.alloc(blockBytes - (bytes % blockBytes))
  }
  const archive = extract()
  const reading = pipeline(Readable.from(padded()), archive)
  // This rejection can be ignored, because the loop below throws the same error.
  reading.catch(() => undefined)
  for await (const content of archive) {
    const header = content.header as TarEntry['header'] & { readonly byteOffset: number }
    if (++count > 2 * imageEntriesMax) throw new Error(`it has more than ${imageEntriesMax} files`)
    if (header.type === 'file') contentEnd = header.byteOffset + header.size
    yield { header, names: splitTarPath(header.name), content: content as AsyncIterable<Buffer> }
    content.resume()
  }
  await reading
  if (contentEnd > bytes) throw new Error('its last file is cut off')
  if (diffId !== undefined && `sha256:${hash.digest('hex')}` !== diffId)
    throw new Error(`its content does not match the diff_id ${diffId}`)
}

/** Splits a path in a tar file into its segments. An absolute path starts at the root of the image. */
export function splitTarPath(path: string): string[] {
  const names = path.split('/').filter(name => name !== '' && name !== '.')
  if (names.includes('..')) throw new Error(`its entry ${path} lies outside the image`)
  return names
}

/**
 * Yields the decompressed bytes of a file. It detects the compression from the first bytes, because media types are often wrong, and
 * Docker's archives have none.
 */
async function* streamDecompressed(file: string): AsyncGenerator<Buffer> {
  const descriptor = openSync(file, 'r')
  try {
    const read = (position: number, bytes: number): number => {
      const buffer = Buffer.alloc(4)
      readSync(descriptor, buffer, 0, bytes, position)
      return buffer.readUInt32LE()
    }
    const magic = read(0, 4)
    if ((magic & 0xffff) === 0x8b1f) yield* createReadStream(file).compose(createGunzip())
    else if (magic !== zstdMagic && !isSkippableFrame(magic)) yield* createReadStream(file)
    // Decompress each frame separately, because Node silently returns only the first one. A zstd:chunked layer has a frame for each file.
    else
      for (const range of findZstdFrames(read, fstatSync(descriptor).size))
        yield* createReadStream(file, range).compose(createZstdDecompress())
  } finally {
    closeSync(descriptor)
  }
}

const zstdMagic = 0xfd2fb528

function isSkippableFrame(magic: number): boolean {
  return magic >>> 4 === 0x184d2a5
}

/** Yields the byte range of each zstd frame that has content (RFC 8878, section 3.1). */
function* findZstdFrames(
  read: (position: number, bytes: number) => number,
  size: number
): Generator<{ start: number; end: number }> {
  for (let at = 0; at < size;) {
    const [start, magic] = [at, read(at, 4)]
    if (isSkippableFrame(magic)) {
      at += 8 + read(at + 4, 4)
      continue
    }
    if (magic !== zstdMagic) throw new Error('it is not valid zstd')
    const flags = read(at + 4, 1)
    const isSingleSegment = (flags & 0x20) !== 0
    const sizeBytes = flags >> 6 === 0 ? Number(isSingleSegment) : 1 << (flags >> 6)
    const dictionaryBytes = (1 << (flags & 3)) >> 1
    at += 5 + Number(!isSingleSegment) + dictionaryBytes + sizeBytes
    for (let isLast = false; !isLast && at < size;) {
      const block = read(at, 3)
      const isOneByteRepeated = ((block >> 1) & 3) === 1
      isLast = (block & 1) === 1
      at += 3 + (isOneByteRepeated ? 1 : block >> 3)
    }
    if ((flags & 4) !== 0) at += 4
    yield { start, end: at - 1 }
  }
}
