import { mkdir, readdir, readFile, rename, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { InstarError, parseManifest, type CodeRef, type Manifest } from '@instar/core'
import { errorCodeOf, onDisk } from '../store/disk-errors.js'
import { syncDirectory } from '../store/durable-file.js'
import { chunksOf, firstFlaw, pathInside, readChunkAt, sha256 } from './bundle-folder.js'
import { openPartialBundle, type PartialBundle } from './partial-bundle.js'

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
   * Returns the folder with the files of a program. Verifies them like {@link modulePath}.
   *
   * @throws InstarError BundleUnavailable if the bundle is missing or damaged
   */
  programFolder(bundle: string): Promise<string>
  manifestBytes(bundle: string): Promise<Uint8Array | undefined>
  /** Reads one part (chunk) of a file for another peer. It is not verified here, because the other peer verifies it. */
  readChunk(bundle: string, path: string, chunk: number): Promise<Uint8Array | undefined>
  /** Stores a complete bundle, which was imported or comes from its author. @throws InstarError BundleInvalid, DiskFull */
  put(manifestBytes: Uint8Array, files: ReadonlyMap<string, Uint8Array>): Promise<string>
  /**
   * Starts or continues a download. Verifies the chunks that are already on disk, and keeps the correct ones.
   *
   * @throws InstarError BundleInvalid, DiskFull
   */
  openPartial(manifestBytes: Uint8Array): Promise<PartialBundle>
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
  const manifests = new Map<string, Manifest>()
  const removing = new Map<string, Promise<void>>()
  const opened = new Map<string, Promise<PartialBundle>>()
  const folderOf = (bundle: string): string => join(directory, bundle)

  async function start(): Promise<void> {
    await onDisk(directory, async () => {
      await mkdir(partials, { recursive: true, mode: 0o700 })
      for (const name of await readdir(directory)) {
        if (!bundlePattern.test(name)) continue
        const manifest = await readManifest(join(directory, name), name)
        if (manifest === undefined) await setAside(name, 'its manifest is damaged')
        else manifests.set(name, manifest)
      }
    })
  }

  async function setAside(bundle: string, detail: string): Promise<void> {
    manifests.delete(bundle)
    const partial = join(partials, bundle)
    await onDisk(partial, async () => {
      await rm(partial, { recursive: true, force: true })
      await rename(folderOf(bundle), partial)
      await syncDirectory(directory)
    })
    onDamaged?.(bundle, detail)
  }

  async function modulePath({ bundle, entry }: CodeRef): Promise<string> {
    if (manifests.get(bundle)?.files.some(file => file.path === entry) === false)
      throw new InstarError('BundleInvalid', `The bundle ${bundle} has no file ${entry}.`, {
        detail: { bundle, entry }
      })
    return pathInside(await verifiedFolder(bundle), entry)
  }

  async function verifiedFolder(bundle: string): Promise<string> {
    const manifest = manifests.get(bundle)
    if (manifest === undefined)
      throw new InstarError('BundleUnavailable', `The bundle ${bundle} is not on this peer.`, { detail: { bundle } })
    const flaw = await firstFlaw(folderOf(bundle), manifest)
    if (flaw !== undefined) {
      await setAside(bundle, flaw)
      throw new InstarError(
        'BundleUnavailable',
        `The bundle ${bundle} was damaged on disk (${flaw}): it is fetched again.`,
        {
          detail: { bundle }
        }
      )
    }
    return folderOf(bundle)
  }

  /**
   * Opens a download. If a fetch and an import of the same bundle run at the same time, they get the same object, because they write the
   * same files.
   */
  function openPartial(manifestBytes: Uint8Array): Promise<PartialBundle> {
    const bundle = sha256(manifestBytes)
    const known = opened.get(bundle)
    if (known !== undefined) return known
    const opening = openNew(manifestBytes)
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

  async function openNew(manifestBytes: Uint8Array): Promise<PartialBundle> {
    const parsed = parseManifest(manifestBytes)
    if (parsed.verdict !== 'accept')
      throw new InstarError('BundleInvalid', `The manifest is invalid: ${parsed.detail}.`)
    await removing.get(sha256(manifestBytes))
    return openPartialBundle({
      manifest: parsed.value,
      manifestBytes,
      partials,
      directory,
      onFinished: (bundle, complete) => {
        opened.delete(bundle)
        if (complete) manifests.set(bundle, parsed.value)
      }
    })
  }

  return {
    start,
    modulePath,
    programFolder: async bundle => join(await verifiedFolder(bundle), 'files'),
    openPartial,
    list: () => [...manifests.keys()],
    has: bundle => manifests.has(bundle),
    async manifestBytes(bundle) {
      if (!manifests.has(bundle)) return undefined
      return readIfThere(join(folderOf(bundle), 'manifest.json'))
    },
    async readChunk(bundle, path, chunk) {
      const file = manifests.get(bundle)?.files.find(each => each.path === path)
      const ref = file && chunksOf(file)[chunk]
      return ref && readChunkAt(folderOf(bundle), ref)
    },
    async put(manifestBytes, files) {
      const bundle = sha256(manifestBytes)
      if (manifests.has(bundle)) return bundle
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
      return [...new Set([...manifests.keys(), ...partial.filter(name => bundlePattern.test(name))])]
    },
    folderOf: bundle => (manifests.has(bundle) ? folderOf(bundle) : join(partials, bundle)),
    async remove(bundle) {
      if (!bundlePattern.test(bundle)) return
      // Remove the bundle from the list before deleting its files, so that later callers know that the bundle must be fetched again.
      const isComplete = manifests.delete(bundle)
      opened.delete(bundle)
      const removal = onDisk(directory, () => removeFiles(bundle, isComplete))
      removing.set(bundle, removal)
      await removal.finally(() => removing.delete(bundle))
    }
  }
}

async function readManifest(folder: string, bundle: string): Promise<Manifest | undefined> {
  const bytes = await readIfThere(join(folder, 'manifest.json'))
  const parsed = bytes && parseManifest(bytes, bundle)
  return parsed?.verdict === 'accept' ? parsed.value : undefined
}

async function readIfThere(path: string): Promise<Uint8Array | undefined> {
  try {
    return await readFile(path)
  } catch (thrown) {
    if (errorCodeOf(thrown) === 'ENOENT') return undefined
    throw thrown
  }
}
