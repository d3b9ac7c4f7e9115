import { mkdir, rename, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { type BundleManifest, InstarError, invariant, type ManifestFile, totalBundleBytes } from '@instar/formats'
import { replaceFileAtomically, syncFolderTree, syncPath, toDiskError, translateDiskErrors } from '@instar/disk'
import {
  type ChunkRef,
  fileModeOf,
  hashBundleBytes,
  isSingleChunkFile,
  listFileChunks,
  sumChunkBytes,
  validateProgramFolder,
  type VerifiedFileCache,
  writeBundleChunk
} from './bundle-folder.js'
import { DeltaStore, type ServableBundle } from './deltas.js'
import {
  assertDiskSpaceForBundle,
  prepareDownloadFolder,
  type DownloadDiskState,
  type ReusableLocalFiles
} from './prepare-download.js'

export interface PartialBundleInit {
  readonly manifest: BundleManifest
  readonly manifestBytes: Uint8Array
  readonly partials: string
  readonly directory: string
  readonly copies: ReusableLocalFiles
  /**
   * Runs when the download ends. If `verified` is given, the bundle is in its final folder. If not, the bundle was invalid and has been
   * deleted.
   */
  readonly onFinished: (bundle: string, verified?: VerifiedFileCache) => void
}

/**
 * Limits the fsyncs that run while a download is still in progress. Such early fsyncs leave little to flush at the end, but each one slows
 * other users of the disk.
 */
const earlySyncs = { countMax: 8, bytesMin: 6 * 1024 * 1024 }

/** An unfinished download of a bundle. It can continue after the process was killed, because the next start verifies the files on disk. */
export class PartialBundle implements ServableBundle {
  readonly bundle: string
  readonly bytesTotal: number
  readonly folder: string
  readonly chunks: readonly ChunkRef[]
  readonly deltas: DeltaStore
  readonly #init: PartialBundleInit
  /** Each file by its path, with the number of its first chunk. */
  readonly #files = new Map<string, { readonly file: ManifestFile; readonly first: number }>()
  readonly #layout: DownloadDiskState
  #missingBytes: number
  #unsyncedBytes = 0
  /**
   * The fsync that is running while the download is still in progress. After a failure, the rejected promise stays here, so that `finish`
   * reports the error. A later fsync might not report that error again.
   */
  #earlySync: Promise<void> | undefined
  #finishing: Promise<void> | undefined

  private constructor(init: PartialBundleInit, bundle: string, layout: DownloadDiskState) {
    this.bundle = bundle
    this.bytesTotal = totalBundleBytes(init.manifest)
    this.#init = init
    this.folder = join(init.partials, bundle)
    this.chunks = init.manifest.files.flatMap(listFileChunks)
    this.deltas = new DeltaStore(this.folder)
    let first = 0
    for (const file of init.manifest.files) {
      this.#files.set(file.path, { file, first })
      first += file.chunks.length
    }
    this.#layout = layout
    this.#missingBytes = sumChunkBytes(this.listMissingChunks())
  }

  static async open(init: PartialBundleInit): Promise<PartialBundle> {
    const { manifest, manifestBytes, partials } = init
    const bundle = hashBundleBytes(manifestBytes)
    const folder = join(partials, bundle)
    const layout = await translateDiskErrors(folder, async () => {
      await assertDiskSpaceForBundle(folder, manifest)
      await mkdir(folder, { recursive: true, mode: 0o700 })
      await replaceFileAtomically(join(folder, 'manifest.json'), manifestBytes, 0o600)
      return prepareDownloadFolder(folder, manifest, init.copies)
    })
    return new PartialBundle(init, bundle, layout)
  }

  file(path: string): ManifestFile | undefined {
    return this.#files.get(path)?.file
  }

  listMissingChunks(): readonly ChunkRef[] {
    return this.chunks.filter((_, number) => !this.hasChunk(number))
  }

  hasChunk(chunk: number): boolean {
    return this.#layout.held[chunk] === 1
  }

  missingBytes(): number {
    return this.#missingBytes
  }

  /** Returns the paths of the incomplete files, at most `countMax` of them. */
  listMissingFiles(countMax = Infinity): string[] {
    const { held } = this.#layout
    const paths = new Set<string>()
    for (let at = held.indexOf(0); at >= 0 && paths.size < countMax; at = held.indexOf(0, at + 1))
      paths.add(this.chunks[at]?.path ?? '')
    return [...paths]
  }

  /**
   * Verifies the bytes of a chunk, and then writes them (R19). If they are wrong, returns false and writes nothing.
   *
   * @throws InstarError DiskFull
   */
  async write(ref: ChunkRef, bytes: Uint8Array): Promise<boolean> {
    if (bytes.byteLength !== ref.bytes || hashBundleBytes(bytes) !== ref.sha256) return false
    await this.writeVerified(ref, bytes)
    return true
  }

  /** Writes a chunk that the caller has verified, if it is still missing. @throws InstarError DiskFull */
  async writeVerified(ref: ChunkRef, bytes: Uint8Array): Promise<void> {
    const { held, verified, ambiguous } = this.#layout
    const listed = this.#files.get(ref.path)
    invariant(listed !== undefined, `the manifest lists ${ref.path}`)
    const number = listed.first + ref.chunk
    if (this.hasChunk(number)) return
    try {
      const found = await writeBundleChunk(this.folder, ref, bytes, fileModeOf(listed.file))
      if (isSingleChunkFile(ref, listed.file) && !ambiguous.has(ref.path)) verified.add(ref.path, found)
    } catch (thrown) {
      throw toDiskError(this.folder, thrown)
    }
    // An upload and a download may have written the same chunk concurrently, so count it only once.
    if (!this.hasChunk(number)) this.#missingBytes -= ref.bytes
    held[number] = 1
    this.#unsyncedBytes += ref.bytes
    this.#maybeSyncEarly()
  }

  #maybeSyncEarly(): void {
    if (this.#earlySync !== undefined || this.#missingBytes === 0) return
    if (this.#unsyncedBytes < Math.max(earlySyncs.bytesMin, this.bytesTotal / earlySyncs.countMax)) return
    this.#unsyncedBytes = 0
    this.#earlySync = syncFolderTree(this.folder)
    this.#earlySync.then(
      () => (this.#earlySync = undefined),
      () => undefined
    )
  }

  /**
   * Waits until the bundle is on disk, and then moves it to its final folder.
   *
   * @throws InstarError BundleInvalid if the manifest contradicts itself
   */
  finish(): Promise<void> {
    this.#finishing ??= this.#moveIntoPlace().catch((thrown: unknown) => {
      this.#finishing = undefined
      throw thrown
    })
    return this.#finishing
  }

  /** Completes the download. After an error it can be called again, for example when the disk has space again. */
  async #moveIntoPlace(): Promise<void> {
    const { manifest, partials, directory, onFinished } = this.#init
    const { bundle, folder } = this
    const { verified } = this.#layout
    // Run the fsync and the verification in parallel. Report a verification error first, because a missing file would also make the fsync fail.
    const synced = Promise.all([syncFolderTree(folder), this.#earlySync])
    this.#earlySync = undefined
    const [problem] = await Promise.all([
      translateDiskErrors(folder, () => validateProgramFolder(folder, manifest, verified)),
      Promise.allSettled([synced])
    ])
    if (problem !== undefined) {
      await rm(folder, { recursive: true, force: true })
      onFinished(bundle)
      throw new InstarError('BundleInvalid', `The bundle ${bundle} cannot be used: ${problem}.`, { detail: { bundle } })
    }
    await translateDiskErrors(folder, async () => {
      await synced
      await rm(join(directory, bundle), { recursive: true, force: true })
      await rename(folder, join(directory, bundle))
      await syncPath(partials)
      await syncPath(directory)
    })
    onFinished(bundle, verified)
  }
}
