// An exhaustive search of the slot rules with three members. In each step, a member can see any announcement that another member has ever
// made, or none. That covers every loss, duplication, reordering and partition. A member can also crash and forget its request and grants.

import { describe, expect, it } from 'vitest'
import type { AnnouncedSlotState } from '@instar/formats'
import { sampleCases } from '../../../../test/draw.js'
import { budget } from '../../../../test/property-budget.js'
import {
  type AvailabilityGroup,
  type AvailabilityGroupsView,
  computeGroupHash,
  computeNextSlotAnnouncement,
  findBlockingAvailabilityGroup,
  type GroupMemberState
} from '../../src/roster/slots.js'

const shipped = {
  nextSlot: computeNextSlotAnnouncement,
  hasSlot: (view: AvailabilityGroupsView) => findBlockingAvailabilityGroup(view) === undefined
}
type Rules = typeof shipped

interface Case {
  /** The lists of the group, oldest first. Each member learns of the next one at any time. */
  readonly lists: readonly AvailabilityGroup[]
  /** How many requests each member can make. */
  readonly requests: readonly number[]
}

interface Local {
  readonly slot: AnnouncedSlotState
  readonly list: number
  readonly asked: number
  /** The list under which the member has taken its slot. */
  readonly downIn?: number
}

/** The number of each member's state, and one bit for each announcement that has been made. */
interface World {
  readonly states: readonly number[]
  readonly sent: bigint
}

const peers = ['a', 'b', 'c']
const groupOf = (limit: number, members = peers): AvailabilityGroup => ({ members, limit })
const blank: AnnouncedSlotState = { standing: 'recovering', lists: [], grants: [] }

/** Returns all states that one member can reach in one step, with these announcements of the others. */
function stepsOf(
  rules: Rules,
  { lists, requests }: Case,
  at: number,
  local: Local,
  heard: readonly GroupMemberState[]
): Local[] {
  const { slot, list, asked } = local
  const [peer, group] = [peers[at]!, lists[list]!]
  const next: Local[] = [
    { slot: blank, list, asked },
    { ...local, list: Math.min(list + 1, lists.length - 1) }
  ]
  if (!group.members.includes(peer)) return next
  const view: AvailabilityGroupsView = {
    self: { peer, running: 1, slot: { ...slot, standing: local.downIn === undefined ? 'up' : 'down' } },
    groups: [group],
    others: new Map(heard.filter(each => group.members.includes(each.peer)).map(each => [each.peer, each]))
  }
  if (local.downIn === undefined && rules.hasSlot(view)) next.push({ ...local, downIn: list })
  if (local.downIn !== undefined) next.push({ slot, list, asked })
  for (const wantsSlot of [false, true]) {
    let count = asked
    const answer = rules.nextSlot(view, { wantsSlot, isChecked: () => true, newRequest: () => `${peer}${++count}` })
    if (count <= requests[at]!) next.push({ ...local, slot: answer, asked: count })
  }
  return next
}

/** Gives equal values the same number. */
class Numbering<T> {
  readonly values: T[] = []
  readonly #numbers = new Map<string, number>()

  of(value: T): number {
    const key = JSON.stringify(value)
    if (!this.#numbers.has(key)) this.#numbers.set(key, this.values.push(value) - 1)
    return this.#numbers.get(key)!
  }
}

/** Visits all reachable states. Returns whether one of them breaks the limit, and how many members were down at most. */
function search(rules: Rules, searched: Case) {
  const [locals, messages] = [new Numbering<Local>(), new Numbering<GroupMemberState>()]
  const known = new Map<string, ReadonlyArray<readonly [local: number, message: bigint]>>()
  const cachedSteps = (at: number, local: number, heard: readonly number[]) => {
    const key = `${at} ${local} ${heard.join()}`
    if (!known.has(key)) {
      const next = stepsOf(
        rules,
        searched,
        at,
        locals.values[local]!,
        heard.map(each => messages.values[each]!)
      )
      known.set(
        key,
        next.map(each => [locals.of(each), bitOf(at, each.slot)])
      )
    }
    return known.get(key)!
  }
  const bitOf = (at: number, slot: AnnouncedSlotState) =>
    1n << BigInt(messages.of({ peer: peers[at]!, running: 1, slot }))
  const visited = new Map<string, bigint[]>()
  const open: World[][] = []
  const add = (world: World): void => {
    const { states, sent } = world
    // More announcements allow only more steps, so a state with fewer adds nothing.
    const seen = visited.get(states.join()) ?? []
    if (seen.some(each => (each & sent) === sent)) return
    visited.set(states.join(), [...seen.filter(each => (each & sent) !== each), sent])
    // Visit early states with many announcements first, because they make most others redundant.
    const used = states.reduce((sum, each) => sum + locals.values[each]!.asked + locals.values[each]!.list, 1)
    ;(open[100 * used - sent.toString(2).replaceAll('0', '').length] ??= []).push(world)
  }
  const take = () => open.find((each?: World[]) => each?.length)?.pop()
  add({ states: peers.map(() => locals.of({ slot: blank, list: 0, asked: 0 })), sent: 0n })
  let [downMax, count] = [0, 0]
  for (let world = take(); world !== undefined; world = take()) {
    const { states, sent } = world
    if (!visited.get(states.join())!.includes(sent)) continue
    count++
    const downIn = states.map(each => locals.values[each]!.downIn ?? -1)
    const { members, limit } = searched.lists[Math.max(0, ...downIn)]!
    const down = peers.filter((peer, at) => downIn[at]! >= 0 && members.includes(peer)).length
    downMax = Math.max(downMax, down)
    if (down > limit) return { isSafe: false, downMax, count }
    const choices = peers.map(peer => [
      [],
      ...messages.values.flatMap((each, i) => (each.peer === peer && (sent >> BigInt(i)) & 1n ? [[i]] : []))
    ])
    for (const [at, local] of states.entries()) {
      const [first, second] = choices.toSpliced(at, 1)
      const steps = new Map(first!.flatMap(x => second!.flatMap(y => cachedSteps(at, local, [...x, ...y]))))
      for (const [to, message] of steps) add({ states: states.with(at, to), sent: sent | message })
    }
  }
  return { isSafe: true, downMax, count }
}

const cases = {
  'one slot and two requesters': { lists: [groupOf(1)], requests: [budget(1, 2), 2, 0] },
  'two slots and two requesters': { lists: [groupOf(2)], requests: [budget(1, 2), 2, 0] },
  'one slot and three requesters': { lists: [groupOf(1)], requests: [1, 1, 1] },
  'two slots and three requesters': { lists: [groupOf(2)], requests: [1, 1, 1] },
  'a member that joins': { lists: [groupOf(1, ['a', 'b']), groupOf(1)], requests: [1, 0, 1] },
  'a member that is replaced': { lists: [groupOf(1, ['a', 'b']), groupOf(1, ['a', 'c'])], requests: [1, 1, 1] },
  'a limit that is lowered': { lists: [groupOf(2), groupOf(1)], requests: [1, 1, 0] }
} satisfies Record<string, Case>

// The main job has time only for the first cases.
it.for(budget(Object.entries(cases).slice(0, 2), [...sampleCases('slots', Object.entries(cases))]))(
  'the members use all slots and no more, with %s',
  ([name, searched]) => {
    const { count, ...found } = search(shipped, searched)
    console.info(`${name}: ${count} states`)
    expect(found).toEqual({ isSafe: true, downMax: searched.lists[0]!.limit })
  }
)

/** Returns rules under which a member misreads the announcements of the others when it counts its grants. */
function misreading(
  change: (slot: AnnouncedSlotState, view: AvailabilityGroupsView) => Partial<AnnouncedSlotState>
): Partial<Rules> {
  const misread = (view: AvailabilityGroupsView) =>
    [...view.others].map(
      ([peer, each]) => [peer, { ...each, slot: { ...each.slot, ...change(each.slot, view) } }] as const
    )
  return { hasSlot: view => shipped.hasSlot({ ...view, others: new Map(misread(view)) }) }
}

describe('the search finds the planted mistake', () => {
  it.for<[string, keyof typeof cases, Partial<Rules>]>([
    [
      'a member keeps its request when it grants another',
      'one slot and two requesters',
      {
        nextSlot: (view, intent) =>
          computeNextSlotAnnouncement(view, {
            ...intent,
            newRequest: () => view.self.slot.request ?? intent.newRequest()
          })
      }
    ],
    [
      'a member grants while it is down',
      'one slot and two requesters',
      {
        nextSlot: (view, intent) =>
          computeNextSlotAnnouncement(
            { ...view, self: { ...view.self, slot: { ...view.self.slot, standing: 'up' } } },
            intent
          )
      }
    ],
    [
      'a member uses the id of a request twice',
      'one slot and two requesters',
      { nextSlot: (view, intent) => computeNextSlotAnnouncement(view, { ...intent, newRequest: () => view.self.peer }) }
    ],
    [
      'a silent member does not count',
      'one slot and two requesters',
      {
        hasSlot: view =>
          findBlockingAvailabilityGroup(view)?.obstacles.every(({ peer }) => !view.others.has(peer)) ?? true
      }
    ],
    [
      'a grant under another list counts',
      'a limit that is lowered',
      misreading((_, { groups }) => ({ lists: groups.map(computeGroupHash) }))
    ]
  ])('%s', ([, name, mistake]) => {
    expect(search({ ...shipped, ...mistake }, cases[name]).isSafe).toBe(false)
  })
})
