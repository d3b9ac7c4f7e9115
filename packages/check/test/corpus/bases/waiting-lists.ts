import { isDeepStrictEqual } from 'node:util'
import {
  command,
  defineClass,
  defineContract,
  defineUpgrade,
  query,
  type ObjectContext,
  type ReadOnlyStateView,
  type SimulationContext,
  type StateView
} from '@instar/simulator-runtime'
import { defineSpecification } from '@instar/check'
import * as z from 'zod'
import type { UpgradeUnderTest } from '../mistake.js'
import { entriesView } from './entries-view.js'

// Waiting lists for shows, upgraded by a transform. Version 1 stores one entry for each guest, and version 2 one list for each show.

const show = z.string().min(1)
const shared = { waiting: query(z.tuple([show]), z.array(z.email())), shows: query(z.tuple([]), z.array(show)) }
const seats = defineContract('Seats', { ...shared, join: command(z.tuple([show, z.email()]), z.void()) })
const groups = defineContract('Groups', {
  ...shared,
  joinAll: command(z.tuple([show, z.array(z.email()).max(12)]), z.void())
})

type Lists = ReadonlyMap<string, string[]>

/** Returns the key of a guest in version 1. Positions in the waiting list start at 0. */
const keyOf = (show: string, place: number): string => `${show}:${place}`

export function groupGuestsByShow(entries: ReadonlyArray<readonly [key: string, guest: string]>): Lists {
  const lists = new Map<string, string[]>()
  for (const [key, guest] of entries) {
    const show = key.slice(0, key.lastIndexOf(':'))
    const guests = lists.get(show) ?? []
    guests[Number(key.slice(show.length + 1))] = guest
    lists.set(show, guests)
  }
  return lists
}

export async function readAllLists(state: ReadOnlyStateView): Promise<Lists> {
  return groupGuestsByShow(await state.iterator<string, string>().all())
}

class Seats {
  constructor(protected readonly ctx: ObjectContext) {}

  async join(show: string, guest: string): Promise<void> {
    const guests = await this.waiting(show)
    if (!guests.includes(guest)) await this.ctx.state.put(keyOf(show, guests.length), guest)
  }

  async waiting(show: string): Promise<string[]> {
    return (
      groupGuestsByShow(await this.ctx.state.iterator<string, string>({ gt: `${show}:`, lt: `${show};` }).all()).get(
        show
      ) ?? []
    )
  }

  async shows(): Promise<string[]> {
    return [...(await readAllLists(this.ctx.state)).keys()].sort()
  }
}

export class Groups {
  constructor(protected readonly ctx: ObjectContext) {}

  async joinAll(show: string, guests: string[]): Promise<void> {
    if (guests.length > 0) await this.ctx.state.put(show, [...new Set([...(await this.waiting(show)), ...guests])])
  }

  async waiting(show: string): Promise<string[]> {
    return (await this.ctx.state.get<string, string[]>(show)) ?? []
  }

  async shows(): Promise<string[]> {
    return (await this.ctx.state.keys().all()).sort()
  }
}

export class FutureGroups {
  constructor(protected readonly ctx: SimulationContext<typeof seats>) {}

  async joinAll(show: string, guests: string[]): Promise<void> {
    for (const guest of guests) await this.ctx.delegate.join(show, guest)
  }

  waiting(show: string): Promise<string[]> {
    return this.ctx.delegate.waiting(show)
  }

  shows(): Promise<string[]> {
    return this.ctx.delegate.shows()
  }
}

export class PastSeats {
  constructor(protected readonly ctx: SimulationContext<typeof groups>) {}

  join(show: string, guest: string): Promise<void> {
    return this.ctx.delegate.joinAll(show, [guest])
  }

  waiting(show: string): Promise<string[]> {
    return this.ctx.delegate.waiting(show)
  }

  shows(): Promise<string[]> {
    return this.ctx.delegate.shows()
  }
}

interface Parts {
  /** The transform writes the lists that this function returns. */
  readonly collect: (oldState: ReadOnlyStateView) => Promise<Lists>
  readonly to: typeof Groups
  readonly future: typeof FutureGroups
  readonly past: typeof PastSeats
}

async function writeGuests(lists: Lists, state: StateView): Promise<void> {
  for (const [show, guests] of lists)
    for (const [place, guest] of guests.entries()) await state.put(keyOf(show, place), guest)
}

export function createWaitingListsUpgrade({
  collect = readAllLists,
  to = Groups,
  future = FutureGroups,
  past = PastSeats
}: Partial<Parts> = {}): UpgradeUnderTest {
  const upgrade = defineUpgrade({
    from: seats,
    to: defineClass(groups, to),
    future,
    past,
    transform: async ({ oldState, newState }) => {
      for (const [show, guests] of await collect(oldState)) await newState.put(show, guests)
    }
  })
  const specification = defineSpecification(upgrade, {
    views: { old: { read: readAllLists, write: writeGuests }, new: entriesView<string[]>() },
    invariant: (old, next) => isDeepStrictEqual(old, next) || 'other lists',
    map: old => old,
    shadows: { old: { join: (_, { after }) => after }, new: { joinAll: (_, { after }) => after } },
    // These generators imitate an author who tests with only one guest.
    arguments: {
      join: fc => fc.tuple(fc.constantFrom('opera', 'play'), fc.constant('ann@example.org')),
      joinAll: fc => fc.tuple(fc.constantFrom('opera', 'play'), fc.constant(['ann@example.org'])),
      waiting: fc => fc.tuple(fc.constantFrom('opera', 'play'))
    }
  })
  return { versions: [defineClass(seats, Seats), upgrade], specifications: [specification] }
}

export const correctWaitingLists = createWaitingListsUpgrade()
