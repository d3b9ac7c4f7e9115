import { mkdir, readdir, rename, rm } from 'node:fs/promises'
import { join } from 'node:path'
import {
  ignoreErrorCode,
  ignoreMissingFile,
  InstarError,
  messageOf,
  parseBundleManifest,
  type BundleManifest,
  type CodeRef,
  type ManifestFile
} from '@instar/formats'
import { syncPath, translateDiskErrors } from '@instar/disk'
import { hashBundleBytes, readFileRange, resolveBundleFilePath } from './bundle-folder.js'
import { createBundleDeltas, type ServableBundle } from './deltas.js'
import { findFilesWithSamePathAndSize, type ReusableLocalFile, type ReusableLocalFiles } from './prepare-download.js'
import { PartialBundle } from './partial-bundle.js'
import { readFileIfExists, StoredBundle } from './stored-bundle.js'

/** A manifest is sent in parts of this size. Only the last part is shorter. */
export const manifestPartBytes = 1024 * 1024

export interface BundleStoreInit {
  /** The folder for bundles. It must contain nothing else. */
  readonly directory: string
  /** Runs when a stored bundle was found damaged and has to be fetched again. */
  readonly onDamaged?: (bundle: string, detail: string) => void
  /** Returns a folder outside the store that probably has many of a bundle's files under the same paths. The store only reads it. */
  readonly similarFolderOf?: (bundle: string) => string | undefined
}

type BundleAccess = 'readOnly' | 'writable'

const bundlePattern = /^[0-9a-f]{64}$/

/**
 * Stores bundles on disk, as `<id>/manifest.json` and `<id>/files/…`. The folder `<id>` exists only if the bundle is complete and verified.
 * Until then, its files are in `.partial/<id>`.
 */
export class BundleStore {
  readonly #init: BundleStoreInit
  readonly #partials: string
  readonly #stored = new Map<string, StoredBundle>()
  readonly #removing = new Map<string, Promise<void>>()
  readonly #opened = new Map<string, Promise<PartialBundle>>()
  /** The bundles whose folder this process has given to code that could modify the files. None of their files is hard-linked with another bundle. */
  readonly #writable = new Set<string>()

  constructor(init: BundleStoreInit) {
    this.#init = init
    this.#partials = join(init.directory, '.partial')
  }

  /** Creates the folder if necessary, and finds the bundles in it. @throws InstarError DiskFull, DataDirectoryDamaged */
  async start(): Promise<void> {
    const { directory } = this.#init
    await translateDiskErrors(directory, async () => {
      await mkdir(this.#partials, { recursive: true, mode: 0o700 })
      for (const name of await readdir(directory)) {
        if (!bundlePattern.test(name)) continue
        const found = new StoredBundle(directory, name)
        if ((await found.readManifestBytes()) === undefined) await this.#setAside(name, 'its manifest is damaged')
        else this.#stored.set(name, found)
      }
    })
  }

  list(): readonly string[] {
    return [...this.#stored.keys()]
  }

  has(bundle: string): boolean {
    return this.#stored.has(bundle)
  }

  /**
   * Like {@link has}, but also checks the disk. So it finds a bundle whose folder was missing and has since been restored. The files are
   * not verified here, but later, before they run.
   */
  async rediscover(bundle: string): Promise<boolean> {
    if (this.has(bundle) || this.#removing.has(bundle)) return this.has(bundle)
    const found = new StoredBundle(this.#init.directory, bundle)
    // Treat an unreadable folder like a missing one.
    const manifest = await found.readManifestBytes().catch(() => undefined)
    if (manifest !== undefined && !this.has(bundle)) this.#stored.set(bundle, found)
    return this.has(bundle)
  }

  /**
   * Returns the path of a module in a stored bundle. Verifies every file first, because the code is about to run. A damaged bundle reverts
   * to an unfinished download, and the next fetch replaces only the damaged chunks.
   *
   * @throws InstarError BundleUnavailable if the bundle is missing, damaged or unreadable
   */
  async modulePath({ bundle, entry }: CodeRef): Promise<string> {
    const found = await this.#verifyBundle(bundle, 'writable')
    if ((await found.file(entry)) === undefined)
      throw new InstarError('BundleInvalid', `The bundle ${bundle} has no file ${entry}.`, {
        detail: { bundle, entry }
      })
    return resolveBundleFilePath(found.folder, entry)
  }

  /**
   * Returns the folder with the files of a program, or the root of an image. Verifies the files like {@link modulePath}, but skips files
   * that are unchanged since this process last verified them.
   *
   * @param use pass `readOnly` to promise that nothing writes to the files. The files then stay hard-linked with those of other bundles
   * @throws InstarError BundleUnavailable if the bundle is missing, damaged or unreadable
   */
  async programFolder(bundle: string, use: BundleAccess = 'writable'): Promise<string> {
    return (await this.#verifyBundle(bundle, use)).programFolder().catch(rethrowAsUnavailable(bundle))
  }

  /** Verifies the files of a bundle, if it is stored. A damaged bundle reverts to an unfinished download. */
  async setAsideIfDamaged(bundle: string): Promise<void> {
    // An unreadable bundle stays, and its next use reports the error.
    if (this.has(bundle)) await this.#verifyBundle(bundle, 'readOnly').catch(ignoreErrorCode('BundleUnavailable'))
  }

  /** Reads one part of a manifest for another peer. The default is the first part. */
  async readManifestPart(bundle: string, part = 0): Promise<Uint8Array | undefined> {
    if (!this.#stored.has(bundle) && !this.#opened.has(bundle)) return undefined
    return readFileRange(join(this.folderOf(bundle), 'manifest.json'), part * manifestPartBytes, manifestPartBytes)
  }

  /**
   * Returns a complete bundle or a running download, from which this peer can serve chunks to other peers. It is not verified here, because
   * each receiver verifies the chunks.
   */
  async findServableBundle(bundle: string): Promise<ServableBundle | undefined> {
    return this.#stored.get(bundle)?.toServableBundle() ?? this.#opened.get(bundle)
  }

  /**
   * Creates the deltas from the stored bundle `base` to the stored bundle `bundle`, and returns their size in bytes. Creates none if either
   * bundle is missing.
   */
  async createDeltas(bundle: string, base: string, signal: AbortSignal): Promise<number> {
    const [target, source] = [
      await this.#stored.get(bundle)?.toServableBundle(),
      await this.#stored.get(base)?.toServableBundle()
    ]
    if (target === undefined || source === undefined) return 0
    await createBundleDeltas(target, source, signal)
    return (await target.deltas.list()).reduce((sum, delta) => sum + delta.bytes, 0)
  }

  /** Stores a complete bundle, which was imported or comes from its author. @throws InstarError BundleInvalid, DiskFull */
  async put(manifestBytes: Uint8Array, files: ReadonlyMap<string, Uint8Array>): Promise<string> {
    const bundle = hashBundleBytes(manifestBytes)
    if (this.#stored.has(bundle)) return bundle
    const partial = await this.openPartial(manifestBytes)
    for (const ref of partial.listMissingChunks()) {
      const bytes = files.get(ref.path)?.subarray(ref.offset, ref.offset + ref.bytes)
      if (bytes === undefined || !(await partial.write(ref, bytes)))
        throw new InstarError('BundleInvalid', `The file ${ref.path} does not match the manifest of the bundle.`)
    }
    await partial.finish()
    return bundle
  }

  /**
   * Starts or continues a download. Verifies the chunks that are already on disk, and keeps the correct ones. If `copies` has a local copy
   * of a program's file, that file is not downloaded. By default, `copies` lists the files that this peer has.
   *
   * @throws InstarError BundleInvalid, DiskFull
   */
  openPartial(manifestBytes: Uint8Array, copies?: ReusableLocalFiles): Promise<PartialBundle> {
    const bundle = hashBundleBytes(manifestBytes)
    // A concurrent fetch and import of the same bundle must share one object, because they write the same files.
    const known = this.#opened.get(bundle)
    if (known !== undefined) return known
    const opening = this.#openNew(manifestBytes, copies)
    this.#opened.set(bundle, opening)
    opening.catch(() => this.#opened.delete(bundle))
    return opening
  }

  /** Whether a bundle's download is open: {@link openPartial} has opened it, and it has not been finished or removed since. */
  isOpen(bundle: string): boolean {
    return this.#opened.has(bundle)
  }

  /** Returns the manifest of an unfinished download, so that it need not be fetched again. */
  async readPartialManifest(bundle: string): Promise<Uint8Array | undefined> {
    return bundlePattern.test(bundle) ? readFileIfExists(join(this.#partials, bundle, 'manifest.json')) : undefined
  }

  /** Returns the ids of all bundles on disk, including unfinished downloads. */
  async listIncludingPartial(): Promise<readonly string[]> {
    const partial = await translateDiskErrors(this.#partials, () => readdir(this.#partials))
    return [...new Set([...this.#stored.keys(), ...partial.filter(name => bundlePattern.test(name))])]
  }

  folderOf(bundle: string): string {
    return this.#stored.has(bundle) ? this.#finalFolderOf(bundle) : join(this.#partials, bundle)
  }

  /** Removes a bundle or an unfinished download. A crash during the removal leaves the bundle either complete or gone. */
  async remove(bundle: string): Promise<void> {
    if (!bundlePattern.test(bundle)) return
    // Remove the bundle from the list before deleting its files, so that later callers know that the bundle must be fetched again.
    const isComplete = this.#stored.delete(bundle)
    this.#opened.delete(bundle)
    const removal = translateDiskErrors(this.#init.directory, () => this.#removeFiles(bundle, isComplete))
    this.#removing.set(bundle, removal)
    await removal.finally(() => this.#removing.delete(bundle))
  }

  #finalFolderOf(bundle: string): string {
    return join(this.#init.directory, bundle)
  }

  async #setAside(bundle: string, detail: string): Promise<void> {
    this.#stored.delete(bundle)
    const partial = join(this.#partials, bundle)
    await translateDiskErrors(partial, async () => {
      await rm(partial, { recursive: true, force: true })
      // The bundle's folder may no longer exist.
      await rename(this.#finalFolderOf(bundle), partial).catch(ignoreMissingFile)
      await syncPath(this.#init.directory).catch(ignoreMissingFile)
    })
    this.#init.onDamaged?.(bundle, detail)
  }

  async #verifyBundle(bundle: string, use: BundleAccess): Promise<StoredBundle> {
    const found = this.#stored.get(bundle)
    if (found === undefined)
      throw new InstarError('BundleUnavailable', `The bundle ${bundle} is not on this peer.`, { detail: { bundle } })
    if (use === 'writable') {
      this.#writable.add(bundle)
      await found.breakHardLinks().catch(rethrowAsUnavailable(bundle))
    }
    const problem = await found.validate().catch(rethrowAsUnavailable(bundle))
    if (problem === undefined) return found
    // A concurrent check may have found the damage first.
    if (this.#stored.get(bundle) === found) await this.#setAside(bundle, problem)
    const message = `The bundle ${bundle} was damaged on disk (${problem}): it is fetched again.`
    throw new InstarError('BundleUnavailable', message, { detail: { bundle } })
  }

  /** Renames the folder before deleting it, so that a crash during the deletion cannot leave a partial bundle that looks complete. */
  async #removeFiles(bundle: string, isComplete: boolean): Promise<void> {
    const partial = join(this.#partials, bundle)
    await rm(partial, { recursive: true, force: true })
    if (!isComplete) return
    await rename(this.#finalFolderOf(bundle), partial)
    await rm(partial, { recursive: true, force: true })
  }

  async #openNew(manifestBytes: Uint8Array, copies?: ReusableLocalFiles): Promise<PartialBundle> {
    const { directory } = this.#init
    const parsed = parseBundleManifest(manifestBytes)
    if (parsed.verdict !== 'accept')
      throw new InstarError('BundleInvalid', `The manifest is invalid: ${parsed.detail}.`)
    await this.#removing.get(hashBundleBytes(manifestBytes))
    return PartialBundle.open({
      manifest: parsed.value,
      manifestBytes,
      partials: this.#partials,
      directory,
      copies: copies ?? (await this.#findCopies(parsed.value, hashBundleBytes(manifestBytes))),
      onFinished: (bundle, verified) => {
        this.#opened.delete(bundle)
        if (verified !== undefined) this.#stored.set(bundle, new StoredBundle(directory, bundle, verified))
      }
    })
  }

  /** Finds local copies of a program's files: first in the stored bundles, under any name, and then in the folder that `similarFolderOf` returns. */
  async #findCopies({ format, files }: BundleManifest, bundle: string): Promise<ReusableLocalFiles> {
    const copies = new Map<string, ReusableLocalFile>()
    if (format === 1) return copies
    const listMissingFiles = (): readonly ManifestFile[] => files.filter(file => !copies.has(file.path))
    // The newest bundle probably has most of the files.
    for (const [id, other] of [...this.#stored].reverse()) {
      const wanted = listMissingFiles()
      if (wanted.length > 0)
        await other.findCopies(wanted, copies, () => !this.#writable.has(id) && !this.#writable.has(bundle))
    }
    const similar = this.#init.similarFolderOf?.(bundle)
    return similar === undefined
      ? copies
      : new Map([...copies, ...(await findFilesWithSamePathAndSize(similar, listMissingFiles()))])
  }
}

/**
 * Returns an error handler that rethrows a disk error as BundleUnavailable. With any other error code, the upgrade would blame the new
 * version for the disk error.
 */
function rethrowAsUnavailable(bundle: string): (thrown: unknown) => never {
  return thrown => {
    if (thrown instanceof InstarError && thrown.code === 'BundleInvalid') throw thrown
    const message = `The bundle ${bundle} cannot be read now: ${messageOf(thrown)}.`
    throw new InstarError('BundleUnavailable', message, { detail: { bundle }, cause: thrown })
  }
}
