// The author's peer makes the deltas of a bundle once. Other peers store the deltas that they have applied, and pass them on. Each delta
// covers a few megabytes, and uses only the nearby part of the old file. So the size of a file does not affect the memory that peers need.

import { mkdir, readdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { bundleLimits } from '../overlay/limits.js'
import { bytesOf, readRange, type ChunkRef } from './bundle-folder.js'
import { decodePiece, hasDictionaries, packPiece, runsMax, type ChunkSource } from './piece.js'

/** A stored delta: the chunks that it yields, the bundle that it needs, and its size. */
export interface Delta {
  readonly chunks: readonly number[]
  readonly base: string
  readonly bytes: number
}

/** The deltas of one bundle, in `deltas/<number of the first chunk>`. They only save traffic, so this class ignores disk errors. */
export class Deltas {
  readonly #folder: string
  #listed: Promise<Delta[]> | undefined

  constructor(bundleFolder: string) {
    this.#folder = join(bundleFolder, 'deltas')
  }

  list(): Promise<Delta[]> {
    return (this.#listed ??= this.#load())
  }

  read(firstChunk: number): Promise<Uint8Array | undefined> {
    return readRange(join(this.#folder, String(firstChunk)), 0, bundleLimits.pieceBytesMax + 1).catch(() => undefined)
  }

  /** Stores a delta, unless it overlaps a stored one. So another peer cannot fill the disk with many deltas for the same chunks. */
  async add(bytes: Uint8Array): Promise<void> {
    const [delta, listed] = [toDelta(bytes), await this.list()]
    const covered = new Set(listed.flatMap(each => each.chunks))
    if (delta === undefined || delta.chunks.some(number => covered.has(number))) return
    await mkdir(this.#folder, { mode: 0o700 }).catch(() => undefined)
    await writeFile(join(this.#folder, String(delta.chunks[0])), bytes, { mode: 0o600 }).then(
      () => listed.push(delta),
      () => undefined
    )
  }

  async #load(): Promise<Delta[]> {
    const deltas = []
    for (const name of await readdir(this.#folder).catch(() => [])) deltas.push(toDelta(await this.read(Number(name))))
    return deltas.filter(each => each !== undefined)
  }
}

function toDelta(bytes: Uint8Array = new Uint8Array()): Delta | undefined {
  const piece = decodePiece(bytes)
  return piece?.base && { chunks: piece.chunks, base: piece.base.bundle, bytes: bytes.byteLength }
}

/** A complete or unfinished bundle, as the source of pieces. */
export interface HeldBundle extends ChunkSource {
  readonly deltas: Deltas
  /** Whether the chunk with this number is on disk. */
  holds(chunk: number): boolean
}

/** A chunk of a changed file, and the chunks of the base that probably resemble it. */
interface Change {
  readonly ref: NumberedChunk
  readonly similar: readonly NumberedChunk[]
}

type NumberedChunk = ChunkRef & { readonly number: number }

/** A delta finds content that has moved by up to this many chunks within its file. */
const nearbyChunks = 16
/** A delta is dropped if it has more than this share of the bytes of an ordinary piece. */
const worthwhileShare = 0.75
/** A delta with less than this share of its plain bytes is kept without that comparison. */
const smallShare = 0.1
/** Changes up to this size get thorough compression. For larger ones, it would delay the release more than it shortens the download. */
const thoroughBytesMax = 2 * 1024 * 1024

/** Makes and stores the deltas that lead from `base` to `target`. A second call continues an interrupted one. */
export async function makeDeltas(target: HeldBundle, base: ChunkSource, signal: AbortSignal): Promise<void> {
  if (!(await hasDictionaries())) return
  const covered = new Set((await target.deltas.list()).flatMap(each => each.chunks))
  const changes = changesOf(target, base).filter(({ ref }) => !covered.has(ref.number))
  const isQuick = bytesOf(changes.map(({ ref }) => ref)) > thoroughBytesMax
  // Two halves use two of Node's four threads, so the service and the journal keep the others.
  const parts = isQuick ? [changes.splice(0, changes.length >> 1), changes] : [changes]
  await Promise.all(parts.map(part => packChanges(part, { target, base, isQuick, signal })))
}

async function packChanges(
  changes: readonly Change[],
  { target, base, isQuick, signal }: { target: HeldBundle; base: ChunkSource; isQuick: boolean; signal: AbortSignal }
): Promise<void> {
  const { unpackedBytesMax, pieceBytesMax } = bundleLimits
  for (let done = 0, bytesMax: number = unpackedBytesMax; done < changes.length;) {
    signal.throwIfAborted()
    const { chunks, similar, bytes } = firstGroupOf(changes.slice(done, done + runsMax), bytesMax)
    const delta = await packPiece(target, chunks, { base: { source: base, chunks: similar }, isQuick })
    const ordinaryBytes = async () => (await packPiece(target, chunks, { isQuick }))?.byteLength ?? 0
    if (
      delta !== undefined &&
      (delta.byteLength < smallShare * bytes || delta.byteLength < worthwhileShare * (await ordinaryBytes()))
    ) {
      // The next group probably shrinks like this one. If this delta is too large, its chunks are packed again in a smaller group.
      bytesMax = Math.min(unpackedBytesMax, (0.75 * bytes * pieceBytesMax) / delta.byteLength)
      if (delta.byteLength > pieceBytesMax) continue
      await target.deltas.add(delta)
    }
    done += chunks.length
  }
}

/** Pairs each changed file with an old file: the one at the same path, or else one that the new bundle no longer has. */
function changesOf(target: ChunkSource, base: ChunkSource): Change[] {
  const [files, oldFiles] = [filesOf(target), filesOf(base)]
  const contentOf = (refs: readonly ChunkRef[]): string => refs.map(ref => ref.sha256).join()
  const unchanged = new Set([...oldFiles.values()].map(contentOf))
  const gone = [...oldFiles].filter(([path]) => !files.has(path))
  const renamed = new Map(gone.map(([path, refs]) => [withoutNumbers(path), refs]))
  const largest = gone
    .map(([, refs]) => ({ refs, bytes: bytesOf(refs) }))
    .sort((a, b) => b.bytes - a.bytes)
    .slice(0, 100)
  const ofLikeSize = (bytes: number) =>
    largest
      .filter(each => each.bytes < 2 * bytes && bytes < 2 * each.bytes)
      .sort((a, b) => Math.abs(a.bytes - bytes) - Math.abs(b.bytes - bytes))[0]?.refs
  return [...files].flatMap(([path, refs]) => {
    if (unchanged.has(contentOf(refs))) return []
    const old = oldFiles.get(path) ?? renamed.get(withoutNumbers(path)) ?? ofLikeSize(bytesOf(refs))
    if (old === undefined) return []
    return refs.map(ref => {
      const middle = Math.floor((ref.chunk * old.length) / refs.length)
      return { ref, similar: old.slice(Math.max(0, middle - nearbyChunks), middle + nearbyChunks) }
    })
  })
}

/** Removes version numbers and hashes, as in `lib-1.2/main.3fa9.js`. */
function withoutNumbers(path: string): string {
  return path.replace(/[\da-f]+/g, word => (/\d/.test(word) ? '' : word))
}

function filesOf({ chunks }: ChunkSource): ReadonlyMap<string, readonly NumberedChunk[]> {
  const files = new Map<string, NumberedChunk[]>()
  for (const [number, ref] of chunks.entries()) {
    if (ref.chunk === 0) files.set(ref.path, [])
    files.get(ref.path)?.push({ ...ref, number })
  }
  return files
}

/** Returns the chunk numbers for one delta: as many of the first changes as the limits allow, and at least one. */
function firstGroupOf(changes: readonly Change[], bytesMax: number) {
  const chunks: number[] = []
  const dictionary = new Set<number>()
  let [bytes, dictionaryBytes] = [0, 0]
  for (const { ref, similar } of changes) {
    dictionaryBytes += bytesOf(similar.filter(each => !dictionary.has(each.number)))
    if (bytes > 0 && (bytes + ref.bytes > bytesMax || dictionaryBytes > bundleLimits.dictionaryBytesMax)) break
    chunks.push(ref.number)
    bytes += ref.bytes
    for (const each of similar) dictionary.add(each.number)
  }
  return { chunks, similar: [...dictionary].sort((a, b) => a - b), bytes }
}
