import type { ChannelPool } from '@instar/rpc'

/** The cache is cleared when it has this many entries. */
const chainIdsMax = 1024

/**
 * Lets the client detect that a peer has switched to another fork of a version (R1, R20). The client caches the first chain id (a hash of
 * the version's history, §6) that each peer reports, and sends it with later calls. A peer refuses calls whose chain id no longer matches
 * its own.
 */
export function createChainIds(pool: Pick<ChannelPool, 'peek'>): (peer: string, version: number) => string | undefined {
  const chainIds = new Map<string, Map<number, string>>()
  let count = 0
  return (peer, version) => {
    const known = chainIds.get(peer)?.get(version)
    if (known !== undefined) return known
    const named = pool.peek(peer)?.hello.versions.find(([each]) => each === version)?.[1]
    if (named === undefined) return undefined
    if (count++ % chainIdsMax === 0) chainIds.clear()
    chainIds.set(peer, (chainIds.get(peer) ?? new Map<number, string>()).set(version, named))
    return named
  }
}
