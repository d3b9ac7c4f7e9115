// The author's peer makes the deltas of a bundle once. Other peers store the deltas that they have applied, and pass them on. Each delta
// covers a few megabytes, and uses only the nearby part of the old file. So the size of a file does not affect the memory that peers need.

import { mkdir, readdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { bundleLimits } from '../overlay/limits.js'
import { readFileRange, sumChunkBytes, type ChunkRef } from './bundle-folder.js'
import { chunkRunsMax, compressChunksIntoPiece, decodePiece, type ChunkSource } from './piece.js'

/** The metadata of a stored delta: the chunks that it produces, the base bundle that it needs, and its size in bytes. */
export interface DeltaInfo {
  readonly chunks: readonly number[]
  readonly base: string
  readonly bytes: number
}

/** The deltas of one bundle, in `deltas/<number of the first chunk>`. They only save traffic, so this class ignores disk errors. */
export class DeltaStore {
  readonly #folder: string
  #listed: Promise<DeltaInfo[]> | undefined

  constructor(bundleFolder: string) {
    this.#folder = join(bundleFolder, 'deltas')
  }

  list(): Promise<DeltaInfo[]> {
    return (this.#listed ??= this.#load())
  }

  read(firstChunk: number): Promise<Uint8Array | undefined> {
    return readFileRange(join(this.#folder, String(firstChunk)), 0, bundleLimits.pieceBytesMax + 1).catch(
      () => undefined
    )
  }

  /**
   * Stores a delta, unless a stored delta already covers one of its chunks. This stops another peer from filling the disk with many deltas
   * for the same chunks.
   */
  async add(bytes: Uint8Array): Promise<void> {
    const [delta, listed] = [toDeltaInfo(bytes), await this.list()]
    const covered = new Set(listed.flatMap(each => each.chunks))
    if (delta === undefined || delta.chunks.some(number => covered.has(number))) return
    await mkdir(this.#folder, { mode: 0o700 }).catch(() => undefined)
    await writeFile(join(this.#folder, String(delta.chunks[0])), bytes, { mode: 0o600 }).then(
      () => listed.push(delta),
      () => undefined
    )
  }

  async #load(): Promise<DeltaInfo[]> {
    const deltas = []
    for (const name of await readdir(this.#folder).catch(() => []))
      deltas.push(toDeltaInfo(await this.read(Number(name))))
    return deltas.filter(each => each !== undefined)
  }
}

function toDeltaInfo(bytes: Uint8Array = new Uint8Array()): DeltaInfo | undefined {
  const piece = decodePiece(bytes)
  return piece?.base && { chunks: piece.chunks, base: piece.base.bundle, bytes: bytes.byteLength }
}

/** A complete or partly downloaded bundle from which this peer can serve chunks to other peers. */
export interface ServableBundle extends ChunkSource {
  readonly deltas: DeltaStore
  /** Whether the chunk with this number is on disk. */
  hasChunk(chunk: number): boolean
}

/** A chunk of a changed file, and the position in the base bundle where similar content is likely. */
interface ChangedChunk {
  readonly ref: NumberedChunk
  /** `old` lists the chunks of the old file. `middle` is the index in `old` that corresponds to the relative position of `ref` in the new file. */
  readonly old: readonly NumberedChunk[]
  readonly middle: number
}

type NumberedChunk = ChunkRef & { readonly number: number }

/** The maximum uncompressed size of one delta. A receiver needs this much memory for the output, and twice as much for the dictionary. */
const deltaBytesMax = 2 * 1024 * 1024
/**
 * How many chunks before and after the same position in the old file a delta searches for matching content. `far` is tried only if `near`
 * compresses poorly.
 */
const searchRadiusChunks = { near: 4, far: 16 }
/** A delta compresses poorly if it is larger than this fraction of the same chunks compressed without a base. The wider search is then tried. */
const goodDeltaRatio = 0.5
/** A delta is dropped if it is larger than this fraction of the same chunks compressed without a base. */
const worthwhileDeltaRatio = 0.75
/** A delta that is smaller than this fraction of its uncompressed size is always kept, without a comparison to ordinary compression. */
const smallDeltaRatio = 0.1
/**
 * If the changed chunks total at most this size, their deltas use the high compression level. For larger changes, that level would delay
 * the release more than it shortens the download.
 */
const thoroughBytesMax = 2 * 1024 * 1024

/** Creates and stores the deltas from the bundle `base` to the bundle `target`. A second call continues an interrupted one. */
export async function createBundleDeltas(
  target: ServableBundle,
  base: ChunkSource,
  signal: AbortSignal
): Promise<void> {
  const covered = new Set((await target.deltas.list()).flatMap(each => each.chunks))
  const changes = findChangedChunks(target, base).filter(({ ref }) => !covered.has(ref.number))
  const isQuick = sumChunkBytes(changes.map(({ ref }) => ref)) > thoroughBytesMax
  // Split large changes into only two parallel jobs. They use two of the four threads in Node's pool, and leave the other two to the
  // service and the journal.
  const parts = isQuick ? [changes.splice(0, changes.length >> 1), changes] : [changes]
  await Promise.all(parts.map(part => packChanges(part, { target, base, isQuick, signal })))
}

interface DeltaJob {
  readonly target: ServableBundle
  readonly base: ChunkSource
  readonly isQuick: boolean
  readonly signal: AbortSignal
}

async function packChanges(changes: readonly ChangedChunk[], job: DeltaJob): Promise<void> {
  const { pieceBytesMax } = bundleLimits
  for (let done = 0, bytesMax = deltaBytesMax; done < changes.length;) {
    job.signal.throwIfAborted()
    const group = takeNextGroup(changes.slice(done, done + chunkRunsMax), bytesMax)
    const delta = await maybePackDelta(group, job)
    if (delta !== undefined) {
      // Choose the size of the next group of chunks from this delta's compression ratio. If this delta is too large, discard it, and pack
      // its chunks again in a smaller group.
      const plainBytes = sumChunkBytes(group.map(({ ref }) => ref))
      bytesMax = Math.min(deltaBytesMax, (0.75 * plainBytes * pieceBytesMax) / delta.byteLength)
      if (delta.byteLength > pieceBytesMax) continue
      await job.target.deltas.add(delta)
    }
    done += group.length
  }
}

/** Packs a group of changed chunks as a delta. Returns undefined if the delta saves too little over ordinary compression. */
async function maybePackDelta(
  group: readonly ChangedChunk[],
  { target, base, isQuick }: DeltaJob
): Promise<Uint8Array | undefined> {
  const chunks = group.map(({ ref }) => ref.number)
  const pack = (similar: readonly number[]) =>
    compressChunksIntoPiece(target, chunks, { base: { source: base, chunks: similar }, isQuick })
  const [near, far] = [
    selectDictionaryChunks(group, searchRadiusChunks.near),
    selectDictionaryChunks(group, searchRadiusChunks.far)
  ]
  let delta = await pack(near)
  if (delta === undefined || delta.byteLength < smallDeltaRatio * sumChunkBytes(group.map(({ ref }) => ref)))
    return delta
  const ordinaryBytes = (await compressChunksIntoPiece(target, chunks, { isQuick }))?.byteLength ?? 0
  const wider =
    delta.byteLength > goodDeltaRatio * ordinaryBytes && far.length > near.length ? await pack(far) : undefined
  if (wider !== undefined && wider.byteLength < worthwhileDeltaRatio * delta.byteLength) delta = wider
  return delta.byteLength < worthwhileDeltaRatio * ordinaryBytes ? delta : undefined
}

/**
 * Lists the chunks of all changed files, each paired with an old file. The old file is the one at the same path, or else a similar file
 * that the new bundle no longer has.
 */
function findChangedChunks(target: ChunkSource, base: ChunkSource): ChangedChunk[] {
  const [files, oldFiles] = [groupChunksByFile(target), groupChunksByFile(base)]
  const contentOf = (refs: readonly ChunkRef[]): string => refs.map(ref => ref.sha256).join()
  const unchanged = new Set([...oldFiles.values()].map(contentOf))
  const gone = [...oldFiles].filter(([path]) => !files.has(path))
  const renamed = new Map(gone.map(([path, refs]) => [stripVersionsAndHashes(path), refs]))
  const largest = gone
    .map(([, refs]) => ({ refs, bytes: sumChunkBytes(refs) }))
    .sort((a, b) => b.bytes - a.bytes)
    .slice(0, 100)
  const ofLikeSize = (bytes: number) =>
    largest
      .filter(each => each.bytes < 2 * bytes && bytes < 2 * each.bytes)
      .sort((a, b) => Math.abs(a.bytes - bytes) - Math.abs(b.bytes - bytes))[0]?.refs
  return [...files].flatMap(([path, refs]) => {
    if (unchanged.has(contentOf(refs))) return []
    const old =
      oldFiles.get(path) ??
      (gone.length === 0 ? undefined : (renamed.get(stripVersionsAndHashes(path)) ?? ofLikeSize(sumChunkBytes(refs))))
    if (old === undefined) return []
    return refs.map(ref => ({ ref, old, middle: Math.floor((ref.chunk * old.length) / refs.length) }))
  })
}

/** Removes version numbers and hashes from a path such as `lib-1.2/main.3fa9.js`, so that renamed files can be matched. */
function stripVersionsAndHashes(path: string): string {
  return path.replace(/[\da-f]+/g, word => (/\d/.test(word) ? '' : word))
}

function groupChunksByFile({ chunks }: ChunkSource): ReadonlyMap<string, readonly NumberedChunk[]> {
  const files = new Map<string, NumberedChunk[]>()
  for (const [number, { path, chunk, offset, bytes, sha256 }] of chunks.entries()) {
    if (chunk === 0) files.set(path, [])
    files.get(path)?.push({ path, chunk, offset, bytes, sha256, number })
  }
  return files
}

/** Returns the changed chunks for the next delta: the longest prefix of `changes` that the size limits allow, and at least one chunk. */
function takeNextGroup(changes: readonly ChangedChunk[], bytesMax: number): readonly ChangedChunk[] {
  const dictionary = new Set<NumberedChunk>()
  let [count, bytes, dictionaryBytes] = [0, 0, 0]
  for (const change of changes) {
    const added = listNearbyBaseChunks(change, searchRadiusChunks.near).filter(each => !dictionary.has(each))
    bytes += change.ref.bytes
    dictionaryBytes += sumChunkBytes(added)
    if (count > 0 && (bytes > bytesMax || dictionaryBytes > 2 * deltaBytesMax)) break
    for (const each of added) dictionary.add(each)
    count++
  }
  return changes.slice(0, count)
}

/** Returns the numbers of the base bundle's chunks that form the compression dictionary of a delta. */
function selectDictionaryChunks(group: readonly ChangedChunk[], reachChunks: number): number[] {
  return [...new Set(group.flatMap(change => listNearbyBaseChunks(change, reachChunks)).map(each => each.number))].sort(
    (a, b) => a - b
  )
}

function listNearbyBaseChunks({ old, middle }: ChangedChunk, reachChunks: number): readonly NumberedChunk[] {
  return old.slice(Math.max(0, middle - reachChunks), middle + reachChunks)
}
