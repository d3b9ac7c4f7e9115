import { InstarError, messageOf } from '@instar/core'
import { fileRefused, toMirrorFetcher, type MirrorFetcher } from './mirror-place.js'

export interface HttpFetcherInit {
  /** The address of the metadata directory, with or without a final slash. */
  readonly metadataUrl: string
  readonly targetsUrl: string
  /** The address of the bundles. Only Instar mirrors have bundles; plain TUF repositories do not. */
  readonly bundlesUrl?: string
  readonly signal?: AbortSignal | undefined
  readonly timeouts?: Timeouts
}

interface Timeouts {
  /** The maximum time without receiving data, before or during a response. */
  readonly silenceMs: number
  /** The base timeout for downloading one file. Extra time is added in proportion to the file's size. */
  readonly wholeMs: number
}

const defaultTimeouts: Timeouts = { silenceMs: 15_000, wholeMs: 30_000 }

/** The lowest accepted speed: 16 bytes per millisecond, about 16 KiB per second. */
const bytesPerMsMin = 16

/**
 * Reads a mirror over HTTP. The server is untrusted, so each download has size and time limits, and redirects are not followed.
 *
 * @throws InstarError BadInput for an address that is not http or https
 */
export function createHttpFetcher(init: HttpFetcherInit): MirrorFetcher {
  const { metadataUrl, targetsUrl, bundlesUrl } = init
  const bases = {
    metadata: baseOf(metadataUrl),
    targets: baseOf(targetsUrl),
    bundles: bundlesUrl === undefined ? undefined : baseOf(bundlesUrl)
  }
  const { silenceMs, wholeMs } = init.timeouts ?? defaultTimeouts
  return toMirrorFetcher(async (place, path, bytesMax, use) => {
    const base = bases[place]
    if (base === undefined) return undefined
    const url = new URL(path.map(encodeURIComponent).join('/'), base)
    const silent = new AbortController()
    const tooLate = AbortSignal.timeout(wholeMs + Math.ceil(bytesMax / bytesPerMsMin))
    const signal = AbortSignal.any([silent.signal, tooLate, ...(init.signal === undefined ? [] : [init.signal])])
    const timer = setTimeout(() => silent.abort(), silenceMs)
    const toError = (thrown: unknown): unknown =>
      toFetchError(thrown, url, init.signal?.aborted === true, signal.aborted)
    try {
      const response = await fetch(url, { redirect: 'manual', signal }).catch((thrown: unknown) => {
        throw toError(thrown)
      })
      if (missingStatus.includes(response.status)) return undefined
      assertSuccess(response, url)
      return await use(partsOf(response, { url, bytesMax, onData: () => timer.refresh(), toError }))
    } finally {
      clearTimeout(timer)
      // Abort the request, in case its response was rejected before being fully read.
      silent.abort()
    }
  })
}

function baseOf(text: string): URL {
  const url = URL.parse(text.endsWith('/') ? text : `${text}/`)
  if (url !== null && (url.protocol === 'http:' || url.protocol === 'https:')) return url
  throw new InstarError('BadInput', `${text} is not the address of a mirror: give an http or https address.`)
}

/** The HTTP status codes that mean a missing file. Some file servers use 403 instead of 404. */
const missingStatus = [403, 404, 410]

function assertSuccess(response: Response, url: URL): void {
  if (response.status >= 300 && response.status < 400) {
    throw fileRefused(url.href, 'it answers with a redirect, which is not followed; give the address that it leads to')
  }
  if (response.status !== 200) {
    throw new InstarError(
      'Unreachable',
      `The mirror answers ${url.href} with status ${response.status}; try again later.`
    )
  }
}

interface Download {
  readonly url: URL
  readonly bytesMax: number
  readonly onData: () => void
  readonly toError: (thrown: unknown) => unknown
}

async function* partsOf(response: Response, { url, bytesMax, onData, toError }: Download): AsyncGenerator<Uint8Array> {
  let total = 0
  const body: AsyncIterable<Uint8Array> | null = response.body
  try {
    for await (const part of body ?? []) {
      onData()
      total += part.byteLength
      if (total > bytesMax) throw fileRefused(url.href, `it is longer than the ${bytesMax} bytes that are allowed`)
      yield part
    }
  } catch (thrown) {
    throw toError(thrown)
  }
}

function toFetchError(thrown: unknown, url: URL, stopped: boolean, late: boolean): unknown {
  if (thrown instanceof InstarError) return thrown
  if (stopped) return new InstarError('Stopped', 'Reading the mirror was stopped.', { cause: thrown })
  if (late) {
    return new InstarError(
      'Timeout',
      `The mirror sends ${url.href} too slowly: try again later, or use another mirror.`,
      {
        cause: thrown
      }
    )
  }
  const cause = thrown instanceof Error && thrown.cause instanceof Error ? thrown.cause : thrown
  return new InstarError('Unreachable', `The mirror cannot be reached at ${url.href}: ${messageOf(cause)}.`, {
    cause: thrown
  })
}
