import { constants, existsSync, statSync } from 'node:fs'
import { open, realpath, type FileHandle } from 'node:fs/promises'
import { resolve, join, sep } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { bundleChunkBytes, errorCodeOf, InstarError, messageOf, useAndClose } from '@instar/formats'
import { listTarFiles, type FileByteRange } from './mirror-tar.js'
import { createWebClient, type ProxyEnvironment } from './web-client.js'

/**
 * The directories of a mirror. `metadata` and `targets` form a TUF repository. `bundles` contains the code that the repository refers to.
 */
type MirrorSection = 'metadata' | 'targets' | 'bundles'

export interface MirrorFetcher {
  /** Reads a file. Returns undefined if the file is missing. @throws InstarError MirrorRefused, Unreachable, Timeout */
  fetch(place: MirrorSection, path: readonly string[], bytesMax: number): Promise<Uint8Array | undefined>
  /** Streams a file to `use`, so the file need not fit in memory. Returns undefined if the file is missing. */
  stream<T>(
    place: MirrorSection,
    path: readonly string[],
    bytesMax: number,
    use: (parts: AsyncIterable<Uint8Array>) => Promise<T>
  ): Promise<T | undefined>
}

/** Builds a complete fetcher from a `stream` function. */
function toMirrorFetcher(stream: MirrorFetcher['stream']): MirrorFetcher {
  const join = async (parts: AsyncIterable<Uint8Array>): Promise<Uint8Array> => new Uint8Array(await buffer(parts))
  return { stream, fetch: (place, path, bytesMax) => stream(place, path, bytesMax, join) }
}

export function createMirrorFileError(file: string, problem: string): InstarError {
  return new InstarError('MirrorRefused', `The file ${file} of the mirror was refused: ${problem}.`, {
    detail: { file }
  })
}

/** Opens a mirror. `source` is its http address, its directory or its tar file. @throws InstarError BadInput */
export function openMirror(source: string, options: HttpOptions & { readonly cwd: string }): MirrorFetcher {
  if (/^https?:\/\//i.test(source)) return createHttpFetcher(source, options)
  const path = resolve(options.cwd, source)
  if (!existsSync(path)) throw new InstarError('BadInput', `${path} does not exist, or this user may not read it.`)
  return statSync(path).isFile() ? createTarFetcher(path) : createDirectoryFetcher(path)
}

function createTarFetcher(tar: string): MirrorFetcher {
  let listing: ReturnType<typeof listTarFiles> | undefined
  return toMirrorFetcher(async (place, path, bytesMax, use) => {
    const name = [place, ...path].join('/')
    const extent = (await (listing ??= listTarFiles(tar))).get(name)
    return extent && useAndClose(await open(tar), file => use(readExtent(file, extent, name, bytesMax)))
  })
}

/**
 * Reads a mirror from an untrusted directory, such as a USB stick. Refuses symbolic links that point outside the directory. Also refuses
 * pipes and devices, because reading them could block forever.
 */
export function createDirectoryFetcher(mirror: string): MirrorFetcher {
  return toMirrorFetcher(async (place, path, bytesMax, use) => {
    const directory = join(mirror, place)
    const shown = join(directory, ...path)
    if (path.some(name => name === '' || name === '.' || name === '..' || /[/\\\0]/.test(name))) {
      throw createMirrorFileError(shown, 'its path is not valid')
    }
    const fail = (cause: unknown): never => throwReadError(shown, cause)
    const file = await openInside(directory, path).catch((thrown: unknown) =>
      ['ENOENT', 'ENOTDIR'].includes(errorCodeOf(thrown)) ? undefined : fail(thrown)
    )
    if (file === undefined) return undefined
    return useAndClose(file, async () => {
      const stat = await file.stat().catch(fail)
      if (!stat.isFile()) throw createMirrorFileError(shown, 'it is not an ordinary file')
      return await use(readExtent(file, { start: 0, size: stat.size }, shown, bytesMax))
    })
  })
}

async function openInside(directory: string, path: readonly string[]): Promise<FileHandle> {
  const found = await realpath(join(directory, ...path))
  const inside = (await realpath(directory)) + sep
  if (!found.startsWith(inside)) throw createMirrorFileError(found, 'a link leads out of the mirror')
  // Without `O_NONBLOCK`, opening a pipe would wait for a writer.
  return open(found, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK)
}

function throwReadError(shown: string, cause: unknown): never {
  if (cause instanceof InstarError) throw cause
  throw new InstarError('Unreachable', `The mirror's file ${shown} cannot be read: ${messageOf(cause)}.`, { cause })
}

async function* readExtent(
  file: FileHandle,
  extent: FileByteRange,
  shown: string,
  bytesMax: number
): AsyncGenerator<Uint8Array> {
  const { start, size } = extent
  if (size > bytesMax) throw createMirrorFileError(shown, `it is longer than the ${bytesMax} bytes that are allowed`)
  for (let at = 0; at < size;) {
    const part = new Uint8Array(Math.min(bundleChunkBytes, size - at))
    const { bytesRead } = await file
      .read(part, { position: start + at })
      .catch((cause: unknown) => throwReadError(shown, cause))
    if (bytesRead === 0) return
    at += bytesRead
    yield part.subarray(0, bytesRead)
  }
}

interface HttpOptions {
  /** The environment variables that configure a proxy, such as `HTTPS_PROXY`. Default: none. */
  readonly env?: ProxyEnvironment
  readonly timeouts?: DownloadTimeouts
}

interface DownloadTimeouts {
  /** The maximum time without receiving data, before or during a response. */
  readonly silenceMs: number
  /** The base timeout for downloading one file. Extra time is added in proportion to the file's size. */
  readonly wholeMs: number
}

const defaultTimeouts: DownloadTimeouts = { silenceMs: 15_000, wholeMs: 30_000 }

/** The lowest accepted speed: 16 bytes per millisecond, about 16 KiB per second. */
const bytesPerMsMin = 16

/**
 * Reads a mirror over HTTP. The server is untrusted, so each download has size and time limits, and redirects are not followed.
 *
 * @throws InstarError BadInput for a malformed address
 */
function createHttpFetcher(source: string, init: HttpOptions): MirrorFetcher {
  const base = toBaseUrl(source)
  const get = createWebClient(base, init.env ?? {})
  const { silenceMs, wholeMs } = init.timeouts ?? defaultTimeouts
  return toMirrorFetcher(async (place, path, bytesMax, use) => {
    const url = new URL([place, ...path].map(encodeURIComponent).join('/'), base)
    const silent = new AbortController()
    const tooLate = AbortSignal.timeout(wholeMs + Math.ceil(bytesMax / bytesPerMsMin))
    const signal = AbortSignal.any([silent.signal, tooLate])
    const timer = setTimeout(() => silent.abort(), silenceMs)
    const fail = (thrown: unknown): never => {
      throw toFetchError(thrown, url, signal.aborted)
    }
    async function* partsOf(body: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
      let total = 0
      try {
        for await (const part of body) {
          timer.refresh()
          total += part.byteLength
          if (total > bytesMax)
            throw createMirrorFileError(url.href, `it is longer than the ${bytesMax} bytes that are allowed`)
          yield part
        }
      } catch (thrown) {
        fail(thrown)
      }
    }
    try {
      const response = await get(url, signal).catch(fail)
      const { statusCode = 0 } = response
      if (missingFileStatuses.includes(statusCode)) return undefined
      assertSuccess(statusCode, url)
      return await use(partsOf(response))
    } finally {
      clearTimeout(timer)
      // Abort the request to free the connection, because an error may have left the response partly unread.
      silent.abort()
    }
  })
}

function toBaseUrl(text: string): URL {
  const url = URL.parse(text.replace(/\/*$/, '/'))
  if (url !== null) return url
  throw new InstarError('BadInput', `${text} is not the address of a mirror: give an http or https address.`)
}

/** The HTTP status codes that mean a missing file. Some file servers use 403 instead of 404. */
const missingFileStatuses = [403, 404, 410]

function assertSuccess(status: number, url: URL): void {
  if (status >= 300 && status < 400) {
    throw createMirrorFileError(
      url.href,
      'it responds with a redirect, which is not followed; give the address that it leads to'
    )
  }
  if (status !== 200) {
    throw new InstarError('Unreachable', `The mirror responds to ${url.href} with status ${status}; try again later.`)
  }
}

function toFetchError(thrown: unknown, url: URL, late: boolean): unknown {
  if (thrown instanceof InstarError) return thrown
  if (late) {
    return new InstarError(
      'Timeout',
      `The mirror sends ${url.href} too slowly: try again later, or use another mirror.`,
      {
        cause: thrown
      }
    )
  }
  // Node's error message can contain the proxy's address with its password, so remove the credentials.
  const why = (messageOf(thrown) || errorCodeOf(thrown)).replaceAll(/\/\/\S*@/g, '//')
  return new InstarError('Unreachable', `The mirror cannot be reached at ${url.href}: ${why}.`, { cause: thrown })
}
