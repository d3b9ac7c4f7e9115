import { constants } from 'node:fs'
import { chmod, copyFile, mkdir, readFile, rename, rm } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { InstarError, maybeParseJson, parseBundleManifest, type BundleManifest } from '@instar/formats'
import { replaceFileAtomically, syncPath, translateDiskErrors } from '@instar/disk'
import { resolveBundleFilePath, validateBundleFolder } from '@instar/network/store'
import { exportTufRepository, restoreTrustState, type TrustState } from '@instar/signer/internal'
import { collectBundleIds } from './bundle-ids.js'
import type { MirrorTransferPeer } from './transfer-peer.js'
import { createDirectoryFetcher } from './mirror-fetcher.js'
import { writeTar } from './mirror-tar.js'
import { readTufRepository } from './read-repository.js'

export interface ExportMirrorInit {
  readonly peer: MirrorTransferPeer
  /** The path of the tar file or directory to write. A directory keeps the files of earlier exports, because readers may still need them. */
  readonly path: string
  readonly nowMs: number
  /** The folder with the bundles of the peer. Without it, the mirror contains no bundles. */
  readonly bundles?: string | undefined
  /** The first version whose bundles are exported. Default: 1. */
  readonly from?: number | undefined
  readonly dryRun?: boolean
}

export interface ExportedMirror {
  /** The newest version in the mirror. */
  readonly to: number
  readonly written: number
  readonly kept: number
  /** When the mirror expires. Export again before this time to keep the mirror usable. */
  readonly freshUntilMs: number
  readonly bundles: readonly string[]
  readonly missingBundles: readonly string[]
}

/**
 * Writes a peer's trust documents as a mirror: a standard TUF repository.
 *
 * Readers always see a complete repository. The export first writes the immutable files and verifies them by reading them back. The
 * timestamp that refers to the new files is written last.
 *
 * @throws InstarError NotTrusted if the documents are incomplete or not fresh, MirrorRefused if the directory contains a different document
 *   with the same number, DiskFull
 */
export async function exportMirror(init: ExportMirrorInit): Promise<ExportedMirror> {
  const { path: directory, dryRun = false } = init
  const { state, constant, timestamp, held, summary } = await collectMirrorContent(init)
  let written = 0
  for (const [path, bytes] of constant) if (await writeImmutableDocument(directory, path, bytes, dryRun)) written++
  if (!dryRun) {
    for (const [id, bundle] of held) await copyBundle(bundle, join(directory, 'bundles', id), id)
    await verifyAsNewClient(directory, timestamp, state)
  }
  if (await writeIfChanged(join(directory, 'metadata', 'timestamp.json'), timestamp, dryRun)) written++
  return { ...summary, written, kept: constant.size + 1 - written }
}

/**
 * Writes the mirror as one tar file, and adds the announcements that the peer knows. From the announcements, an offline peer learns which
 * versions other peers have committed (§14). An export to a directory has no announcements, because a web server would publish them.
 * @throws InstarError NotTrusted, DiskFull
 */
export async function exportMirrorAsTar(init: ExportMirrorInit): Promise<ExportedMirror> {
  const { constant, timestamp, held, summary } = await collectMirrorContent(init)
  const entries = new Map<string, Uint8Array | string>(constant)
  for (const [id, { folder, bytes, manifest }] of held) {
    entries.set(`bundles/${id}/manifest.json`, bytes)
    for (const { path } of manifest.files)
      entries.set(`bundles/${id}/files/${path}`, resolveBundleFilePath(folder, path))
  }
  const announcements = (await init.peer.announcements()).map(({ envelope, ageMs }) => ({
    envelope: Buffer.from(envelope).toString('base64'),
    ageMs
  }))
  entries.set('metadata/announcements.json', Buffer.from(JSON.stringify({ madeMs: init.nowMs, announcements })))
  entries.set('metadata/timestamp.json', timestamp)
  if (init.dryRun !== true) await writeTar(init.path, entries)
  return { ...summary, written: entries.size, kept: 0 }
}

async function collectMirrorContent({ peer, nowMs, bundles, from = 1 }: ExportMirrorInit) {
  const { documents, descriptors } = await peer.trustDocuments()
  const state = restoreTrustState(peer.network, [...documents, ...descriptors])
  const repository = exportTufRepository(state, nowMs)
  if (repository.verdict !== 'accept') {
    throw new InstarError(
      'NotTrusted',
      `This peer cannot write a mirror now: ${repository.detail}. Try again when instar status shows that its trust is fresh.`
    )
  }
  const to = state.named.run.length
  if (from > to) throw new InstarError('BadInput', `This peer knows versions 1 to ${to}, but not version ${from}.`)
  const held = new Map<string, VerifiedBundle>()
  const missingBundles: string[] = []
  if (bundles !== undefined)
    for (const id of collectBundleIds(descriptors, from)) {
      const bundle = await loadVerifiedBundle(join(bundles, id), id)
      if (bundle === undefined) missingBundles.push(id)
      else held.set(id, bundle)
    }
  const { constant, timestamp, freshUntilMs } = repository.value
  return { state, constant, timestamp, held, summary: { to, freshUntilMs, bundles: [...held.keys()], missingBundles } }
}

/**
 * Writes a numbered document file. An existing file is never overwritten, because readers may have cached it. This holds even if the
 * document's signatures have changed.
 */
async function writeImmutableDocument(
  directory: string,
  path: string,
  bytes: Uint8Array,
  dryRun: boolean
): Promise<boolean> {
  const existing = signedPartOf(await readFile(join(directory, path)).catch(() => undefined))
  if (existing === undefined) return writeIfChanged(join(directory, path), bytes, dryRun)
  if (isDeepStrictEqual(existing, signedPartOf(bytes))) return false
  throw new InstarError(
    'MirrorRefused',
    `${path} in ${directory} contains another document with the same number, and readers may have it already: sign the next document of that role first, or export to an empty directory.`,
    { detail: { path } }
  )
}

function signedPartOf(bytes: Uint8Array | undefined): unknown {
  return (maybeParseJson(Buffer.from(bytes ?? []).toString()) as { readonly signed?: unknown } | null | undefined)
    ?.signed
}

async function writeIfChanged(path: string, bytes: Uint8Array, dryRun: boolean): Promise<boolean> {
  const existing = await readFile(path).catch(() => undefined)
  if (existing?.equals(bytes) === true) return false
  if (dryRun) return true
  await translateDiskErrors(path, async () => {
    await mkdir(dirname(path), { recursive: true })
    await replaceFileAtomically(path, bytes, 0o644)
  })
  return true
}

interface VerifiedBundle {
  readonly folder: string
  readonly manifest: BundleManifest
  /** The encoded manifest. */
  readonly bytes: Uint8Array
}

/** Reads the manifest of a bundle, and verifies the bundle's files. Returns undefined if the bundle is missing or damaged. */
async function loadVerifiedBundle(folder: string, id: string): Promise<VerifiedBundle | undefined> {
  const bytes = await readFile(join(folder, 'manifest.json')).catch(() => new Uint8Array())
  const manifest = parseBundleManifest(bytes, id)
  if (manifest.verdict !== 'accept' || (await validateBundleFolder(folder, manifest.value)) !== undefined)
    return undefined
  return { folder, manifest: manifest.value, bytes }
}

/** Copies a bundle atomically: the target folder appears only when the copy is complete. */
async function copyBundle({ folder, manifest, bytes }: VerifiedBundle, to: string, id: string): Promise<void> {
  if ((await loadVerifiedBundle(to, id)) !== undefined) return
  const temporary = `${to}.new`
  await translateDiskErrors(to, async () => {
    await rm(temporary, { recursive: true, force: true })
    for (const { path } of manifest.files) {
      await mkdir(dirname(resolveBundleFilePath(temporary, path)), { recursive: true })
      await copyFile(
        resolveBundleFilePath(folder, path),
        resolveBundleFilePath(temporary, path),
        constants.COPYFILE_FICLONE
      )
      // Make the file readable by all, because a web server usually runs as another user. Never make it executable.
      await chmod(resolveBundleFilePath(temporary, path), 0o644)
    }
    await replaceFileAtomically(join(temporary, 'manifest.json'), bytes, 0o644)
    await rm(to, { recursive: true, force: true })
    await rename(temporary, to)
    await syncPath(dirname(to))
  })
}

/**
 * Verifies the whole repository by reading it like a new client, which knows only the first root document. The timestamp is passed in,
 * because it has not been written yet.
 *
 * @throws InstarError MirrorRefused
 */
async function verifyAsNewClient(directory: string, timestamp: Uint8Array, state: TrustState): Promise<void> {
  const written = createDirectoryFetcher(directory)
  await readTufRepository({
    mirror: {
      fetch: async (place, path, bytesMax) =>
        place === 'metadata' && path.join('/') === 'timestamp.json' ? timestamp : written.fetch(place, path, bytesMax)
    },
    root: await readFile(join(directory, 'metadata', '1.root.json')),
    known: state.descriptors
  })
}
