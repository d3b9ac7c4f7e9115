import { InstarError } from '@instar/core'
import type { PeerStatus } from '@instar/node/control'

/** Describes a fork in a sentence without a full stop, and names the remedy. */
export function forkWords(version: number): { readonly error: string; readonly next: string } {
  return {
    error: `Version ${version} is forked: authors have published two different releases with that number`,
    next: `No peer upgrades to it or to a later version until the holders of the root keys choose one. Compare the two with instar network show, and then run instar network resolve ${version} <hash>.`
  }
}

/**
 * Checks that no version is forked. A fork stops all later versions too, so no release can get anywhere (R20).
 *
 * @throws InstarError ProposalConflict, for which {@link isFork} holds
 */
export function assertNotForked({ trust }: Pick<PeerStatus, 'trust'>): void {
  const [forked] = trust.forks
  if (forked === undefined) return
  const { error, next } = forkWords(forked)
  throw new InstarError('ProposalConflict', `${error}. ${next}`, { detail: { forked } })
}

/** Whether an error reports a fork. Another attempt cannot help then. */
export function isFork(thrown: unknown): boolean {
  return thrown instanceof InstarError && 'forked' in thrown.detail
}
