import { existsSync, type Stats } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { imageTreePath, unlessMissing, type Manifest, type ManifestFile } from '@instar/core'
import pLimit from 'p-limit'
import { chunksOf, firstFlaw, firstFlawOfProgram, pathInside, sha256, VerifiedFiles } from './bundle-folder.js'
import { Deltas, type HeldBundle } from './deltas.js'
import { buildImageRoot, imageRootOf } from './image-root.js'
import { unshareFiles, type LocalCopy } from './lay-out-files.js'

interface Listing {
  readonly manifest: Manifest
  readonly files: ReadonlyMap<string, ManifestFile>
}

/** A complete bundle in the store. Its manifest is loaded at the first use, because a program's manifest can have many megabytes. */
export class StoredBundle {
  readonly folder: string
  readonly #id: string
  readonly #verified: VerifiedFiles
  #listing: Promise<Listing | undefined> | undefined
  #held: HeldBundle | undefined
  #isUnshared = false
  #hasRoot = false
  readonly #inTurn = pLimit(1)

  constructor(directory: string, id: string, verified = new VerifiedFiles()) {
    this.folder = join(directory, id)
    this.#id = id
    this.#verified = verified
  }

  /** Reads the bytes of the manifest from disk. Undefined if they are missing or damaged. */
  async manifestBytes(): Promise<Buffer | undefined> {
    const bytes = await readIfThere(join(this.folder, 'manifest.json'))
    return bytes !== undefined && sha256(bytes) === this.#id ? bytes : undefined
  }

  /**
   * Adds to `copies` each wanted file that this bundle also has, under any name. Each of this bundle's files is hard-linked at most once,
   * so that no two files of the other bundle are linked to each other.
   */
  async findCopies(
    wanted: readonly ManifestFile[],
    copies: Map<string, LocalCopy>,
    isAllowed: () => boolean
  ): Promise<void> {
    // Do not cache a manifest that is loaded only for this search. Ignore an unreadable bundle: the files are then downloaded instead.
    const listing = await (this.#listing ?? this.#readListing()).catch(() => undefined)
    if (listing === undefined) return
    // Do not hard-link while a task runs on this bundle, because building an image's root changes the modes of the files.
    const mayShare = (): boolean => isAllowed() && this.#inTurn.activeCount === 0
    const taken = new Set<ManifestFile>()
    const take = (file: ManifestFile, own: ManifestFile | undefined): boolean => {
      // Compare the chunk hashes too. If a manifest listed other chunks for the same file hash, its download would write into the hard-linked file.
      if (own?.sha256 !== file.sha256 || own.bytes !== file.bytes || own.chunks.join() !== file.chunks.join())
        return false
      const path = pathInside(this.folder, own.path)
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
  async #readListing(): Promise<Listing | undefined> {
    const bytes = await this.manifestBytes()
    const manifest = bytes && (JSON.parse(bytes.toString()) as Manifest)
    return manifest && { manifest, files: new Map(manifest.files.map(file => [file.path, file])) }
  }

  async file(path: string): Promise<ManifestFile | undefined> {
    return (await this.#list())?.files.get(path)
  }

  async held(): Promise<HeldBundle | undefined> {
    const manifest = (await this.#list())?.manifest
    if (manifest === undefined || this.#held !== undefined) return this.#held
    const { folder } = this
    const chunks = manifest.files.flatMap(chunksOf)
    const holds = (chunk: number): boolean => chunk < chunks.length
    return (this.#held = { bundle: this.#id, folder, chunks, deltas: new Deltas(folder), holds })
  }

  /** Replaces the files that are hard-linked with other bundles by private copies. Only the first call does any work. */
  unshare(): Promise<void> {
    return this.#inTurn(async () => {
      const manifest = (await this.#list())?.manifest
      // Skip an image. Its files are hard-linked with its own root file system, which no program can write to.
      this.#isUnshared ||= existsSync(imageRootOf(this.folder))
      if (manifest !== undefined && !this.#isUnshared) await unshareFiles(this.folder, manifest.files)
      this.#isUnshared = true
    })
  }

  /** Describes the first defect in the bundle's files. A program's file is hashed again only if the file system reports a change. */
  async flaw(): Promise<string | undefined> {
    const manifest = (await this.#list())?.manifest
    if (manifest === undefined) return 'its manifest is damaged'
    return manifest.format === 1
      ? firstFlaw(this.folder, manifest)
      : firstFlawOfProgram(this.folder, manifest, this.#verified)
  }

  /** Returns the folder that a program sees. Call it when the files are verified. The first call builds or checks the root of an image. */
  async programFolder(): Promise<string> {
    const listing = await this.#list()
    if (listing?.files.has(imageTreePath) !== true) return join(this.folder, 'files')
    const root = imageRootOf(this.folder)
    await this.#inTurn(async () => {
      if (this.#hasRoot && existsSync(root)) return
      this.#hasRoot = false
      await buildImageRoot(this.folder, listing.manifest, this.#verified)
      this.#hasRoot = true
    })
    return root
  }

  #list(): Promise<Listing | undefined> {
    this.#listing ??= this.#readListing().catch((thrown: unknown) => {
      this.#listing = undefined
      throw thrown
    })
    return this.#listing
  }
}

export async function readIfThere(path: string): Promise<Buffer | undefined> {
  return readFile(path).catch(unlessMissing)
}
