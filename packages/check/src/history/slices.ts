// After each step, a history runs all its queries. With a whole large contract, each step would be slow, and a command would seldom meet
// the query that shows its effect. So a history of a large contract uses one *slice*: a few methods that work on the same data. A *round*
// of histories visits every slice, and the slices with changed methods come first. The work then grows linearly with the contract.

import type { MethodCallPool, VersionCallPool } from '../arguments/call-pools.js'
import type { Random } from '../random.js'

/** What the check has observed about a method. */
export interface SurveyedMethod {
  readonly name: string
  readonly isCommand: boolean
  /** Whether the newest version has added or changed the method, or a collection that it uses. */
  readonly isChanged: boolean
  /** The names of the collections and the other data that the method reads or writes. */
  readonly data: ReadonlySet<string>
  /** The names that the method has in other versions. */
  readonly otherNames: readonly string[]
}

/** One history of a round. */
export interface SliceVisit {
  /** Absent if the history uses the whole contract. */
  readonly slice?: ReadonlySet<string>
  /** The number of earlier histories of the slice. It decides the kind of the history. */
  readonly turn: number
  /** Whether the check of a release runs this history even after it has made its share of calls. */
  readonly isRequired: boolean
}

/** A contract with more commands and queries than this is sliced. */
export const wholeContractMethodsMax = 16
/** The length of a round for a contract that is not sliced, and its least length for any other. */
export const roundHistoriesMin = 16
/** Of the histories of a contract that is not sliced, this many are required. Three of them are tours. */
export const requiredHistoriesMin = 4
const sliceMethodsMax = 12
/** The changed slices share this many histories of a round, but each gets at least {@link changedVisitsMin}. */
const changedHistories = 12
const changedVisitsMin = 2
/** How many commands and queries accompany a method, for the three rarest names of its data. Common data, such as sessions, comes last. */
const companionCounts = [
  { commands: 2, queries: 3 },
  { commands: 1, queries: 1 },
  { commands: 1, queries: 0 }
] as const

/**
 * Divides the methods into slices, and returns the histories of one round in their order. Each method is in at least one slice.
 * @param round the number of earlier rounds
 */
export function planRound(methods: readonly SurveyedMethod[], round: number, random: Random): SliceVisit[] {
  const { changed = [], others = [] } = Object.groupBy(createSlices(methods, random), each =>
    each.isChanged ? 'changed' : 'others'
  )
  const visit = (slices: readonly Slice[], histories: number, least: number): SliceVisit[] => {
    const turns = slices.length === 0 ? 0 : Math.max(least, Math.ceil(histories / slices.length))
    return Array.from({ length: turns }, (_, turn) =>
      slices.map(({ names }) => ({ slice: names, turn: round * turns + turn, isRequired: turn < least }))
    ).flat()
  }
  const first = visit(changed, others.length === 0 ? roundHistoriesMin : changedHistories, changedVisitsMin)
  return [...first, ...visit(others, roundHistoriesMin - Math.min(first.length, changedHistories), 1)]
}

interface Slice {
  readonly isChanged: boolean
  names: ReadonlySet<string>
}

function createSlices(methods: readonly SurveyedMethod[], random: Random): Slice[] {
  // Each round has another order, so that other methods meet.
  const ordered = methods
    .map(method => ({ method, rank: random() - Number(method.isChanged) }))
    .sort((a, b) => a.rank - b.rank)
    .map(each => each.method)
  const users = new Map<string, DataUsers>()
  for (const method of ordered)
    for (const name of method.data)
      users.getOrInsert(name, { commands: [], queries: [] })[method.isCommand ? 'commands' : 'queries'].push(method)
  const slices: Slice[] = []
  const slicesByMethod = new Map<string, Slice[]>()
  for (const method of ordered) {
    const group = new Set([method, ...listCompanions(method, users)].flatMap(each => [each.name, ...each.otherNames]))
    if (slicesByMethod.get(method.name)?.some(each => group.isSubsetOf(each.names)) === true) continue
    const fits = (each: Slice | undefined): boolean =>
      each?.isChanged === method.isChanged && each.names.union(group).size <= sliceMethodsMax
    const slice = slicesByMethod.get(method.name)?.find(fits) ??
      [slices.at(-1)].find(fits) ?? { isChanged: method.isChanged, names: new Set<string>() }
    if (slice.names.size === 0) slices.push(slice)
    for (const name of group.difference(slice.names)) slicesByMethod.getOrInsert(name, []).push(slice)
    slice.names = slice.names.union(group)
  }
  return slices
}

type DataUsers = Readonly<Record<'commands' | 'queries', SurveyedMethod[]>>

/** Returns the commands that create the data of a method, and the queries that show that data. */
function listCompanions({ data }: SurveyedMethod, users: ReadonlyMap<string, DataUsers>): SurveyedMethod[] {
  const count = ({ commands, queries }: DataUsers): number => commands.length + queries.length
  const rarest = [...data]
    .flatMap(name => users.get(name) ?? [])
    .filter(each => count(each) > 1)
    .sort((a, b) => count(a) - count(b))
  return companionCounts.flatMap(({ commands, queries }, i) => [
    ...(rarest[i]?.commands.slice(0, commands) ?? []),
    ...(rarest[i]?.queries.slice(0, queries) ?? [])
  ])
}

/** Returns the pools of a slice's methods. A version that has none of them keeps its first method, because a history calls each version. */
export function narrowPools(
  pools: readonly VersionCallPool[],
  slice: ReadonlySet<string> | undefined
): readonly VersionCallPool[] {
  if (slice === undefined) return pools
  const isInSlice = ({ method }: MethodCallPool): boolean => slice.has(method)
  return pools.map(({ commands, queries }) => {
    const own = { commands: commands.filter(isInSlice), queries: queries.filter(isInSlice) }
    if (own.commands.length + own.queries.length > 0) return own
    return { commands: commands.slice(0, 1), queries: queries.slice(0, 1) }
  })
}
