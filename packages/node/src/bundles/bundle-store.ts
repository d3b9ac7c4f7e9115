import { mkdir, readdir, rename, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { InstarError, parseManifest, type CodeRef, type Manifest } from '@instar/core'
import { onDisk } from '../store/disk-errors.js'
import { syncDirectory } from '../store/durable-file.js'
import { chunkOf, pathInside, readChunkAt, readRange, sha256 } from './bundle-folder.js'
import type { LocalCopies } from './lay-out-files.js'
import { openPartialBundle, type PartialBundle } from './partial-bundle.js'
import { readIfThere, StoredBundle } from './stored-bundle.js'

/** A manifest is sent in parts of this size. Only the last part is shorter. */
export const manifestPartBytes = 1024 * 1024

/**
 * Stores bundles on disk, as `<id>/manifest.json` and `<id>/files/…`. The folder `<id>` exists only if the bundle is complete and verified.
 * Until then, its files are in `.partial/<id>`.
 */
export interface BundleStore {
  /** Creates the folder if necessary, and finds the bundles in it. @throws InstarError DiskFull, DataDirectoryDamaged */
  start(): Promise<void>
  list(): readonly string[]
  has(bundle: string): boolean
  /**
   * Returns the path of a module in a stored bundle. Verifies every file first, because the code is about to run. A damaged bundle reverts
   * to an unfinished download, and the next fetch replaces only the damaged chunks.
   *
   * @throws InstarError BundleUnavailable if the bundle is missing or damaged
   */
  modulePath(ref: CodeRef): Promise<string>
  /**
   * Returns the folder with the files of a program. Verifies them like {@link modulePath}, but hashes only those files that
   * have changed since this process verified them.
   *
   * @throws InstarError BundleUnavailable if the bundle is missing or damaged
   */
  programFolder(bundle: string): Promise<string>
  /** Reads one part of a manifest for another peer. The default is the first part. */
  manifestBytes(bundle: string, part?: number): Promise<Uint8Array | undefined>
  /** Reads one part (chunk) of a file for another peer. It is not verified here, because the other peer verifies it. */
  readChunk(bundle: string, path: string, chunk: number): Promise<Uint8Array | undefined>
  /** Stores a complete bundle, which was imported or comes from its author. @throws InstarError BundleInvalid, DiskFull */
  put(manifestBytes: Uint8Array, files: ReadonlyMap<string, Uint8Array>): Promise<string>
  /**
   * Starts or continues a download. Verifies the chunks that are already on disk, and keeps the correct ones.
   * A program's files are copied from `copies` if possible, by default from the stored bundles.
   *
   * @throws InstarError BundleInvalid, DiskFull
   */
  openPartial(manifestBytes: Uint8Array, copies?: LocalCopies): Promise<PartialBundle>
  /** Returns the manifest of an unfinished download, so that it need not be fetched again. */
  partialManifest(bundle: string): Promise<Uint8Array | undefined>
  /** Returns the ids of all bundles on disk, including unfinished downloads. */
  onDisk(): Promise<readonly string[]>
  folderOf(bundle: string): string
  /** Removes a bundle or an unfinished download. A crash during the removal leaves the bundle either complete or gone. */
  remove(bundle: string): Promise<void>
}

export interface BundleStoreInit {
  /** The folder for bundles. It must contain nothing else. */
  readonly directory: string
  /** Runs when a stored bundle was found damaged and has to be fetched again. */
  readonly onDamaged?: (bundle: string, detail: string) => void
}

const bundlePattern = /^[0-9a-f]{64}$/

export function createBundleStore({ directory, onDamaged }: BundleStoreInit): BundleStore {
  const partials = join(directory, '.partial')
  const stored = new Map<string, StoredBundle>()
  const removing = new Map<string, Promise<void>>()
  const opened = new Map<string, Promise<PartialBundle>>()
  const folderOf = (bundle: string): string => join(directory, bundle)

  async function start(): Promise<void> {
    await onDisk(directory, async () => {
      await mkdir(partials, { recursive: true, mode: 0o700 })
      for (const name of await readdir(directory)) {
        if (!bundlePattern.test(name)) continue
        const found = new StoredBundle(directory, name)
        if ((await found.manifestBytes()) === undefined) await setAside(name, 'its manifest is damaged')
        else stored.set(name, found)
      }
    })
  }

  async function setAside(bundle: string, detail: string): Promise<void> {
    stored.delete(bundle)
    const partial = join(partials, bundle)
    await onDisk(partial, async () => {
      await rm(partial, { recursive: true, force: true })
      await rename(folderOf(bundle), partial)
      await syncDirectory(directory)
    })
    onDamaged?.(bundle, detail)
  }

  async function modulePath({ bundle, entry }: CodeRef): Promise<string> {
    const found = await verified(bundle)
    if ((await found.file(entry)) === undefined)
      throw new InstarError('BundleInvalid', `The bundle ${bundle} has no file ${entry}.`, {
        detail: { bundle, entry }
      })
    return pathInside(found.folder, entry)
  }

  async function verified(bundle: string): Promise<StoredBundle> {
    const found = stored.get(bundle)
    if (found === undefined)
      throw new InstarError('BundleUnavailable', `The bundle ${bundle} is not on this peer.`, { detail: { bundle } })
    const flaw = await found.flaw()
    if (flaw !== undefined) {
      // A concurrent check may have found the damage first.
      if (stored.get(bundle) === found) await setAside(bundle, flaw)
      throw new InstarError(
        'BundleUnavailable',
        `The bundle ${bundle} was damaged on disk (${flaw}): it is fetched again.`,
        {
          detail: { bundle }
        }
      )
    }
    return found
  }

  /**
   * Opens a download. If a fetch and an import of the same bundle run at the same time, they get the same object, because they write the
   * same files.
   */
  function openPartial(manifestBytes: Uint8Array, copies?: LocalCopies): Promise<PartialBundle> {
    const bundle = sha256(manifestBytes)
    const known = opened.get(bundle)
    if (known !== undefined) return known
    const opening = openNew(manifestBytes, copies)
    opened.set(bundle, opening)
    opening.catch(() => opened.delete(bundle))
    return opening
  }

  /** Renames the folder before deleting it. Otherwise a killed process could leave an incomplete bundle that looks complete. */
  async function removeFiles(bundle: string, isComplete: boolean): Promise<void> {
    const partial = join(partials, bundle)
    await rm(partial, { recursive: true, force: true })
    if (!isComplete) return
    await rename(folderOf(bundle), partial)
    await rm(partial, { recursive: true, force: true })
  }

  async function openNew(manifestBytes: Uint8Array, copies?: LocalCopies): Promise<PartialBundle> {
    const parsed = parseManifest(manifestBytes)
    if (parsed.verdict !== 'accept')
      throw new InstarError('BundleInvalid', `The manifest is invalid: ${parsed.detail}.`)
    await removing.get(sha256(manifestBytes))
    return openPartialBundle({
      manifest: parsed.value,
      manifestBytes,
      partials,
      directory,
      copies: copies ?? (await findCopies(parsed.value, [...stored.values()])),
      onFinished: (bundle, files) => {
        opened.delete(bundle)
        if (files !== undefined) stored.set(bundle, new StoredBundle(directory, bundle, files))
      }
    })
  }

  return {
    start,
    modulePath,
    programFolder: async bundle => join((await verified(bundle)).folder, 'files'),
    openPartial,
    list: () => [...stored.keys()],
    has: bundle => stored.has(bundle),
    async manifestBytes(bundle, part = 0) {
      if (!stored.has(bundle)) return undefined
      return readRange(join(folderOf(bundle), 'manifest.json'), part * manifestPartBytes, manifestPartBytes)
    },
    async readChunk(bundle, path, chunk) {
      const file = await stored.get(bundle)?.file(path)
      const ref = file && chunkOf(file, chunk)
      return ref && readChunkAt(folderOf(bundle), ref)
    },
    async put(manifestBytes, files) {
      const bundle = sha256(manifestBytes)
      if (stored.has(bundle)) return bundle
      const partial = await openPartial(manifestBytes)
      for (const ref of partial.missing()) {
        const bytes = files.get(ref.path)?.subarray(ref.offset, ref.offset + ref.bytes)
        if (bytes === undefined || !(await partial.write(ref, bytes)))
          throw new InstarError('BundleInvalid', `The file ${ref.path} does not match the manifest of the bundle.`)
      }
      await partial.finish()
      return bundle
    },
    partialManifest: bundle =>
      bundlePattern.test(bundle) ? readIfThere(join(partials, bundle, 'manifest.json')) : Promise.resolve(undefined),
    async onDisk() {
      const partial = await onDisk(partials, () => readdir(partials))
      return [...new Set([...stored.keys(), ...partial.filter(name => bundlePattern.test(name))])]
    },
    folderOf: bundle => (stored.has(bundle) ? folderOf(bundle) : join(partials, bundle)),
    async remove(bundle) {
      if (!bundlePattern.test(bundle)) return
      // Remove the bundle from the list before deleting its files, so that later callers know that the bundle must be fetched again.
      const isComplete = stored.delete(bundle)
      opened.delete(bundle)
      const removal = onDisk(directory, () => removeFiles(bundle, isComplete))
      removing.set(bundle, removal)
      await removal.finally(() => removing.delete(bundle))
    }
  }
}

/** Finds the files of a program that stored bundles already contain, under any name. */
async function findCopies({ format, files }: Manifest, others: readonly StoredBundle[]): Promise<LocalCopies> {
  const copies = new Map<string, string>()
  if (format === 1) return copies
  const wanted = new Set(files.map(file => file.sha256))
  for (const other of others)
    for (const file of (await other.readManifest())?.files ?? [])
      if (wanted.has(file.sha256)) copies.set(file.sha256, pathInside(other.folder, file.path))
  return copies
}
