import { existsSync, type Stats } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { ignoreMissingFile, imageTreePath, type BundleManifest, type ManifestFile } from '@instar/formats'
import pLimit from 'p-limit'
import {
  hashBundleBytes,
  listFileChunks,
  resolveBundleFilePath,
  validateBundleFolder,
  validateProgramFolder,
  VerifiedFileCache
} from './bundle-folder.js'
import { DeltaStore, type ServableBundle } from './deltas.js'
import { buildImageRoot, imageRootPath } from './image-root.js'
import { breakHardLinks, type ReusableLocalFile } from './prepare-download.js'

interface ManifestIndex {
  readonly manifest: BundleManifest
  readonly files: ReadonlyMap<string, ManifestFile>
}

/** A complete bundle in the store. Its manifest is loaded at the first use, because a program's manifest can have many megabytes. */
export class StoredBundle {
  readonly folder: string
  readonly #id: string
  readonly #verified: VerifiedFileCache
  #index: Promise<ManifestIndex | undefined> | undefined
  #held: ServableBundle | undefined
  #isUnshared = false
  #hasRoot = false
  readonly #serialize = pLimit(1)

  constructor(directory: string, id: string, verified = new VerifiedFileCache()) {
    this.folder = join(directory, id)
    this.#id = id
    this.#verified = verified
  }

  /** Reads the bytes of the manifest from disk. Undefined if they are missing or damaged. */
  async readManifestBytes(): Promise<Buffer | undefined> {
    const bytes = await readFileIfExists(join(this.folder, 'manifest.json'))
    return bytes !== undefined && hashBundleBytes(bytes) === this.#id ? bytes : undefined
  }

  /**
   * Adds to `copies` each wanted file that this bundle also has, under any name. Each file of this bundle is offered for hard-linking at
   * most once. Otherwise two identical files of the new bundle would become hard links to each other.
   */
  async findCopies(
    wanted: readonly ManifestFile[],
    copies: Map<string, ReusableLocalFile>,
    isAllowed: () => boolean
  ): Promise<void> {
    // Do not cache a manifest that is loaded only for this search. Ignore an unreadable bundle: the files are then downloaded instead.
    const listing = await (this.#index ?? this.#readIndex()).catch(() => undefined)
    if (listing === undefined) return
    // Do not hard-link while a task runs on this bundle, because building an image's root changes the modes of the files.
    const mayShare = (): boolean => isAllowed() && this.#serialize.activeCount === 0
    const taken = new Set<ManifestFile>()
    const take = (file: ManifestFile, own: ManifestFile | undefined): boolean => {
      // Compare the chunk hashes too. A manifest could list different chunks for the same file hash, and downloading those chunks would
      // overwrite the hard-linked file.
      if (own?.sha256 !== file.sha256 || own.bytes !== file.bytes || own.chunks.join() !== file.chunks.join())
        return false
      const path = resolveBundleFilePath(this.folder, own.path)
      const isVerified = (found: Stats): boolean => this.#verified.has(own.path, found)
      copies.set(file.path, taken.has(own) ? { path } : { path, mayShare, isVerified })
      taken.add(own)
      return true
    }
    const others = wanted.filter(file => !take(file, listing.files.get(file.path)))
    const byHash = new Map(listing.manifest.files.map(each => [each.sha256, each]))
    for (const file of others) take(file, byHash.get(file.sha256))
  }

  /** Reads and indexes the manifest without validating it again. The store validated these bytes when it received them. */
  async #readIndex(): Promise<ManifestIndex | undefined> {
    const bytes = await this.readManifestBytes()
    const manifest = bytes && (JSON.parse(bytes.toString()) as BundleManifest)
    return manifest && { manifest, files: new Map(manifest.files.map(file => [file.path, file])) }
  }

  async file(path: string): Promise<ManifestFile | undefined> {
    return (await this.#loadIndex())?.files.get(path)
  }

  async toServableBundle(): Promise<ServableBundle | undefined> {
    const manifest = (await this.#loadIndex())?.manifest
    if (manifest === undefined || this.#held !== undefined) return this.#held
    const { folder } = this
    const chunks = manifest.files.flatMap(listFileChunks)
    const holds = (chunk: number): boolean => chunk < chunks.length
    return (this.#held = { bundle: this.#id, folder, chunks, deltas: new DeltaStore(folder), hasChunk: holds })
  }

  /** Replaces the files that are hard-linked with other bundles by private copies. Only the first call does any work. */
  breakHardLinks(): Promise<void> {
    return this.#serialize(async () => {
      const manifest = (await this.#loadIndex())?.manifest
      // Keep the hard links of a container image. Its files are linked with the image's own root file system, which no program can write to.
      this.#isUnshared ||= existsSync(imageRootPath(this.folder))
      if (manifest !== undefined && !this.#isUnshared) await breakHardLinks(this.folder, manifest.files)
      this.#isUnshared = true
    })
  }

  /** Describes the first defect in the bundle's files. A program's file is hashed again only if the file system reports a change. */
  async validate(): Promise<string | undefined> {
    const manifest = (await this.#loadIndex())?.manifest
    if (manifest === undefined) return 'its manifest is damaged'
    return manifest.format === 1
      ? validateBundleFolder(this.folder, manifest)
      : validateProgramFolder(this.folder, manifest, this.#verified)
  }

  /**
   * Returns the folder that a program sees. Call it after the files have been verified. For an image, the first call builds or checks the
   * root file system.
   */
  async programFolder(): Promise<string> {
    const listing = await this.#loadIndex()
    if (listing?.files.has(imageTreePath) !== true) return join(this.folder, 'files')
    const root = imageRootPath(this.folder)
    await this.#serialize(async () => {
      if (this.#hasRoot && existsSync(root)) return
      this.#hasRoot = false
      await buildImageRoot(this.folder, listing.manifest, this.#verified)
      this.#hasRoot = true
    })
    return root
  }

  #loadIndex(): Promise<ManifestIndex | undefined> {
    this.#index ??= this.#readIndex().catch((thrown: unknown) => {
      this.#index = undefined
      throw thrown
    })
    return this.#index
  }
}

export async function readFileIfExists(path: string): Promise<Buffer | undefined> {
  return readFile(path).catch(ignoreMissingFile)
}
