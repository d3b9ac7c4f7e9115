import { messageOf, unlessAborted } from '@instar/core'
import type { Heads } from '@instar/signer'
import type { Overlay } from '../overlay/overlay.js'
import type { Sync } from './sync.js'

/** The versions and hashes of a neighbour's newest trust documents, or why they are unknown. */
interface NeighbourHeads {
  readonly peer: string
  readonly heads?: Record<string, { readonly version: number; readonly hash: string }>
  readonly failure?: string
}

export interface CatchUpInit {
  readonly overlay: Pick<Overlay, 'neighbours' | 'privacy'>
  readonly sync: Pick<Sync, 'pullFrom'>
}

/**
 * Fetches missing trust documents from all neighbours at the same time, and waits for all of them. The result leaves out the strangers
 * of a private network, because a command would wait in vain until they have a document.
 *
 * @param patienceMs how long to wait for a neighbour. A frozen one must not keep a halt from being published. Its exchange goes on
 */
export async function catchUp(
  { overlay, sync }: CatchUpInit,
  signal: AbortSignal,
  patienceMs = 10_000
): Promise<readonly NeighbourHeads[]> {
  signal.throwIfAborted()
  const asked = [...overlay.neighbours()].map(async (peer): Promise<NeighbourHeads> => {
    try {
      const heads = await unlessAborted(sync.pullFrom(peer, 'documents'), AbortSignal.timeout(patienceMs))
      return { peer, heads: headsByRole(heads) }
    } catch (thrown) {
      // Report the error of this neighbour, and still return the results of the others.
      return { peer, failure: messageOf(thrown) }
    }
  })
  const answers = await unlessAborted(Promise.all(asked), signal)
  return answers.filter(({ peer }) => !overlay.privacy.isPrivate() || overlay.privacy.mayKnow(peer))
}

function headsByRole(heads: Heads): NonNullable<NeighbourHeads['heads']> {
  const roles = Object.entries(heads).flatMap(([role, head]) =>
    typeof head === 'object' && 'version' in head ? [[role, head] as const] : []
  )
  return Object.fromEntries(roles)
}
