import { mkdir, rename, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { bundleBytes, InstarError, type Manifest, type ManifestFile } from '@instar/core'
import { onDisk, replaceFile, syncPath, syncTree } from '@instar/disk'
import {
  firstFlawOfProgram,
  chunksOf,
  isWholeFile,
  modeOf,
  writeChunkAt,
  sha256,
  type ChunkRef,
  type VerifiedFiles
} from './bundle-folder.js'
import { Deltas, type HeldBundle } from './deltas.js'
import { assertRoom, layOutFiles, type Layout, type LocalCopies } from './lay-out-files.js'

export interface PartialBundleInit {
  readonly manifest: Manifest
  readonly manifestBytes: Uint8Array
  readonly partials: string
  readonly directory: string
  readonly copies: LocalCopies
  /**
   * Runs when the download ends. If `verified` is given, the bundle is in its final folder. If not, the bundle was invalid and has been
   * deleted.
   */
  readonly onFinished: (bundle: string, verified?: VerifiedFiles) => void
}

/** An unfinished download of a bundle. It can continue after the process was killed, because the next start verifies the files on disk. */
export class PartialBundle implements HeldBundle {
  readonly bundle: string
  readonly bytesTotal: number
  readonly folder: string
  readonly chunks: readonly ChunkRef[]
  readonly deltas: Deltas
  readonly #init: PartialBundleInit
  readonly #files: ReadonlyMap<string, ManifestFile>
  readonly #missingByFile: Map<string, Map<number, ChunkRef>>
  readonly #verified: VerifiedFiles
  #missingBytes: number
  #finishing: Promise<void> | undefined

  private constructor(init: PartialBundleInit, bundle: string, { missing, verified }: Layout) {
    this.bundle = bundle
    this.bytesTotal = bundleBytes(init.manifest)
    this.#init = init
    this.folder = join(init.partials, bundle)
    this.chunks = init.manifest.files.flatMap(chunksOf)
    this.deltas = new Deltas(this.folder)
    this.#files = new Map(init.manifest.files.map(file => [file.path, file]))
    this.#missingByFile = missing
    this.#verified = verified
    this.#missingBytes = this.missing().reduce((sum, ref) => sum + ref.bytes, 0)
  }

  static async open(init: PartialBundleInit): Promise<PartialBundle> {
    const { manifest, manifestBytes, partials } = init
    const bundle = sha256(manifestBytes)
    const folder = join(partials, bundle)
    const layout = await onDisk(folder, async () => {
      await assertRoom(folder, manifest)
      await mkdir(folder, { recursive: true, mode: 0o700 })
      await replaceFile(join(folder, 'manifest.json'), manifestBytes, 0o600)
      return layOutFiles(folder, manifest, init.copies)
    })
    return new PartialBundle(init, bundle, layout)
  }

  file(path: string): ManifestFile | undefined {
    return this.#files.get(path)
  }

  missing(): readonly ChunkRef[] {
    return [...this.#missingByFile.values()].flatMap(chunks => [...chunks.values()])
  }

  holds(chunk: number): boolean {
    const ref = this.chunks[chunk]
    return ref !== undefined && !this.#lacks(ref)
  }

  #lacks({ path, chunk }: ChunkRef): boolean {
    return this.#missingByFile.get(path)?.has(chunk) === true
  }

  missingBytes(): number {
    return this.#missingBytes
  }

  /** The missing chunks of each incomplete file, by path and chunk number. */
  get missingByFile(): ReadonlyMap<string, ReadonlyMap<number, ChunkRef>> {
    return this.#missingByFile
  }

  /**
   * Verifies the bytes of a chunk, and then writes them (R19). If they are wrong, returns false and writes nothing.
   *
   * @throws InstarError DiskFull
   */
  async write(ref: ChunkRef, bytes: Uint8Array): Promise<boolean> {
    if (bytes.byteLength !== ref.bytes || sha256(bytes) !== ref.sha256) return false
    await this.writeVerified(ref, bytes)
    return true
  }

  /** Writes a chunk that the caller has verified, if it is still missing. @throws InstarError DiskFull */
  async writeVerified(ref: ChunkRef, bytes: Uint8Array): Promise<void> {
    if (!this.#lacks(ref)) return
    const file = this.file(ref.path)
    const ctimeMs = await onDisk(this.folder, () => writeChunkAt(this.folder, ref, bytes, modeOf(file)))
    if (isWholeFile(ref, file)) this.#verified.set(ref.path, ctimeMs)
    const chunks = this.#missingByFile.get(ref.path)
    if (chunks?.delete(ref.chunk) === true) this.#missingBytes -= ref.bytes
    if (chunks?.size === 0) this.#missingByFile.delete(ref.path)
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
    const { bundle } = this
    const folder = this.folder
    const verified = this.#verified
    // Some file systems take two such paths for one file, whose change time may be too coarse to show the second write.
    if (new Set(manifest.files.map(({ path }) => path.normalize().toLowerCase())).size < manifest.files.length)
      verified.clear()
    // The disk works while the processor verifies. A flaw counts before a failed sync, which a missing file would also cause.
    const synced = syncTree(folder)
    const [flaw] = await Promise.all([
      onDisk(folder, () => firstFlawOfProgram(folder, manifest, verified)),
      Promise.allSettled([synced])
    ])
    if (flaw !== undefined) {
      await rm(folder, { recursive: true, force: true })
      onFinished(bundle)
      throw new InstarError('BundleInvalid', `The bundle ${bundle} cannot be used: ${flaw}.`, { detail: { bundle } })
    }
    await onDisk(folder, async () => {
      await synced
      await rm(join(directory, bundle), { recursive: true, force: true })
      await rename(folder, join(directory, bundle))
      await syncPath(partials)
      await syncPath(directory)
    })
    onFinished(bundle, verified)
  }
}
