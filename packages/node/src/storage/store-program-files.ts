import { join } from 'node:path'
import type { BundleManifest } from '@instar/formats'
import { bundleStoreFolderOf } from '@instar/disk'
import { BundleStore } from '@instar/network/store'

/**
 * Copies a program's files from the author's folder into the bundle store of a network's first peer. The files can be large, so they are
 * kept out of the network's initial files (`GenesisSeed`), which are never deleted.
 *
 * @throws InstarError DiskFull, or BundleInvalid if a file has changed since the manifest was made
 */
export async function storeProgramFiles(
  dataDirectory: string,
  {
    manifest,
    manifestBytes,
    folder
  }: { readonly manifest: BundleManifest; readonly manifestBytes: Uint8Array; readonly folder: string }
): Promise<void> {
  const store = new BundleStore({ directory: bundleStoreFolderOf(dataDirectory) })
  await store.start()
  const copies = new Map(manifest.files.map(file => [file.path, { path: join(folder, file.path) }]))
  await (await store.openPartial(manifestBytes, copies)).finish()
}
