import { isAdmitted, shortPeer, type Now, type PeerState } from '@instar/core'
import type { MemberDetails } from './member-details.js'

interface Claim {
  readonly peer: string
  readonly name: string
  readonly isMember: boolean
}

/** The text to show for each known peer. Every command asks for all names, and they change seldom, so the last result is kept. */
export class ShownNames {
  readonly #claims: Claim[] = []
  #shown: Readonly<Record<string, string>> | undefined

  /** Returns the current texts by id. The result is the same object until a peer, a name or an admission changes. */
  list(state: Readonly<PeerState>, now: Now, details: Pick<MemberDetails, 'nameOf'>): Readonly<Record<string, string>> {
    let count = 0
    for (const entry of state.roster.values()) {
      const { peer, name = details.nameOf(peer) } = entry.announcement
      this.#compare(count++, peer, isAdmitted(state, entry, now), name)
    }
    // This peer comes last, so a shorter roster also differs.
    this.#compare(count++, state.config.peer, true, state.config.name)
    this.#claims.length = count
    return (this.#shown ??= toShownNames(this.#claims))
  }

  #compare(index: number, peer: string, isMember: boolean, name = ''): void {
    const last = this.#claims[index]
    if (last?.peer === peer && last.name === name && last.isMember === isMember) return
    this.#claims[index] = { peer, name, isMember }
    this.#shown = undefined
  }
}

/** Any peer can announce any name. So the end of the id follows the name, unless the peer is admitted and the only one with this name. */
function toShownNames(claims: readonly Claim[]): Record<string, string> {
  const isShared = new Map([['', true]])
  for (const { name } of claims) isShared.set(name, isShared.has(name))
  const shown: Record<string, string> = {}
  for (const { peer, name, isMember } of claims)
    shown[peer] = isMember && !isShared.get(name) ? name : `${name}${shortPeer(peer)}`
  return shown
}
