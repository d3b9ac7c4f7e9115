import { hash } from 'node:crypto'
import type { Member } from './definition/context.js'

/** A network member with its groups, as the peer process sends it to the host. */
export interface MemberWithGroups extends Member {
  readonly groups: readonly string[]
}

/** The members of one class, in any order. */
export interface ClassMembers {
  /**
   * All names that the class has had. There can be several, because an upgrade can rename a class. The value `any` is a fallback: it
   * matches every class that no earlier `ClassMembers` entry names.
   */
  readonly names: readonly string[] | 'any'
  readonly members: readonly MemberWithGroups[]
}

/** The value of `ctx.id` where no real peer exists: in a rehearsal, a check or a test. */
export const placeholderPeerId = 'self'

/** Returns a member list for use without a network, in which this peer is the only member of every class. */
export function createSinglePeerMembership(id = placeholderPeerId): ClassMembers {
  return { names: 'any', members: [{ id, labels: {}, groups: [], isReachable: true }] }
}

/**
 * Encodes the member list as JSON for a host. The host parses it only when its class asks for the members, so an unused list costs almost
 * nothing.
 */
export function encodeNetworkMembers(classes: readonly ClassMembers[]): string {
  return JSON.stringify(classes)
}

/** The members of the network at one moment. The list never changes, so all requests that begin at that moment share it. */
export class MembershipSnapshot {
  readonly #encoded: string
  #classes: readonly ClassMembers[] | undefined
  readonly #selections = new Map<string, readonly Member[]>()

  /**
   * Wraps an encoded member list, which is parsed on first use.
   * @param encoded a result of {@link encodeNetworkMembers}, or an empty string while the peer loads its roster
   */
  constructor(encoded: string) {
    this.#encoded = encoded
  }

  /** False while the peer is still loading its list of members. The other methods then throw. */
  get isKnown(): boolean {
    return this.#encoded !== ''
  }

  /** Returns the result of `ctx.members`. It is frozen, and sorted by id. */
  select(className: string, group?: string): readonly Member[] {
    const key = group === undefined ? className : `${className} ${group}`
    const known = this.#selections.get(key)
    if (known !== undefined) return known
    const selected = Object.freeze(
      this.#membersOf(className)
        .filter(({ groups }) => group === undefined || groups.includes(group))
        .map(({ id, labels, isReachable }) => Object.freeze({ id, labels: Object.freeze(labels), isReachable }))
    )
    // Do not cache empty results. The group name may come from a remote caller, who could otherwise fill the cache with invented names.
    if (selected.length > 0) this.#selections.set(key, selected)
    return selected
  }

  /** Returns a hash of the ids, labels and groups of these classes' members. The hash ignores whether a member is reachable. */
  hashMembers(classNames: readonly string[]): string {
    const lines = classNames
      .flatMap(name => this.#membersOf(name))
      .map(({ id, labels, groups }) => {
        const pairs = Object.entries(labels).map(pair => JSON.stringify(pair))
        return JSON.stringify([id, pairs.sort(), groups.toSorted()])
      })
    return hash('sha256', [...new Set(lines)].sort().join())
  }

  #membersOf(className: string): readonly MemberWithGroups[] {
    if (!this.isKnown)
      throw new Error(
        'The peer is still loading its members. Write ctx.members(…) with a dot, so that the service starts after the load.'
      )
    this.#classes ??= (JSON.parse(this.#encoded) as ClassMembers[]).map(({ names, members }) => ({
      names,
      members: members.toSorted((a, b) => (a.id < b.id ? -1 : 1))
    }))
    return this.#classes.find(({ names }) => names === 'any' || names.includes(className))?.members ?? []
  }
}
