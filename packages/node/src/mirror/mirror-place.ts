import type { RepositoryFetcher } from '@instar/signer'

/**
 * The directories of a mirror. `metadata` and `targets` form a TUF repository. `bundles` contains the code that the repository refers to.
 */
export type MirrorPlace = 'metadata' | 'targets' | 'bundles'

export interface MirrorFetcher extends RepositoryFetcher {
  /** Reads a file like {@link RepositoryFetcher}. Can also read from `bundles`. */
  fetch(place: MirrorPlace, path: readonly string[], bytesMax: number): Promise<Uint8Array | undefined>
}
