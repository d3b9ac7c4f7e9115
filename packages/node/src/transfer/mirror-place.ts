import { buffer } from 'node:stream/consumers'
import { InstarError } from '@instar/core'
import type { RepositoryFetcher } from '@instar/signer'

/**
 * The directories of a mirror. `metadata` and `targets` form a TUF repository. `bundles` contains the code that the repository refers to.
 */
export type MirrorPlace = 'metadata' | 'targets' | 'bundles'

export interface MirrorFetcher extends RepositoryFetcher {
  /** Reads a file like {@link RepositoryFetcher}. Can also read from `bundles`. */
  fetch(place: MirrorPlace, path: readonly string[], bytesMax: number): Promise<Uint8Array | undefined>
  /** Streams a file to `use`, so the file need not fit in memory. Returns undefined if the file is missing. */
  stream<T>(
    place: MirrorPlace,
    path: readonly string[],
    bytesMax: number,
    use: (parts: AsyncIterable<Uint8Array>) => Promise<T>
  ): Promise<T | undefined>
}

/** Builds a complete fetcher from a `stream` function. */
export function toMirrorFetcher(stream: MirrorFetcher['stream']): MirrorFetcher {
  const join = async (parts: AsyncIterable<Uint8Array>): Promise<Uint8Array> => new Uint8Array(await buffer(parts))
  return { stream, fetch: (place, path, bytesMax) => stream(place, path, bytesMax, join) }
}

export function fileRefused(file: string, flaw: string): InstarError {
  return new InstarError('MirrorRefused', `The file ${file} of the mirror was refused: ${flaw}.`, { detail: { file } })
}
