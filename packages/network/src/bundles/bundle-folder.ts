import { createHash, hash } from 'node:crypto'
import {
  closeSync,
  constants,
  fstatSync,
  lstatSync,
  openSync,
  read,
  readSync,
  write,
  writeSync,
  type Stats
} from 'node:fs'
import { open, readlink } from 'node:fs/promises'
import { posix } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import { promisify } from 'node:util'
import {
  bundleChunkBytes,
  ignoreMissingFile,
  invariant,
  useAndClose,
  type BundleManifest,
  type ManifestFile
} from '@instar/formats'

/** One part of a file, as the manifest lists it. Each such part (chunk) has its own hash. */
export interface ChunkRef {
  readonly path: string
  readonly chunk: number
  readonly offset: number
  readonly bytes: number
  readonly sha256: string
}

/** Consecutive bytes of a file. */
export type FileRange = Pick<ChunkRef, 'path' | 'offset' | 'bytes'>

type FileFingerprint = Pick<Stats, 'ctimeMs' | 'mtimeMs' | 'ino' | 'nlink'>

/** Caches the metadata of each file at the time of its verification, so that an unchanged file need not be read again. */
export class VerifiedFileCache {
  readonly #fingerprints = new Map<string, FileFingerprint>()

  add(path: string, { ctimeMs, mtimeMs, ino, nlink }: FileFingerprint): void {
    this.#fingerprints.set(path, { ctimeMs, mtimeMs, ino, nlink })
  }

  /** Whether the file was verified, and has not changed since. */
  has(path: string, found: FileFingerprint): boolean {
    const known = this.#fingerprints.get(path)
    if (known === undefined) return false
    if (known.ctimeMs === found.ctimeMs) return true
    // Adding or removing a hard link changes the ctime, so a file with several links is compared by inode and mtime instead. An mtime can
    // be forged, but that is harmless here, because no program can write to a hard-linked file.
    if (known.nlink + found.nlink <= 2 || known.ino !== found.ino || known.mtimeMs !== found.mtimeMs) return false
    // Record the new ctime. If the file has lost its other hard links, it may become writable, and the next check must then detect changes
    // by the ctime again.
    this.add(path, found)
    return true
  }
}

export function listFileChunks({ path, bytes, chunks }: ManifestFile): ChunkRef[] {
  return chunks.map((sha256, chunk) => {
    const offset = chunk * bundleChunkBytes
    return { path, chunk, offset, bytes: Math.min(bundleChunkBytes, bytes - offset), sha256 }
  })
}

export function sumChunkBytes(refs: readonly ChunkRef[]): number {
  return refs.reduce((sum, ref) => sum + ref.bytes, 0)
}

/** Returns the permissions of a stored file. */
export function fileModeOf(file: ManifestFile | undefined): number {
  return file?.executable === true ? 0o700 : 0o600
}

/** Returns the target to write into a symbolic link. It is relative, so that the bundle's folder can be moved. */
export function toRelativeLinkTarget({ path, target }: { readonly path: string; readonly target: string }): string {
  return posix.relative(posix.dirname(`/${path}`), `/${target}`) || '.'
}

/** Reads and writes up to this size are synchronous. For thousands of small files, the overhead of Node's thread pool would take most of the time. */
export const syncIoBytesMax = 64 * 1024
const yieldIntervalMs = 4
let yieldedMs = 0

/**
 * Yields to the event loop if bundle I/O has not yielded for a few milliseconds, so that the peer keeps serving calls. Call it before each
 * synchronous file operation.
 */
export function maybeYieldToEventLoop(): Promise<void> | undefined {
  if (performance.now() - yieldedMs < yieldIntervalMs) return undefined
  return setImmediate().then(() => void (yieldedMs = performance.now()))
}

const escapingPath = /(^|[/\\])\.{0,2}([/\\]|$)/

/** Returns the path of a file in a bundle's folder. Rejects paths that escape the folder, as a second check after the manifest parser (R19). */
export function resolveBundleFilePath(folder: string, path: string): string {
  invariant(!escapingPath.test(path), `the path ${path} leaves the folder of its bundle`)
  return `${folder}/files/${path}`
}

export function hashBundleBytes(bytes: Uint8Array): string {
  return hash('sha256', bytes)
}

const readInThread = promisify(read)
const writeInThread = promisify(write)

/** Reads chunks from disk without verifying them. Undefined if the file is missing or too short. */
export async function readBundleChunk(
  folder: string,
  { path, offset, bytes }: FileRange,
  into: Uint8Array = Buffer.allocUnsafe(bytes)
): Promise<Uint8Array | undefined> {
  await maybeYieldToEventLoop()
  let file: number | undefined
  try {
    file = openSync(resolveBundleFilePath(folder, path), constants.O_RDONLY)
    const bytesRead =
      bytes <= syncIoBytesMax
        ? readSync(file, into, 0, bytes, offset)
        : (await readInThread(file, into, 0, bytes, offset)).bytesRead
    return bytesRead === bytes ? into : undefined
  } catch (thrown) {
    ignoreMissingFile(thrown)
    return undefined
  } finally {
    if (file !== undefined) closeSync(file)
  }
}

/** Writes a chunk, and creates its file if necessary. Returns the file's new stats. */
export async function writeBundleChunk(
  folder: string,
  { path, offset }: ChunkRef,
  bytes: Uint8Array,
  mode: number
): Promise<Stats> {
  await maybeYieldToEventLoop()
  const file = openSync(resolveBundleFilePath(folder, path), constants.O_WRONLY | constants.O_CREAT, mode)
  try {
    for (let at = 0; at < bytes.byteLength;) {
      const rest = bytes.byteLength - at
      at +=
        rest <= syncIoBytesMax
          ? writeSync(file, bytes, at, rest, offset + at)
          : (await writeInThread(file, bytes, at, rest, offset + at)).bytesWritten
    }
    return fstatSync(file)
  } finally {
    closeSync(file)
  }
}

/** Returns the stats of a file, or undefined if they cannot be read. Does not follow a symbolic link. */
export async function lstatOrUndefined(path: string): Promise<Stats | undefined> {
  await maybeYieldToEventLoop()
  try {
    return lstatSync(path, { throwIfNoEntry: false })
  } catch {
    // Callers treat an inaccessible file like a missing one.
    return undefined
  }
}

/** Reads up to `bytesMax` bytes of a file. Undefined if the file is missing. */
export async function readFileRange(path: string, offset: number, bytesMax: number): Promise<Uint8Array | undefined> {
  const file = await open(path, 'r').catch(ignoreMissingFile)
  if (file === undefined) return undefined
  return useAndClose(file, async () => {
    const { bytesRead, buffer } = await file.read(Buffer.allocUnsafe(bytesMax), 0, bytesMax, offset)
    return bytesRead === bytesMax ? buffer : Buffer.from(buffer.subarray(0, bytesRead))
  })
}

/** Verifies every byte of a bundle. Describes the first defect found, or returns undefined if the bundle is intact. */
export function validateBundleFolder(folder: string, manifest: BundleManifest): Promise<string | undefined> {
  return validateFiles(folder, manifest, file => validateFileHash(folder, file))
}

/** Verifies the bytes, links and executable bits of a bundle. Skips files in `verified` unless they have changed. */
export async function validateProgramFolder(
  folder: string,
  manifest: BundleManifest,
  verified: VerifiedFileCache
): Promise<string | undefined> {
  for (const path of manifest.folders ?? [])
    if ((await lstatOrUndefined(resolveBundleFilePath(folder, path)))?.isDirectory() !== true)
      return `the folder ${path} is missing`
  for (const link of manifest.links ?? []) {
    const text = await readlink(resolveBundleFilePath(folder, link.path)).catch(() => undefined)
    if (text !== toRelativeLinkTarget(link)) return `the link ${link.path} is missing or has changed`
  }
  return validateFiles(folder, manifest, async (file, found) => {
    if (file.executable === true && (found.mode & 0o100) === 0) return `${file.path} is not executable`
    if (verified.has(file.path, found)) return undefined
    const problem = await validateFileHash(folder, file)
    if (problem === undefined) verified.add(file.path, found)
    return problem
  })
}

async function validateFiles(
  folder: string,
  { files }: BundleManifest,
  check: (file: ManifestFile, found: Stats) => Promise<string | undefined>
): Promise<string | undefined> {
  for (const file of files) {
    const found = await lstatOrUndefined(resolveBundleFilePath(folder, file.path))
    if (found === undefined) return `${file.path} is missing`
    if (found.size !== file.bytes) return `${file.path} has ${found.size} bytes instead of ${file.bytes}`
    const problem = await check(file, found)
    if (problem !== undefined) return problem
  }
  return undefined
}

/** Whether a file consists of this one chunk, so that verifying the chunk's hash also verifies the file. */
export function isSingleChunkFile(ref: ChunkRef, file: ManifestFile | undefined): boolean {
  return ref.bytes === file?.bytes && ref.sha256 === file.sha256
}

/**
 * Compares a file with its hash, and describes a mismatch. That hash covers every byte, and the chunks' own hashes were checked when the
 * chunks arrived.
 */
async function validateFileHash(folder: string, file: ManifestFile): Promise<string | undefined> {
  const whole = createHash('sha256')
  const buffer = Buffer.allocUnsafe(Math.min(file.bytes, bundleChunkBytes))
  for (const ref of listFileChunks(file)) {
    const bytes = await readBundleChunk(folder, ref, buffer.subarray(0, ref.bytes))
    if (bytes === undefined) break
    whole.update(bytes)
  }
  return whole.digest('hex') === file.sha256 ? undefined : `${file.path} does not match its digest`
}
