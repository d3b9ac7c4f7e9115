import { InstarError } from '@instar/core'
import type { PeerStatus } from '@instar/node/control'

/**
 * Checks that no version is forked. A fork stops all later versions too, so no release can get anywhere (R20).
 *
 * @throws InstarError ProposalConflict, for which {@link isFork} holds
 */
export function assertNotForked({ trust }: Pick<PeerStatus, 'trust'>): void {
  const [forked] = trust.forks
  if (forked === undefined) return
  throw new InstarError(
    'ProposalConflict',
    `Version ${forked} is forked: authors have published two different releases with that number. No peer upgrades to it or to a later version until the holders of the root keys choose one. Compare the two with instar network show, and then run instar network resolve ${forked} <hash>.`,
    { detail: { forked } }
  )
}

/** Whether an error reports a fork. Another attempt cannot help then. */
export function isFork(thrown: unknown): boolean {
  return thrown instanceof InstarError && 'forked' in thrown.detail
}
