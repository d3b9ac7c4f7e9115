// A backup is a gzipped tar file, so common tools can read it. Its last entry is a SHA-256 digest of all other entries, so a missing or
// changed entry is detected even if the file was repacked. A PAX record stores what tar-stream would lose: names that are not valid UTF-8,
// exact times and extended attributes. In this file, paths are latin1 strings, with one character per byte.

import { createHash, randomBytes, type Hash } from 'node:crypto'
import { createReadStream, type Stats } from 'node:fs'
import {
  chmod,
  link,
  lstat,
  mkdir,
  open,
  readdir,
  readlink,
  symlink,
  utimes,
  writeFile,
  type FileHandle
} from 'node:fs/promises'
import { basename, dirname } from 'node:path'
import { text } from 'node:stream/consumers'
import { pipeline } from 'node:stream/promises'
import { createGunzip, createGzip } from 'node:zlib'
import { InstarError, messageOf, useAndClose } from '@instar/formats'
import { replaceFileAtomically, toDiskError } from '@instar/disk'
import type { FileAttributeAccess } from '@instar/driver'
import { extract, pack, type Header, type Pack } from 'tar-stream'
import * as z from 'zod'
import { createMissingDriverError } from '../plugins.js'

const digestEntryName = 'SHA256'
/** The name of the PAX record (an extended tar header) that stores an entry's exact metadata. All tar programs ignore a record with this name. */
const paxRecordName = 'comment'

const entrySchema = z.strictObject({
  path: z.string(),
  type: z.enum(['directory', 'file', 'link', 'symlink', 'character-device']),
  target: z.string(),
  size: z.int(),
  mode: z.int(),
  uid: z.int(),
  gid: z.int(),
  mtimeMs: z.number(),
  attributes: z.array(z.tuple([z.string(), z.string()]))
})
type ArchiveEntry = z.infer<typeof entrySchema>

/** Runs `work` with the permissions of the user who owns a folder. */
type RunAsOwner = (work: () => Promise<void>) => Promise<void>

/** A class has only the peer's own files, which have no other owners, extended attributes or whiteouts. */
const withoutAttributes: FileAttributeAccess = {
  isWhiteout: () => false,
  makeWhiteout: () => Promise.reject(createMissingDriverError('The backup holds a program')),
  loadExtendedAttributes: () => [],
  setExtendedAttributes: () => undefined,
  setOwner: () => Promise.resolve()
}

export interface PackOptions {
  readonly signal: AbortSignal
  /** Runs each step that accesses the folder. Default: with the permissions of this process. */
  readonly asOwner?: RunAsOwner | undefined
  readonly access?: FileAttributeAccess | undefined
}

/** Packs a folder into an archive that only its owner can read. The file gets its final name only when it is complete and on disk. */
export function packBackupArchive(
  folder: string,
  file: string,
  { signal, asOwner = work => work(), access = withoutAttributes }: PackOptions
): Promise<void> {
  return replaceFileAtomically(
    file,
    handle =>
      asOwner(async () => {
        const archive = pack()
        addFolderEntries(archive, folder, access).catch((thrown: unknown) => archive.destroy(thrown as Error))
        await pipeline(archive, createGzip({ level: 1 }), chunks => writeFile(handle, chunks), { signal })
      }),
    0o600,
    // The temporary name is random. With a fixed name, two backups could write into one file, and another user could create that file in
    // advance to read the secrets.
    `${file}.${randomBytes(8).toString('hex')}.new`
  )
}

async function addFolderEntries(archive: Pack, folder: string, access: FileAttributeAccess): Promise<void> {
  const hash = createHash('sha256')
  const firstNames = new Map<number, string>()
  const paths = await readdir(folder, 'latin1')
  for (const path of paths) {
    const source = joinRawPath(folder, path)
    const stats = await lstat(source)
    const entry = await buildEntry({ path, source, stats }, firstNames.get(stats.ino), access)
    if (entry.type === 'file' && stats.nlink > 1 && Number.isSafeInteger(stats.ino)) firstNames.set(stats.ino, path)
    if (entry.type === 'directory') for (const name of await readdir(source, 'latin1')) paths.push(`${path}/${name}`)
    const record = JSON.stringify(entry)
    hash.update(record)
    const [name, linkname] = [toBytes(path).toString(), toBytes(entry.target).toString()]
    const header = { ...entry, name, linkname, mtime: stats.mtime, pax: { [paxRecordName]: record } }
    if (entry.type === 'file') await pipeline(hashChunks(createReadStream(source), hash), archive.entry(header))
    else await new Promise(resolve => archive.entry(header, resolve).on('error', resolve))
  }
  // Ignore this entry's error. The `pipeline` call that writes the whole archive reports it.
  archive.entry({ name: digestEntryName }, hash.digest('hex')).on('error', () => undefined)
  archive.finalize()
}

async function buildEntry(
  { path, source, stats }: { readonly path: string; readonly source: Buffer; readonly stats: Stats },
  firstName: string | undefined,
  access: FileAttributeAccess
): Promise<ArchiveEntry> {
  const { uid, gid, mtimeMs } = stats
  const plain = { path, target: '', size: 0, mode: stats.mode & 0o7777, uid, gid, mtimeMs, attributes: [] }
  if (stats.isSymbolicLink()) return { ...plain, type: 'symlink', target: await readlink(source, 'latin1') }
  if (access.isWhiteout(stats)) return { ...plain, type: 'character-device' }
  if (firstName !== undefined) return { ...plain, type: 'link', target: firstName }
  const attributes = [...access.loadExtendedAttributes(source)]
  return stats.isDirectory()
    ? { ...plain, type: 'directory', attributes }
    : { ...plain, type: 'file', size: stats.size, attributes }
}

/**
 * Unpacks an archive from {@link packBackupArchive} into an empty folder. Nothing is written outside that folder. Use the folder only if this
 * function succeeds.
 *
 * @throws InstarError BadInput if the file is truncated, changed or not a backup; DiskFull, AccessDenied
 */
export async function unpackBackupArchive(
  file: string,
  folder: string,
  opened?: FileHandle,
  access = withoutAttributes
): Promise<void> {
  const archive = extract()
  const hash = createHash('sha256')
  const extracted = new Map<string, ArchiveEntry>()
  const reading = pipeline(opened?.createReadStream() ?? createReadStream(file), createGunzip(), archive)
  // Ignore the rejection here, because the loop below throws the same error.
  reading.catch(() => undefined)
  try {
    let digest: string | undefined
    for await (const content of archive) {
      const { name, size, pax } = content.header as Header & { pax?: Record<string, string> | null }
      const record = pax?.[paxRecordName]
      if (record !== undefined) {
        hash.update(record)
        const entry = entrySchema.parse(JSON.parse(record))
        await extractEntry({ folder, access, extracted }, entry, hashChunks(content, hash))
        content.resume()
      } else if (name === digestEntryName && size === 64) digest = await text(content)
      else throw new Error('Instar has not written it')
    }
    await reading
    if (digest !== hash.digest('hex')) throw new Error('its checksum does not match')
  } catch (cause) {
    if (cause instanceof InstarError && access === withoutAttributes) throw cause
    if ((cause as { syscall?: string }).syscall !== undefined) throw toDiskError(folder, cause)
    const problem = cause instanceof z.ZodError ? 'an entry is invalid' : messageOf(cause)
    const message = `${file} is not a complete and unchanged backup (${problem}): use another copy. Nothing was restored.`
    throw new InstarError('BadInput', message, { cause })
  }
  // Set the attributes in reverse order, so that a folder's contents are done before the folder becomes read-only.
  for (const entry of [...extracted.values()].reverse()) await setAttributes(folder, entry, access)
}

interface Extraction {
  readonly folder: string
  readonly access: FileAttributeAccess
  readonly extracted: Map<string, ArchiveEntry>
}

async function extractEntry(
  { folder, access, extracted }: Extraction,
  entry: ArchiveEntry,
  content: AsyncIterable<Buffer>
): Promise<void> {
  const { path, type, target } = entry
  // A forged archive could reach other files through `..` or a link. So each entry must lie in a folder that the archive has created.
  const hasParent = !path.includes('/') || extracted.get(dirname(path))?.type === 'directory'
  if (!hasParent || /^\.{0,2}$/.test(basename(path)) || (type === 'link' && extracted.get(target)?.type !== 'file'))
    throw new Error('an entry leads out of its folder')
  const at = joinRawPath(folder, path)
  if (type === 'directory') await mkdir(at, 0o700)
  else if (type === 'symlink') await symlink(toBytes(target), at)
  else if (type === 'link') await link(joinRawPath(folder, target), at)
  else if (type === 'character-device') await access.makeWhiteout(at)
  else await writeSparse(at, content)
  extracted.set(path, entry)
}

/** Skips chunks of zeros, so that a sparse file does not fill the disk. */
async function writeSparse(path: Buffer, content: AsyncIterable<Buffer>): Promise<void> {
  await useAndClose(await open(path, 'wx', 0o600), async file => {
    let size = 0
    for await (const chunk of content) {
      let done = chunk.equals(Buffer.alloc(chunk.length)) ? chunk.length : 0
      while (done < chunk.length) done += (await file.write(chunk, done, chunk.length - done, size + done)).bytesWritten
      size += done
    }
    await file.truncate(size)
  })
}

async function setAttributes(
  folder: string,
  { path, type, mode, uid, gid, mtimeMs, attributes }: ArchiveEntry,
  access: FileAttributeAccess
): Promise<void> {
  const at = joinRawPath(folder, path)
  if (type === 'link' || type === 'character-device') return
  await access.setOwner(at, uid, gid)
  if (type === 'symlink') return
  access.setExtendedAttributes(at, attributes)
  await utimes(at, mtimeMs / 1000, mtimeMs / 1000)
  await chmod(at, mode)
}

async function* hashChunks(chunks: AsyncIterable<unknown>, hash: Hash): AsyncGenerator<Buffer> {
  for await (const chunk of chunks as AsyncIterable<Buffer>) {
    hash.update(chunk)
    yield chunk
  }
}

function joinRawPath(folder: string, path: string): Buffer {
  return Buffer.concat([Buffer.from(`${folder}/`), toBytes(path)])
}

function toBytes(path: string): Buffer {
  return Buffer.from(path, 'latin1')
}
