import { chmodSync, createReadStream, linkSync, mkdirSync, readdirSync, rmSync, symlinkSync } from 'node:fs'
import { realpath, rm, stat, writeFile } from 'node:fs/promises'
import { dirname, isAbsolute, join, resolve } from 'node:path'
import { pipeline } from 'node:stream/promises'
import { createGunzip } from 'node:zlib'
import { bundleBytesMax, bundleFilesMax, errorCodeOf } from '@instar/formats'
import { createTemporaryFolder, isInsideFolder } from '@instar/disk'
import { extract, type Header } from 'tar-stream'

/** Calls `use` with the real path of a release's folder. A `.tar.gz` is unpacked into a folder that exists only during the call. */
export async function withReleaseFolder<T>(source: string, use: (folder: string) => Promise<T>): Promise<T> {
  if ((await stat(source)).isDirectory()) return use(await realpath(source))
  const scratch = createTemporaryFolder('instar-archive-')
  try {
    return await use(await unpack(source, scratch))
  } catch (cause) {
    if (!errorCodeOf(cause).startsWith('Z_')) throw cause
    throw new Error('it is not a complete .tar.gz; download or pack it again', { cause })
  } finally {
    await rm(scratch, { recursive: true, force: true })
  }
}

/** Unpacks an archive into an empty folder, and returns the folder of the release. */
async function unpack(file: string, root: string): Promise<string> {
  const archive = extract()
  const reading = pipeline(createReadStream(file), createGunzip(), archive)
  // Ignore the rejection here, because the loop below throws the same error.
  reading.catch(() => undefined)
  const links = new Map<string, Header>()
  let [count, bytes, listsRoot] = [0, 0, false]
  for await (const content of archive) {
    const { header } = content
    bytes += header.size
    if (++count > 3 * bundleFilesMax || bytes > bundleBytesMax)
      throw new Error(`it has more than ${bundleFilesMax} files or ${bundleBytesMax / 1024 ** 3} GiB`)
    if (resolveEntryPath(root, header.name) === root) listsRoot = true
    else await extractEntry(root, header, content as AsyncIterable<Buffer>, links)
    content.resume()
  }
  await reading
  // Create symbolic links last, to prevent a symlink attack, in which an entry is written through a link. If an entry's path leads through
  // a link, the entry has already created a folder at the link's path. Creating the link then fails.
  for (const [at, { name, linkname }] of links) {
    try {
      symlinkSync(linkname, at)
    } catch (cause) {
      if (errorCodeOf(cause) !== 'EEXIST') throw cause
      throw new Error(`an entry would be written through the link ${name}; use another archive`, { cause })
    }
  }
  // Strip a single top-level folder. Most archives have such a folder, and its name changes with each release. But the program's commands
  // and the delta transfers between releases need stable paths.
  const [only, ...others] = readdirSync(root, { withFileTypes: true })
  return !listsRoot && only?.isDirectory() === true && others.length === 0 ? join(root, only.name) : root
}

/** Creates the folder or file for one entry of the archive. A symbolic link is not created yet, but only added to `links`. */
async function extractEntry(
  root: string,
  header: Header,
  content: AsyncIterable<Buffer>,
  links: Map<string, Header>
): Promise<void> {
  const { name, type, mode, linkname, pax } = header as Header & { pax?: object | null }
  const at = resolveEntryPath(root, name)
  mkdirSync(type === 'directory' ? at : dirname(at), { recursive: true })
  if (type === 'symlink') links.set(at, header)
  else if (type === 'link') {
    const first = resolveEntryPath(root, linkname)
    const link = links.get(first)
    if (link !== undefined) links.set(at, { ...link, name })
    else if (first !== at) linkSync(first, at)
  } else if (type === 'file' && !Object.keys(pax ?? {}).some(key => key.startsWith('GNU.sparse.'))) {
    // As in tar, a later entry replaces an earlier one.
    rmSync(at, { force: true })
    await writeFile(at, content)
    chmodSync(at, (mode & 0o755) | 0o600)
  } else if (type !== 'directory')
    throw new Error(`${name} is not a plain file, a folder or a link; unpack the archive, and release its folder`)
}

function resolveEntryPath(root: string, name: string): string {
  const path = resolve(root, name)
  if (isAbsolute(name) || !isInsideFolder(root, path))
    throw new Error(`its entry ${name} lies outside the release; use another archive`)
  return path
}
