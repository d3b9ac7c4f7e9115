import { createReadStream, existsSync } from 'node:fs'
import { join } from 'node:path'
import type { Bundle } from '@instar/bundler'
import { bundlesOfUpgrade, InstarError, type Descriptor, type VersionLog } from '@instar/core'
import type { ControlClient } from '../control/control-client.js'

/** Returns the bundles of an upgrade that `folder` must contain. It may lack those of earlier versions, which peers fetch from each other. */
export function newBundlesOf({ classes, version }: Descriptor, log: VersionLog, folder: string): readonly string[] {
  const earlier = new Set(log.slice(0, version - 1).flatMap(each => each.descriptor.classes.flatMap(bundlesOfUpgrade)))
  return [...new Set(classes.flatMap(bundlesOfUpgrade))].filter(id => !earlier.has(id) || existsSync(join(folder, id)))
}

/** Uploads the bundles of an upgrade to the local peer. It skips bundles and files that the peer already has. */
export async function uploadBundles(
  client: ControlClient,
  ids: readonly string[],
  folder: string,
  onBundle: (id: string, uploaded: number) => void
): Promise<void> {
  for (const id of ids) {
    const uploaded = (await client.bundle(id)).complete ? 0 : await uploadBundle(client, id, join(folder, id))
    onBundle(id, uploaded)
  }
}

/** Reads a bundle from its folder. @throws InstarError BundleInvalid if the bundle does not match its hash in the proposal */
export async function readNamedBundle(id: string, folder: string): Promise<Bundle> {
  const { readBundle } = await import('@instar/bundler')
  return withId(id, folder, await readBundle(folder))
}

/** Verifies a bundle like {@link readNamedBundle}, without keeping its files in memory. */
export async function verifyNamedBundle(id: string, folder: string): Promise<Omit<Bundle, 'files'>> {
  const { verifyBundle } = await import('@instar/bundler')
  return withId(id, folder, await verifyBundle(folder))
}

function withId<Read extends Pick<Bundle, 'bundle'>>(id: string, folder: string, read: Read): Read {
  if (read.bundle !== id)
    throw new InstarError('BundleInvalid', `${folder} contains the bundle ${read.bundle}, not ${id}.`)
  return read
}

async function uploadBundle(client: ControlClient, id: string, folder: string): Promise<number> {
  const { manifest, manifestBytes } = await verifyNamedBundle(id, folder)
  const missing = new Set((await client.putManifest(id, manifestBytes)).missing)
  for (const { path } of manifest.files)
    if (missing.has(path)) await client.putFile(id, path, createReadStream(join(folder, 'files', path)))
  if (!(await client.bundle(id)).complete)
    throw new InstarError('BundleInvalid', `The peer did not accept all files of the bundle ${id}: see instar log.`)
  return missing.size
}
