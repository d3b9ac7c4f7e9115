import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { computeBundleId, encodeBundleManifest } from '@instar/formats'
import { dataPaths } from '@instar/disk'
import { BundleStore } from '@instar/network/store'
import { openStoppedPeer, type MirrorTransferPeer } from '../src/transfer/transfer-peer.js'
import { bundleFiles, manifest } from '../../network/test/authors.js'
import { temporaryDirectory } from '../../network/test/peers.js'

export const testBundleId = computeBundleId(manifest)

/** Creates the data directory of a stopped peer with these trust documents. */
export async function createStoppedPeer(
  network: string,
  documents: readonly Uint8Array[] = [],
  withBundle = false
): Promise<string> {
  const directory = join(await temporaryDirectory(), 'peer')
  await mkdir(directory, { mode: 0o700 })
  await writeFile(join(directory, 'config.json'), JSON.stringify({ format: 1, network }))
  if (withBundle) {
    const store = new BundleStore({ directory: dataPaths(directory).bundles })
    await store.start()
    await store.put(encodeBundleManifest(manifest), bundleFiles)
  }
  await withStoppedPeer(directory, peer => peer.submit({ documents }))
  return directory
}

export async function withStoppedPeer<T>(directory: string, use: (peer: MirrorTransferPeer) => Promise<T>): Promise<T> {
  const peer = await openStoppedPeer(directory)
  try {
    return await use(peer)
  } finally {
    await peer.close()
  }
}

/** Returns how many trust documents and descriptors a stopped peer has. */
export function countStoredDocuments(directory: string): Promise<{ documents: number; descriptors: number }> {
  return withStoppedPeer(directory, async peer => {
    const { documents, descriptors } = await peer.trustDocuments()
    return { documents: documents.length, descriptors: descriptors.length }
  })
}
