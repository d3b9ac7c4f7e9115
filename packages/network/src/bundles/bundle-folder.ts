import { createHash } from 'node:crypto'
import type { Stats } from 'node:fs'
import { open, readlink, stat } from 'node:fs/promises'
import { join, posix, resolve, sep } from 'node:path'
import { chunkBytes, closing, invariant, unlessMissing, type Manifest, type ManifestFile } from '@instar/core'

/** One part of a file, as the manifest lists it. Bundles are sent in such parts (chunks). */
export interface ChunkRef {
  readonly path: string
  readonly chunk: number
  readonly offset: number
  readonly bytes: number
  readonly sha256: string
}

/** Maps the path of each verified file to its change time (`ctime`) at the moment of verification. */
export type VerifiedFiles = Map<string, number>

export function chunksOf(file: ManifestFile): ChunkRef[] {
  return file.chunks.flatMap((_, chunk) => chunkOf(file, chunk) ?? [])
}

export function chunkOf({ path, bytes, chunks }: ManifestFile, chunk: number): ChunkRef | undefined {
  const sha256 = chunks[chunk]
  const offset = chunk * chunkBytes
  return sha256 === undefined ? undefined : { path, chunk, offset, bytes: Math.min(chunkBytes, bytes - offset), sha256 }
}

/** Returns the content of a symbolic link. It is relative, so that the bundle's folder can be moved. */
export function linkText({ path, target }: { readonly path: string; readonly target: string }): string {
  return posix.relative(posix.dirname(`/${path}`), `/${target}`) || '.'
}

/** Node has four threads for file operations. Work on a bundle leaves one thread free, so that journal writes are not delayed. */
const filesAtOnce = 3

/** Runs a task on several files at once. If one task fails, waits for the other tasks to end and then throws. */
export async function forEachFile(
  files: readonly ManifestFile[],
  work: (file: ManifestFile) => Promise<void>
): Promise<void> {
  const remaining = files.values()
  const workers = Array.from({ length: filesAtOnce }, async () => {
    for (const file of remaining) await work(file)
  })
  await Promise.allSettled(workers)
  await Promise.all(workers)
}

/** Returns the path of a file in a bundle's folder. Rejects paths that escape the folder, as a second check after the manifest parser (R19). */
export function pathInside(folder: string, path: string): string {
  const files = join(folder, 'files')
  const target = resolve(files, path)
  invariant(target.startsWith(files + sep), `the path ${path} leaves the folder of its bundle`)
  return target
}

export function sha256(bytes: Uint8Array): string {
  return createHash('sha256').update(bytes).digest('hex')
}

/** Reads a chunk from disk without verifying it. Undefined if the file is missing or too short. */
export async function readChunkAt(folder: string, ref: ChunkRef): Promise<Uint8Array | undefined> {
  const bytes = await readRange(pathInside(folder, ref.path), ref.offset, ref.bytes)
  return bytes?.byteLength === ref.bytes ? bytes : undefined
}

/** Reads up to `bytesMax` bytes of a file. Undefined if the file is missing. */
export async function readRange(path: string, offset: number, bytesMax: number): Promise<Uint8Array | undefined> {
  const file = await open(path, 'r').catch(unlessMissing)
  if (file === undefined) return undefined
  return closing(file, async () => {
    const { bytesRead, buffer } = await file.read(Buffer.allocUnsafe(bytesMax), 0, bytesMax, offset)
    return bytesRead === bytesMax ? buffer : Buffer.from(buffer.subarray(0, bytesRead))
  })
}

/** Verifies every byte of a bundle. Describes the first defect found, or returns undefined if the bundle is intact. */
export function firstFlaw(folder: string, manifest: Manifest): Promise<string | undefined> {
  return firstFlawOfFiles(folder, manifest, file => flawOfBytes(folder, file))
}

/** Verifies the bytes, links and executable bits of a bundle. Skips files in `verified` unless they have changed. */
export async function firstFlawOfProgram(
  folder: string,
  manifest: Manifest,
  verified: VerifiedFiles
): Promise<string | undefined> {
  for (const link of manifest.links ?? []) {
    const text = await readlink(pathInside(folder, link.path)).catch(() => undefined)
    if (text !== linkText(link)) return `the link ${link.path} is missing or has changed`
  }
  return firstFlawOfFiles(folder, manifest, async (file, { ctimeMs, mode }) => {
    if (file.executable === true && (mode & 0o100) === 0) return `${file.path} is not executable`
    const flaw = verified.get(file.path) === ctimeMs ? undefined : await flawOfBytes(folder, file)
    if (flaw === undefined) verified.set(file.path, ctimeMs)
    return flaw
  })
}

async function firstFlawOfFiles(
  folder: string,
  { files }: Manifest,
  check: (file: ManifestFile, found: Stats) => Promise<string | undefined>
): Promise<string | undefined> {
  const flaws: string[] = []
  await forEachFile(files, async file => {
    if (flaws.length > 0) return
    const found = await stat(pathInside(folder, file.path)).catch(() => undefined)
    if (found === undefined) flaws.push(`${file.path} is missing`)
    else if (found.size !== file.bytes) flaws.push(`${file.path} has ${found.size} bytes instead of ${file.bytes}`)
    else {
      const flaw = await check(file, found)
      if (flaw !== undefined) flaws.push(flaw)
    }
  })
  return flaws[0]
}

async function flawOfBytes(folder: string, file: ManifestFile): Promise<string | undefined> {
  const whole = createHash('sha256')
  for (const ref of chunksOf(file)) {
    const bytes = await readChunkAt(folder, ref)
    if (bytes === undefined || sha256(bytes) !== ref.sha256) return `chunk ${ref.chunk} of ${file.path} is damaged`
    whole.update(bytes)
  }
  return whole.digest('hex') === file.sha256 ? undefined : `${file.path} does not match its digest`
}
