import { closeSync, existsSync, openSync, readSync } from 'node:fs'
import { join } from 'node:path'
import type { Bundle, ProgramFiles } from '@instar/bundler'
import { listPublishedUpdates } from '@instar/core'
import {
  bundleChunkBytes,
  classesAtVersion,
  errorCodeOf,
  findBundleInEarlierRelease,
  InstarError,
  listProcessBundles,
  listVersionBundles,
  messageOf,
  sourceVersionOf,
  stripFullStop,
  type Descriptor,
  type ManifestFile,
  type VersionLog
} from '@instar/formats'
import type { ControlClient } from '../control/control-client.js'

/**
 * Returns the ids of the bundles to upload from `folder`. The folder must contain all new bundles. It may lack the bundles of earlier
 * versions, which peers fetch from each other.
 */
export function listBundlesToUpload(descriptor: Descriptor, log: VersionLog, folder: string): readonly string[] {
  const earlier = new Set(log.slice(0, descriptor.version - 1).flatMap(each => listVersionBundles(each.descriptor)))
  return [...new Set(listVersionBundles(descriptor))].filter(id => !earlier.has(id) || existsSync(join(folder, id)))
}

/** Uploads the bundles of an upgrade to the local peer. It skips bundles that the peer already has. */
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
export async function readBundleWithExpectedId(id: string, folder: string): Promise<Bundle> {
  const { readBundle } = await import('@instar/bundler')
  return requireBundleId(id, folder, await readBundle(folder))
}

/** Verifies a bundle like {@link readBundleWithExpectedId}, without keeping its files in memory. */
export async function verifyBundleWithExpectedId(id: string, folder: string): Promise<Omit<Bundle, 'files'>> {
  const { verifyBundle } = await import('@instar/bundler')
  return requireBundleId(id, folder, await verifyBundle(folder))
}

function requireBundleId<Read extends Pick<Bundle, 'bundle'>>(id: string, folder: string, read: Read): Read {
  if (read.bundle !== id)
    throw new InstarError('BundleInvalid', `${folder} contains the bundle ${read.bundle}, not ${id}.`)
  return read
}

/** Uploads a program's files from the folder or archive in which the build found them. @throws InstarError BundleInvalid if they have changed */
export async function uploadProgramFiles(client: ControlClient, files: ProgramFiles): Promise<void> {
  const { withReleaseFolder } = await import('@instar/bundler')
  await withReleaseFolder(files.source, folder => uploadFiles(client, files, folder)).catch((cause: unknown) => {
    if (!['BundleInvalid', 'ENOENT'].includes(errorCodeOf(cause))) throw cause
    const message = `${files.source} could not be uploaded as it was built (${stripFullStop(messageOf(cause))}): release it again, and do not change it meanwhile.`
    throw new InstarError('BundleInvalid', message, { cause })
  })
}

async function uploadBundle(client: ControlClient, id: string, folder: string): Promise<number> {
  const { loadBundleManifest } = await import('@instar/bundler')
  const loaded = requireBundleId(id, folder, await loadBundleManifest(folder))
  return uploadFiles(client, loaded, join(folder, 'files')).catch(async (thrown: unknown) => {
    // If a file is damaged, this check throws a better error, which names the file and its folder.
    await verifyBundleWithExpectedId(id, folder)
    throw thrown
  })
}

/**
 * The fixed overhead of uploading one file (`fileCostBytes`) and of making one request (`requestCostBytes`). Each overhead is expressed as
 * the number of bytes that could be uploaded in the same time.
 */
const fileCostBytes = 8 * 1024
const requestCostBytes = 256 * 1024

function estimateUploadCost(files: readonly ManifestFile[]): number {
  return files.reduce((sum, file) => sum + fileCostBytes + file.bytes, 0)
}

/**
 * Uploads the missing files one by one, or all files together if that is faster. Returns the number of files that the peer lacked. The
 * command does not verify the files, because the peer verifies every byte.
 */
async function uploadFiles(
  client: ControlClient,
  { bundle: id, manifest, manifestBytes }: Omit<Bundle, 'files'>,
  folder: string
): Promise<number> {
  const missing = new Set((await client.putManifest(id, manifestBytes)).missing)
  const lacking = manifest.files.filter(({ path }) => missing.has(path))
  if (estimateUploadCost(lacking) + lacking.length * requestCostBytes < estimateUploadCost(manifest.files))
    for (const file of lacking) await client.putFile(id, file.path, streamFileContents([file], folder))
  else if (lacking.length > 0) await client.putFiles(id, streamFileContents(manifest.files, folder))
  if (!(await client.bundle(id)).complete)
    throw new InstarError('BundleInvalid', `The peer did not accept all files of the bundle ${id}: see instar log.`)
  return missing.size
}

/** Yields the concatenated bytes of the files, reusing one buffer. Small files share a chunk, because each write to the peer has an overhead. */
async function* streamFileContents(files: readonly ManifestFile[], folder: string): AsyncGenerator<Uint8Array> {
  const part = Buffer.allocUnsafe(bundleChunkBytes)
  let filled = 0
  for (const { path, bytes } of files) {
    const file = openSync(`${folder}/${path}`, 'r')
    try {
      // Read one byte more than the manifest lists, so that the peer detects a file that has grown.
      for (let left = bytes + 1, isEnd = false; !isEnd;) {
        const requested = Math.min(left, bundleChunkBytes - filled)
        const read = readSync(file, part, filled, requested, null)
        filled += read
        left -= read
        isEnd = read === 0 || left === 0 || (left === 1 && read < requested)
        if (filled < bundleChunkBytes) continue
        yield part
        filled = 0
      }
    } finally {
      closeSync(file)
    }
  }
  yield part.subarray(0, filled)
}

/**
 * Maps each changed bundle of an upgrade to the old bundle that it replaces. The old bundle is the base against which deltas (binary
 * differences) are computed.
 */
export function findDeltaBaseBundles(
  { classes, version, instar }: Descriptor,
  log: VersionLog
): ReadonlyMap<string, string> {
  // Each new bundle has only one delta base. If the release can begin from several versions, take the base from the lowest one, because
  // peers may have skipped the later, superseded versions.
  const pairs = classes
    .toSorted((a, b) => sourceVersionOf(b, version) - sourceVersionOf(a, version))
    .flatMap(each => {
      const start = sourceVersionOf(each, version)
      const old = start > log.length ? undefined : classesAtVersion(log, start).get(each.oldClass ?? '')
      const files = listProcessBundles(each.program).map(own => ({
        id: own.bundle,
        base: old?.program && findBundleInEarlierRelease(old.program, own)
      }))
      return [{ id: each.bundle, base: old?.bundle }, ...files]
    })
  const earlier = listPublishedUpdates(log.slice(0, version - 1))
  for (const [platform, id] of Object.entries(instar?.files ?? {}))
    pairs.push({ id, base: earlier.findLast(({ files }) => platform in files)?.files[platform] })
  return new Map(pairs.flatMap(({ id, base }) => (base === undefined || base === id ? [] : [[id, base] as const])))
}
