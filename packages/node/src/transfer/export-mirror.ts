import { constants } from 'node:fs'
import { chmod, copyFile, mkdir, readFile, rename, rm } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { InstarError, maybeParseJson, parseManifest } from '@instar/core'
import { onDisk, replaceFile, syncPath } from '@instar/disk'
import { firstFlaw, pathInside } from '@instar/network/store'
import { repositoryOf, restoreTrust, type TrustState } from '@instar/signer'
import type { TrustDocuments } from '../operator/schema/control-types.js'
import { bundlesOf } from './bundles-of.js'
import { createDirectoryFetcher } from './mirror-fetcher.js'
import { readRepository } from './read-repository.js'

export interface ExportMirrorInit {
  readonly network: string
  readonly trusted: TrustDocuments
  /** The directory of the mirror, created if missing. Files from earlier exports are kept, because readers may still need them. */
  readonly directory: string
  readonly nowMs: number
  /** The folder with the bundles of the peer. Without it, the mirror contains no bundles. */
  readonly bundles?: string | undefined
  readonly dryRun?: boolean
}

export interface ExportedMirror {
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
  const { network, trusted, directory, nowMs, dryRun = false } = init
  const state = restoreTrust(network, [...trusted.documents, ...trusted.descriptors])
  const repository = repositoryOf(state, nowMs)
  if (repository.verdict !== 'accept') {
    throw new InstarError(
      'NotTrusted',
      `This peer cannot write a mirror now: ${repository.detail}. Try again when instar status shows that its trust is fresh.`
    )
  }
  const { constant, timestamp, freshUntilMs } = repository.value
  let written = 0
  for (const [path, bytes] of constant) if (await writeConstant(directory, path, bytes, dryRun)) written++
  const bundles = await exportBundles(init)
  if (!dryRun) await readAsNewClient(directory, timestamp, state)
  if (await writeChanged(join(directory, 'metadata', 'timestamp.json'), timestamp, dryRun)) written++
  return { written, kept: constant.size + 1 - written, freshUntilMs, ...bundles }
}

/**
 * Writes a numbered document file. An existing file is never overwritten, because readers may have cached it. This holds even if the
 * document's signatures have changed.
 */
async function writeConstant(directory: string, path: string, bytes: Uint8Array, dryRun: boolean): Promise<boolean> {
  const there = signedPartOf(await readFile(join(directory, path)).catch(() => undefined))
  if (there === undefined) return writeChanged(join(directory, path), bytes, dryRun)
  if (isDeepStrictEqual(there, signedPartOf(bytes))) return false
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

async function writeChanged(path: string, bytes: Uint8Array, dryRun: boolean): Promise<boolean> {
  const there = await readFile(path).catch(() => undefined)
  if (there?.equals(bytes) === true) return false
  if (dryRun) return true
  await onDisk(path, async () => {
    await mkdir(dirname(path), { recursive: true })
    await replaceFile(path, bytes, 0o644)
  })
  return true
}

async function exportBundles(init: ExportMirrorInit): Promise<Pick<ExportedMirror, 'bundles' | 'missingBundles'>> {
  const bundles: string[] = []
  const missingBundles: string[] = []
  if (init.bundles === undefined) return { bundles, missingBundles }
  for (const id of bundlesOf(init.trusted.descriptors).keys()) {
    const isThere = await exportBundle(join(init.bundles, id), join(init.directory, 'bundles', id), id, init.dryRun)
    ;(isThere ? bundles : missingBundles).push(id)
  }
  return { bundles, missingBundles }
}

/** Copies a bundle. Its folder appears only when it is complete. Returns false if the bundle is missing or damaged on this peer. */
async function exportBundle(from: string, to: string, id: string, dryRun = false): Promise<boolean> {
  const bytes = await readFile(join(from, 'manifest.json')).catch(() => undefined)
  const manifest = bytes && parseManifest(bytes, id)
  if (manifest?.verdict !== 'accept' || (await firstFlaw(from, manifest.value)) !== undefined) return false
  const there = await readFile(join(to, 'manifest.json')).catch(() => undefined)
  if (
    dryRun ||
    (there?.equals(bytes ?? Buffer.alloc(0)) === true && (await firstFlaw(to, manifest.value)) === undefined)
  )
    return true
  const aside = `${to}.new`
  await onDisk(to, async () => {
    await rm(aside, { recursive: true, force: true })
    for (const { path } of manifest.value.files) {
      await mkdir(dirname(pathInside(aside, path)), { recursive: true })
      await copyFile(pathInside(from, path), pathInside(aside, path), constants.COPYFILE_FICLONE)
      // Make the file readable by all, because a web server usually runs as another user. Never make it executable.
      await chmod(pathInside(aside, path), 0o644)
    }
    await replaceFile(join(aside, 'manifest.json'), bytes ?? new Uint8Array(), 0o644)
    await rm(to, { recursive: true, force: true })
    await rename(aside, to)
    await syncPath(dirname(to))
  })
  return true
}

/**
 * Verifies the whole repository by reading it like a new client, which knows only the first root document. The timestamp is passed in,
 * because it has not been written yet.
 *
 * @throws InstarError MirrorRefused
 */
async function readAsNewClient(directory: string, timestamp: Uint8Array, state: TrustState): Promise<void> {
  const written = createDirectoryFetcher(directory)
  await readRepository({
    mirror: {
      fetch: async (place, path, bytesMax) =>
        place === 'metadata' && path.join('/') === 'timestamp.json' ? timestamp : written.fetch(place, path, bytesMax)
    },
    root: await readFile(join(directory, 'metadata', '1.root.json')),
    known: state.descriptors
  })
}
