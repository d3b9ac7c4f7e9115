import { constants } from 'node:fs'
import { open, realpath, type FileHandle } from 'node:fs/promises'
import { join, sep } from 'node:path'
import { chunkBytes, closing, errorCodeOf, InstarError, messageOf } from '@instar/core'
import { fileRefused, toMirrorFetcher, type MirrorFetcher, type MirrorPlace } from './mirror-place.js'

/**
 * Reads a mirror from an untrusted directory, such as a USB stick. Refuses symbolic links that point outside the directory. Also refuses
 * pipes and devices, because reading them could block forever.
 */
export function createDirectoryFetcher(directories: Readonly<Record<MirrorPlace, string>>): MirrorFetcher {
  return toMirrorFetcher(async (place, path, bytesMax, use) => {
    const directory = directories[place]
    const shown = join(directory, ...path)
    if (path.some(name => name === '' || name === '.' || name === '..' || /[/\\\0]/.test(name))) {
      throw fileRefused(shown, 'its path is not valid')
    }
    const fail = (cause: unknown): never => {
      if (cause instanceof InstarError) throw cause
      throw new InstarError('Unreachable', `The mirror's file ${shown} cannot be read: ${messageOf(cause)}.`, { cause })
    }
    const file = await openInside(directory, path).catch((thrown: unknown) =>
      ['ENOENT', 'ENOTDIR'].includes(errorCodeOf(thrown)) ? undefined : fail(thrown)
    )
    if (file === undefined) return undefined
    return closing(file, async () => {
      const stat = await file.stat().catch(fail)
      if (!stat.isFile()) throw fileRefused(shown, 'it is not an ordinary file')
      if (stat.size > bytesMax) throw fileRefused(shown, `it is longer than the ${bytesMax} bytes that are allowed`)
      return await use(readAtMost(file, stat.size, fail))
    })
  })
}

async function openInside(directory: string, path: readonly string[]): Promise<FileHandle> {
  const found = await realpath(join(directory, ...path))
  const inside = (await realpath(directory)) + sep
  if (!found.startsWith(inside)) throw fileRefused(found, 'a link leads out of the mirror')
  // Without `O_NONBLOCK`, opening a pipe would wait for a writer.
  return open(found, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK)
}

async function* readAtMost(
  file: FileHandle,
  size: number,
  fail: (cause: unknown) => never
): AsyncGenerator<Uint8Array> {
  for (let at = 0; at < size;) {
    const part = new Uint8Array(Math.min(chunkBytes, size - at))
    const { bytesRead } = await file.read(part, 0, part.byteLength, at).catch(fail)
    if (bytesRead === 0) return
    at += bytesRead
    yield part.subarray(0, bytesRead)
  }
}
