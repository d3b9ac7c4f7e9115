import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { InstarError, parseBundleManifest, type BundleManifest } from '@instar/formats'
import { computeNativeSha256, hashFile } from './file-hashes.js'

export interface Bundle {
  /** The id of the bundle, which is the hash of its manifest. */
  readonly bundle: string
  readonly manifest: BundleManifest
  readonly manifestBytes: Uint8Array
  readonly files: ReadonlyMap<string, Uint8Array>
}

/** Writes `manifest.json` and `files/…` to a folder, and creates the folder if necessary. */
export async function writeBundle(dir: string, bundle: Pick<Bundle, 'manifestBytes' | 'files'>): Promise<void> {
  for (const [path, bytes] of bundle.files) {
    const target = join(dir, 'files', path)
    await mkdir(dirname(target), { recursive: true })
    await writeFile(target, bytes)
  }
  await writeFile(join(dir, 'manifest.json'), bundle.manifestBytes)
}

/** Reads a bundle of modules into memory and verifies every file in it. @throws InstarError BundleInvalid */
export async function readBundle(dir: string): Promise<Bundle> {
  const verified = await verifyBundle(dir)
  const files = new Map<string, Uint8Array>()
  for (const file of verified.manifest.files) {
    const bytes = await readFile(join(dir, 'files', file.path))
    // The file may have changed since it was verified.
    if (computeNativeSha256(bytes) !== file.sha256) throw createMismatchError(dir, file.path)
    files.set(file.path, bytes)
  }
  return { ...verified, files }
}

/** Loads the manifest of the bundle in a folder, without looking at its files. @throws InstarError BundleInvalid */
export async function loadBundleManifest(dir: string): Promise<Omit<Bundle, 'files'>> {
  const manifestBytes = await readFile(join(dir, 'manifest.json')).catch(
    rethrowAsBundleInvalid(`${dir} holds no bundle: it has no manifest.json.`)
  )
  const parsed = parseBundleManifest(manifestBytes)
  if (parsed.verdict !== 'accept')
    throw new InstarError('BundleInvalid', `The manifest in ${dir} is not valid: ${parsed.detail}.`)
  return { bundle: computeNativeSha256(manifestBytes), manifest: parsed.value, manifestBytes }
}

/** Verifies every file of the bundle in a folder, without keeping the files in memory. @throws InstarError BundleInvalid */
export async function verifyBundle(dir: string): Promise<Omit<Bundle, 'files'>> {
  const loaded = await loadBundleManifest(dir)
  for (const file of loaded.manifest.files) {
    const found = await hashFile(join(dir, 'files', file.path)).catch(
      rethrowAsBundleInvalid(`The bundle in ${dir} lacks its file ${file.path}.`)
    )
    if (found.bytes !== file.bytes || found.sha256 !== file.sha256) throw createMismatchError(dir, file.path)
    // Check the chunk hashes too, because peers fetch files in chunks and verify each chunk.
    if (found.chunks.join() !== file.chunks.join())
      throw new InstarError('BundleInvalid', `The manifest in ${dir} has chunk digests that do not match its files.`)
  }
  return loaded
}

function createMismatchError(dir: string, path: string): InstarError {
  return new InstarError('BundleInvalid', `The file ${path} of the bundle in ${dir} does not match its manifest.`)
}

function rethrowAsBundleInvalid(message: string): (cause: unknown) => never {
  return cause => {
    throw new InstarError('BundleInvalid', message, { cause })
  }
}
