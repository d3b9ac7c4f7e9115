import type { Sibling, TimestampedValue, VersionVector } from './contracts.ts'
import { latestFirst } from './store.ts'

/** The writer name for writes of version 1, which records no writer. These writes never conflict: the later write wins. */
export const anonymousWriter = '*'

/** Converts an entry of version 1 to a sibling of version 2. */
export function toSibling({ value, time }: TimestampedValue): Sibling {
  return { value, time, writer: anonymousWriter, seen: { [anonymousWriter]: time } }
}

/** Returns the writes that no later write replaces, with the latest first. */
export function listUnreplacedWrites(writes: readonly Sibling[]): Sibling[] {
  const kept: Sibling[] = []
  for (const write of writes.toSorted((a, b) => latestFirst(a, b) || compareNamedWritersFirst(a.writer, b.writer))) {
    if (!kept.some(later => replaces(later, write))) kept.push(write)
  }
  return kept
}

/** Returns the version vector of a client that has read these siblings. */
export function mergeVersionVectors(siblings: readonly Sibling[]): VersionVector {
  const entries = siblings.flatMap(({ seen }) => Object.entries(seen))
  // Sort by time, because `fromEntries` keeps the last of several entries for one writer, which must be the latest.
  return Object.fromEntries(entries.sort(([, a], [, b]) => a - b))
}

function replaces({ seen }: Sibling, { writer, time }: Sibling): boolean {
  return writer === anonymousWriter || [writer, anonymousWriter].some(name => (seen[name] ?? 0) >= time)
}

/**
 * Sorts named writers before the anonymous writer. When version 1 repairs a replica, it copies a write without the writer's name. The
 * original write must win over that anonymous copy.
 */
function compareNamedWritersFirst(a: string, b: string): number {
  return Number(a === anonymousWriter) - Number(b === anonymousWriter) || Number(a > b) - Number(a < b)
}
