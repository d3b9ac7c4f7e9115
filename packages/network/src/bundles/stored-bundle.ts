import { existsSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { imageTreePath, unlessMissing, type Manifest, type ManifestFile } from '@instar/core'
import pLimit from 'p-limit'
import { chunksOf, firstFlaw, firstFlawOfProgram, sha256, type VerifiedFiles } from './bundle-folder.js'
import { Deltas, type HeldBundle } from './deltas.js'
import { buildImageRoot, imageRootOf } from './image-root.js'
import { unshareFiles } from './lay-out-files.js'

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

  constructor(directory: string, id: string, verified: VerifiedFiles = new Map()) {
    this.folder = join(directory, id)
    this.#id = id
    this.#verified = verified
  }

  /** Reads the bytes of the manifest from disk. Undefined if they are missing or damaged. */
  async manifestBytes(): Promise<Buffer | undefined> {
    const bytes = await readIfThere(join(this.folder, 'manifest.json'))
    return bytes !== undefined && sha256(bytes) === this.#id ? bytes : undefined
  }

  /** Reads the manifest without keeping it in memory. The store validated these bytes when it received them. */
  async readManifest(): Promise<Manifest | undefined> {
    const bytes = await this.manifestBytes()
    return bytes && (JSON.parse(bytes.toString()) as Manifest)
  }

  async file(path: string): Promise<ManifestFile | undefined> {
    return (await this.#list())?.files.get(path)
  }

  async held(): Promise<HeldBundle | undefined> {
    const manifest = (await this.#list())?.manifest
    if (manifest === undefined || this.#held !== undefined) return this.#held
    const { folder } = this
    const chunks = manifest.files.flatMap(chunksOf)
    return (this.#held = {
      bundle: this.#id,
      folder,
      chunks,
      deltas: new Deltas(folder),
      holds: chunk => chunk < chunks.length
    })
  }

  /** Ends the sharing of files with other bundles. Only the first call does any work. */
  unshare(): Promise<void> {
    return this.#inTurn(async () => {
      const manifest = (await this.#list())?.manifest
      // The files of an image are shared with its own root, in which no program can write.
      this.#isUnshared ||= existsSync(imageRootOf(this.folder))
      if (manifest !== undefined && !this.#isUnshared) await unshareFiles(this.folder, manifest)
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
    this.#listing ??= this.readManifest().then(
      manifest => manifest && { manifest, files: new Map(manifest.files.map(file => [file.path, file])) },
      (thrown: unknown) => {
        this.#listing = undefined
        throw thrown
      }
    )
    return this.#listing
  }
}

export async function readIfThere(path: string): Promise<Buffer | undefined> {
  return readFile(path).catch(unlessMissing)
}
