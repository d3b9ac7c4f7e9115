import type { ChannelPool } from '@instar/rpc'

/** The cache is cleared when it has this many entries. */
const chainIdsMax = 1024

/**
 * Lets the client detect forks (R1, R20). A chain id is a hash of a version's upgrade history (§6). The client caches the first chain id
 * that a peer reports, and sends it with later calls. If the peer has since switched to another history, it refuses those calls.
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
