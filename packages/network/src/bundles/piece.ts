// Bundles travel in pieces. A piece is one line of JSON that names some chunks, followed by these chunks as one zstd frame. A delta is a
// piece whose zstd dictionary consists of chunks of an older bundle, its base. No piece is signed: the receiver takes all sizes from the
// signed manifests, and checks each unpacked chunk against its signed hash (R19).

import { promisify } from 'node:util'
import zlib from 'node:zlib'
import { bundleChunkBytes, bundleChunksMax, parseBoundedJson } from '@instar/formats'
import * as z from 'zod'
import { bundleLimits } from '../overlay/limits.js'
import {
  hashBundleBytes,
  maybeYieldToEventLoop,
  readBundleChunk,
  sumChunkBytes,
  type ChunkRef,
  type FileRange
} from './bundle-folder.js'

/** A message names at most this many runs of consecutive chunks. */
export const chunkRunsMax = 2000
/** The size limit of a request for a bundle, of an offer, or of the first line of a piece. */
export const bundleMessageBytesMax = 64 * 1024
const windowLog = 25

export const bundleIdSchema = z.string().regex(/^[0-9a-f]{64}$/)

/** Parses the run-length encoding of {@link encodeChunkRuns} into ascending chunk numbers. */
export const chunkNumbersSchema = z
  .array(z.tuple([z.int().min(0), z.int().min(1)]))
  .min(1)
  .max(chunkRunsMax)
  .refine(runs => runs.every(run => Math.min(...run) >= 0) && runs.flat().reduce((a, b) => a + b, 0) <= bundleChunksMax)
  .transform(runs => {
    const numbers: number[] = []
    let next = 0
    for (const [skipped, taken] of runs) {
      next += skipped
      for (let count = 0; count < taken; count++) numbers.push(next++)
    }
    return numbers
  })

/**
 * Run-length encodes ascending chunk numbers as pairs: how many chunks to skip, and how many to take. Only the first {@link chunkRunsMax} runs
 * are returned.
 */
export function encodeChunkRuns(numbers: readonly number[]): [skipped: number, taken: number][] {
  const runs: [number, number][] = []
  let next = 0
  for (const number of numbers) {
    const last = runs.at(-1)
    if (last !== undefined && number === next) last[1]++
    else runs.push([number - next, 1])
    next = number + 1
  }
  return runs.slice(0, chunkRunsMax)
}

const headerSchema = z.object({
  chunks: chunkNumbersSchema,
  base: z.object({ bundle: bundleIdSchema, chunks: chunkNumbersSchema }).optional()
})

/** A received batch of chunks that is still compressed. Only a delta has a `base`. */
export type CompressedPiece = z.output<typeof headerSchema> & { readonly frame: Uint8Array }

/** The chunks of a bundle on this peer's disk. A chunk's number is its index in `chunks`. */
export interface ChunkSource {
  readonly bundle: string
  readonly folder: string
  readonly chunks: readonly ChunkRef[]
}

/** Reads JSON from another peer. Returns undefined if it does not match the schema. */
export function decodeBundleMessage<T>(schema: z.ZodType<T>, bytes: Uint8Array): T | undefined {
  const json = parseBoundedJson(bytes, { bytesMax: bundleMessageBytesMax, depthMax: 5, itemsMax: 7 * chunkRunsMax })
  return json.verdict === 'accept' ? schema.safeParse(json.value).data : undefined
}

/** Reads a piece without unpacking it. Returns undefined if it is malformed or too large. */
export function decodePiece(bytes: Uint8Array): CompressedPiece | undefined {
  const end = bytes.indexOf(0x0a)
  if (end < 0 || bytes.byteLength > bundleLimits.pieceBytesMax) return undefined
  const header = decodeBundleMessage(headerSchema, bytes.subarray(0, end))
  return header && { ...header, frame: bytes.subarray(end + 1) }
}

/** The options for compressing a piece. Of these, only `base` is sent to the receiver. */
interface PackOptions {
  readonly base?: { readonly source: ChunkSource; readonly chunks: readonly number[] }
  /** Uses a low compression level, which takes a fifth of the time. An ordinary piece grows by about a quarter, and a delta by a tenth or less. */
  readonly isQuick?: boolean
}

/**
 * Compresses chunks into one piece. If a base bundle is given, the piece is a delta against that bundle. Returns undefined if a chunk is
 * missing, or if the chunks exceed the size limit.
 */
export async function compressChunksIntoPiece(
  source: ChunkSource,
  chunks: readonly number[],
  { base, isQuick }: PackOptions = {}
): Promise<Uint8Array | undefined> {
  const plain = await joinChunks(source, chunks, bundleLimits.unpackedBytesMax)
  const dictionary = base && (await buildDictionary(base.source, base.chunks))
  if (plain === undefined || (base !== undefined && dictionary === undefined)) return undefined
  const header = {
    chunks: encodeChunkRuns(chunks),
    base: base && { bundle: base.source.bundle, chunks: encodeChunkRuns(base.chunks) }
  }
  const frame = await compressZstd(plain, dictionary, isQuick)
  const piece = Buffer.concat([Buffer.from(`${JSON.stringify(header)}\n`), frame])
  for (const each of [plain, dictionary, frame]) freeLargeBuffer(each)
  return piece
}

/** Unpacks a piece, and verifies its chunks. Returns undefined unless all of them match the manifest. The chunks share one buffer. */
export async function decompressPieceIntoChunks(
  piece: CompressedPiece,
  target: Pick<ChunkSource, 'chunks'>,
  base?: ChunkSource
): Promise<ReadonlyMap<ChunkRef, Uint8Array> | undefined> {
  const refs = resolveChunkRefs(target, piece.chunks, bundleLimits.unpackedBytesMax)
  if (refs === undefined) return undefined
  const dictionary = base && piece.base && (await buildDictionary(base, piece.base.chunks))
  const unpacking = decompressZstd(piece.frame, sumChunkBytes(refs), dictionary)
  // zstd has made its own copy by now.
  freeLargeBuffer(dictionary)
  const plain = await unpacking
  if (plain === undefined) return undefined
  let at = 0
  const chunks = new Map(refs.map(ref => [ref, plain.subarray(at, (at += ref.bytes))]))
  for (const [ref, bytes] of chunks) {
    await maybeYieldToEventLoop()
    if (hashBundleBytes(bytes) !== ref.sha256) return undefined
  }
  return chunks
}

/**
 * Immediately frees the `ArrayBuffer` behind these bytes by detaching it, so all views of that buffer become empty. Otherwise V8 would let
 * 64 MB of such buffers accumulate before it collects them. A small array is not freed, because it may share its buffer with others, in
 * Node's pool or in a received message.
 */
export function freeLargeBuffer(bytes: Uint8Array | undefined): void {
  if (bytes?.buffer instanceof ArrayBuffer && bytes.byteLength > bundleChunkBytes / 2) bytes.buffer.transfer(0)
}

/** Compresses bytes in a background thread. */
export function compressZstd(plain: Uint8Array, dictionary?: Uint8Array, isQuick = false): Promise<Uint8Array> {
  const { ZSTD_c_compressionLevel, ZSTD_c_windowLog, ZSTD_c_hashLog } = zlib.constants
  const params = {
    [ZSTD_c_compressionLevel]: isQuick ? 1 : 9,
    [ZSTD_c_windowLog]: windowLog,
    [ZSTD_c_hashLog]: chooseHashLog(plain.byteLength, dictionary?.byteLength, isQuick)
  }
  const chunkSize = computeOutputBufferBytes(Math.min(plain.byteLength, bundleLimits.pieceBytesMax))
  const options = { params, dictionary, pledgedSrcSize: plain.byteLength, chunkSize }
  return promisify(zlib.zstdCompress)(plain, options)
}

/**
 * Returns the size of zstd's hash table, as a power of two. 0 selects the default of the compression level.
 *
 * zstd indexes only 8 dictionary bytes per entry, so a large dictionary needs a large table. But glibc's `malloc` keeps a freed table for
 * the thread that used it, so a peer ends up with one for each thread of Node's pool. Small inputs thus get about one entry for two bytes.
 */
export function chooseHashLog(plainBytes: number, dictionaryBytes: number | undefined, isQuick: boolean): number {
  if (isQuick && dictionaryBytes === undefined) return 0
  const largestBytes = Math.max(plainBytes, dictionaryBytes ?? 0, 4096)
  const logMax = isQuick && (dictionaryBytes ?? 0) <= 4 * 1024 * 1024 ? 19 : 21
  return Math.min(logMax, Math.ceil(Math.log2(largestBytes)) - 1)
}

/** Decompresses bytes in a background thread. Returns undefined if they are damaged, or as soon as the result exceeds `bytesMax`. */
export function decompressZstd(
  frame: Uint8Array,
  bytesMax: number,
  dictionary?: Uint8Array
): Promise<Uint8Array | undefined> {
  const params = { [zlib.constants.ZSTD_d_windowLogMax]: windowLog }
  const options = { params, dictionary, maxOutputLength: bytesMax, chunkSize: computeOutputBufferBytes(bytesMax) }
  return promisify(zlib.zstdDecompress)(frame, options).catch(() => undefined)
}

/** Returns an output buffer size that zstd will not fill completely. After each full buffer, zstd would wait for the main thread. */
function computeOutputBufferBytes(bytes: number): number {
  return bytes + 1024
}

function resolveChunkRefs({ chunks }: Pick<ChunkSource, 'chunks'>, numbers: readonly number[], bytesMax: number) {
  const refs = numbers.flatMap(number => chunks[number] ?? [])
  return refs.length === numbers.length && sumChunkBytes(refs) <= bytesMax ? refs : undefined
}

async function joinChunks(source: ChunkSource, numbers: readonly number[], bytesMax: number) {
  const refs = resolveChunkRefs(source, numbers, bytesMax)
  if (refs === undefined) return undefined
  const joined = Buffer.allocUnsafe(sumChunkBytes(refs))
  // Consecutive chunks of a file need only one read.
  const ranges: FileRange[] = []
  for (const ref of refs) {
    const last = ranges.at(-1)
    if (last?.path !== ref.path || last.offset + last.bytes !== ref.offset) ranges.push(ref)
    else ranges[ranges.length - 1] = { ...last, bytes: last.bytes + ref.bytes }
  }
  let at = 0
  for (const range of ranges)
    if ((await readBundleChunk(source.folder, range, joined.subarray(at, (at += range.bytes)))) === undefined)
      return undefined
  return joined
}

async function buildDictionary(base: ChunkSource, numbers: readonly number[]): Promise<Uint8Array | undefined> {
  // Ignore an unreadable base bundle. The peer then downloads the chunks without a delta.
  const joined = await joinChunks(base, numbers, bundleLimits.dictionaryBytesMax).catch(() => undefined)
  // Zero the first byte. Otherwise zstd would parse a file that starts with the magic number of its trained dictionaries, instead of using
  // it as raw content.
  return joined?.fill(0, 0, 1)
}
