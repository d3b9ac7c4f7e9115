import { isAdmitted, type Now, type PeerState } from '@instar/core'
import { shortenPeerId } from '@instar/formats'
import type { MemberDetailsFetcher } from './member-details.js'

interface NameClaim {
  readonly peer: string
  readonly name: string
  readonly isMember: boolean
}

/**
 * Computes the display name of each known peer. The last result is cached, because every `instar` command requests all names, and they
 * seldom change.
 */
export class PeerDisplayNames {
  readonly #claims: NameClaim[] = []
  #displayNames: Readonly<Record<string, string>> | undefined

  /** Returns the display names by peer id. The result is the same object until a peer, a name or an admission changes. */
  list(
    state: Readonly<PeerState>,
    now: Now,
    details: Pick<MemberDetailsFetcher, 'nameOf'>
  ): Readonly<Record<string, string>> {
    let count = 0
    for (const entry of state.roster.values()) {
      const { peer, name = details.nameOf(peer) } = entry.announcement
      this.#compare(count++, peer, isAdmitted(state, entry, now), name)
    }
    // Compare this peer last, so that a shorter roster is detected too. This peer's entry then lands at an index that held another peer,
    // which invalidates the cache.
    this.#compare(count++, state.config.peer, true, state.config.name)
    this.#claims.length = count
    return (this.#displayNames ??= toDisplayNames(this.#claims))
  }

  #compare(index: number, peer: string, isMember: boolean, name = ''): void {
    const last = this.#claims[index]
    if (last?.peer === peer && last.name === name && last.isMember === isMember) return
    this.#claims[index] = { peer, name, isMember }
    this.#displayNames = undefined
  }
}

/**
 * Builds the display names. A peer could announce another peer's name, so each name is followed by the end of the peer's id. That suffix is
 * left out if the peer is admitted and its name is unique.
 */
function toDisplayNames(claims: readonly NameClaim[]): Record<string, string> {
  const isShared = new Map([['', true]])
  for (const { name } of claims) isShared.set(name, isShared.has(name))
  const shown: Record<string, string> = {}
  for (const { peer, name, isMember } of claims)
    shown[peer] = isMember && !isShared.get(name) ? name : `${name}${shortenPeerId(peer)}`
  return shown
}
