import { messageOf, unlessAborted } from '@instar/formats'
import type { TrustHeads } from '@instar/signer/internal'
import type { Overlay } from '../overlay/overlay.js'
import type { SyncService } from './sync.js'

/** The versions and hashes of a neighbour's newest trust documents, or why they are unknown. */
interface NeighbourTrustHeads {
  readonly peer: string
  readonly heads?: Record<string, { readonly version: number; readonly hash: string }>
  readonly failure?: string
}

export interface PullDocumentsFromNeighboursInit {
  readonly overlay: Pick<Overlay, 'neighbours' | 'privacy'>
  readonly sync: Pick<SyncService, 'pullFrom'>
}

/**
 * Fetches missing trust documents from all neighbours in parallel, and waits for all of them. In a private network, the result omits
 * strangers: they do not get most documents, so a command that waited for them would wait in vain.
 *
 * @param timeoutMs how long to wait for each neighbour, so that a frozen neighbour cannot block the publishing of a halt. The exchange
 *   continues after the timeout
 */
export async function pullDocumentsFromNeighbours(
  { overlay, sync }: PullDocumentsFromNeighboursInit,
  signal: AbortSignal,
  timeoutMs = 10_000
): Promise<readonly NeighbourTrustHeads[]> {
  signal.throwIfAborted()
  const pulls = [...overlay.neighbours()].map(async (peer): Promise<NeighbourTrustHeads> => {
    try {
      const heads = await unlessAborted(sync.pullFrom(peer, 'documents'), AbortSignal.timeout(timeoutMs))
      return { peer, heads: headsByRole(heads) }
    } catch (thrown) {
      // Report the error of this neighbour, and still return the results of the others.
      return { peer, failure: messageOf(thrown) }
    }
  })
  const results = await unlessAborted(Promise.all(pulls), signal)
  return results.filter(({ peer }) => !overlay.privacy.isPrivate() || overlay.privacy.maySeeMembers(peer))
}

function headsByRole(heads: TrustHeads): NonNullable<NeighbourTrustHeads['heads']> {
  const roles = Object.entries(heads).flatMap(([role, head]) =>
    typeof head === 'object' && 'version' in head ? [[role, head] as const] : []
  )
  return Object.fromEntries(roles)
}
