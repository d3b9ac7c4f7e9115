import { hash } from 'node:crypto'
import type { Member } from './definition/context.js'

/** A member as its peer describes it to the host. */
export interface ListedMember extends Member {
  readonly groups: readonly string[]
}

/** The members of one class, in any order. */
export interface ClassMembers {
  /** All names that the class has had, because an upgrade can rename it. `any` stands for every class that no earlier entry names. */
  readonly names: readonly string[] | 'any'
  readonly members: readonly ListedMember[]
}

/** The value of `ctx.id` where no real peer exists: in a rehearsal, a check or a test. */
export const standInId = 'self'

/** Stands in for the members where no network exists: this peer is the only member of every class. */
export function onlyMember(id = standInId): ClassMembers {
  return { names: 'any', members: [{ id, labels: {}, groups: [], isReachable: true }] }
}

/** Encodes the members for a host. A text costs the host almost nothing until its class asks for the members. */
export function encodeMembers(classes: readonly ClassMembers[]): string {
  return JSON.stringify(classes)
}

/** The members of the network at one moment. The list never changes, so all requests that begin at that moment share it. */
export class MemberList {
  readonly #encoded: string
  #classes: readonly ClassMembers[] | undefined
  readonly #selections = new Map<string, readonly Member[]>()

  /** @param encoded a result of {@link encodeMembers}, or an empty text while the peer loads its roster */
  constructor(encoded: string) {
    this.#encoded = encoded
  }

  /** False while the peer loads its roster. The other methods then throw. */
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
    // The name of a group may come from a caller, who could invent any number of them.
    if (selected.length > 0) this.#selections.set(key, selected)
    return selected
  }

  /** Returns a hash of the ids, labels and groups of these classes' members. Reachability has no part in it. */
  hashOf(classNames: readonly string[]): string {
    const lines = classNames
      .flatMap(name => this.#membersOf(name))
      .map(({ id, labels, groups }) => {
        const pairs = Object.entries(labels).map(pair => JSON.stringify(pair))
        return JSON.stringify([id, pairs.sort(), groups.toSorted()])
      })
    return hash('sha256', [...new Set(lines)].sort().join())
  }

  #membersOf(className: string): readonly ListedMember[] {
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
