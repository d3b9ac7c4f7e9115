import type { StateKeyPrefixes, StateMeta, UnfinishedConversion } from '@instar/formats'
import type { StateDatabase } from './database.js'
import { byteKeyToBuffer, type ByteKey } from './write-layer.js'
import { toPrefixKeyRange, toPrefixUpperBound } from './view.js'

const dataPrefix: ByteKey = 'd!'

/** The key range that contains the states of the object and of all simulation objects. Sessions, timers and the outbox lie outside this range. */
export const allStatesKeyRange = toPrefixKeyRange(dataPrefix)

/** Returns the key prefix of a key space. A key space is the named range of database keys that holds one state. */
export function toKeySpacePrefix(space: string): ByteKey {
  return `${dataPrefix}${space}!`
}

/** Strips the prefix that identifies the state from a database key. */
export function stripKeySpacePrefix(key: ByteKey): ByteKey {
  return key.slice(key.indexOf('!', dataPrefix.length) + 1)
}

/**
 * While the new state `space` is built, bookkeeping records track how each old entry was converted. Returns the key prefix of these
 * records. They are deleted later, together with unused states.
 */
export function toConversionRecordsPrefix(space: string): ByteKey {
  return toKeySpacePrefix(`${space}.notes`)
}

/**
 * Returns the name of the key space for entries that a reverse transform cannot convert without losing data. The transform saves these
 * entries there for the operator. A conversion uses it as its extra key space.
 * @param space the key space of the state that the reverse transform builds
 */
export function toLossyEntriesKeySpace(space: string): string {
  return `${space}.lossy`
}

/** Returns the key of a conversion's cursor. */
export function toCursorKey({ space }: UnfinishedConversion): ByteKey {
  return toKeySpacePrefix(`${space}.cursor`)
}

/** Lists the key spaces with the entries and the cursor of a conversion, given its field `space`. */
export function listConversionKeySpaces(space: string): string[] {
  return [space, toLossyEntriesKeySpace(space), `${space}.cursor`]
}

/**
 * Creates names for the states that one upgrade attempt will build. Each name contains a random number, so that attempts never share a
 * name. A reused name could expose stale data, because a power loss can undo a deletion.
 */
export function createKeySpaceNameGenerator(
  generation: number,
  random: () => number
): (role: 'object' | 'past' | 'future', revision: number) => string {
  const attempt = Math.floor(random() * 0x1_0000_0000).toString(36)
  return (role, revision) => `${generation}.${attempt}.${role}.${revision}`
}

/**
 * Returns the name of the undo range. This key space holds the values that the object's timers and its queued calls to itself had before
 * the trial, so that a rollback can restore them. An empty value marks a key that did not exist then. The host deletes the range once a
 * rollback is no longer possible.
 */
export function toUndoKeySpace({ spaces }: StateMeta): string {
  return `${spaces.object}.timers`
}

/** Returns all key spaces to which the `meta` record refers. Any other key space may be deleted. */
export function collectReferencedKeySpaces(meta: StateMeta): ReadonlySet<string> {
  const { before, prepared, walked, unique = {}, collections = {} } = meta
  return new Set([
    ...listKeySpaces(meta.spaces),
    ...(before === undefined ? [] : [...listKeySpaces(before.spaces), toUndoKeySpace(meta)]),
    ...Object.keys(unique),
    ...Object.values(collections).flatMap(({ indexes, former = {} }) =>
      [indexes, former].flatMap(Object.values<string>)
    ),
    ...listRetainedKeySpaces(meta),
    ...listNeededConversions(meta).flatMap(({ space, oldIndexes, sharedIndexes }) => [
      ...listConversionKeySpaces(space),
      ...[oldIndexes, sharedIndexes].flatMap(Object.values<string>)
    ]),
    ...(prepared === undefined ? [] : [prepared.object, prepared.past]),
    ...(walked === undefined ? [] : collectReferencedKeySpaces(walked.meta))
  ])
}

/** Lists the conversions of the states that are served or retained. */
export function listNeededConversions(meta: StateMeta): UnfinishedConversion[] {
  const { spaces, before, conversions = [] } = meta
  const states = [...[spaces, before?.spaces ?? spaces].flatMap(listKeySpaces), ...listRetainedKeySpaces(meta)]
  return conversions.filter(each => states.includes(each.state))
}

function listRetainedKeySpaces({ kept = [] }: StateMeta): string[] {
  return kept.flatMap(each => (each.checkpoint === undefined ? listKeySpaces(each.spaces) : []))
}

/**
 * Deletes all states in the database for which `isNamed` returns false. It deletes the entries in chunks, with pauses in between, and stops
 * when `signal` aborts.
 *
 * @param isNamed returns whether a state must be kept. It is called immediately before that state would be deleted.
 */
export async function deleteUnusedKeySpaces(
  db: StateDatabase,
  isNamed: (space: string) => boolean | Promise<boolean>,
  options: {
    readonly signal: AbortSignal
    readonly pause: (tookMs: number) => Promise<void>
    /** A wrapper that runs each write, such as `StateStore.runBackgroundWrite`. Pass one if commands write to the database at the same time. */
    readonly aside?: <T>(write: () => Promise<T>) => Promise<T>
  }
): Promise<number> {
  const { aside = write => write() } = options
  let deleted = 0
  let from = dataPrefix
  for (;;) {
    const space = options.signal.aborted ? undefined : await findNextKeySpace(db, from)
    if (space === undefined) return deleted
    const prefix = toKeySpacePrefix(space)
    from = toPrefixUpperBound(prefix)
    if (await isNamed(space)) continue
    deleted++
    // Each chunk begins where the previous one has ended. A search from the start would have to skip all entries that are already deleted.
    for (let gte = byteKeyToBuffer(prefix); ;) {
      const begunMs = performance.now()
      if (options.signal.aborted) return deleted
      const last = await aside(() => db.clearChunk({ gte, lt: byteKeyToBuffer(from) }))
      if (last === undefined) break
      await options.pause(performance.now() - begunMs)
      gte = last
    }
  }
}

async function findNextKeySpace(db: StateDatabase, from: ByteKey): Promise<string | undefined> {
  const [key] = await db
    .keys({ gte: byteKeyToBuffer(from), lt: byteKeyToBuffer(toPrefixUpperBound(dataPrefix)), limit: 1 })
    .all()
  if (key === undefined) return undefined
  const text = key.toString('latin1', dataPrefix.length)
  return text.slice(0, text.indexOf('!'))
}

/** Lists the key spaces of the object and of its simulation objects. */
export function listKeySpaces({ object, past, future }: StateKeyPrefixes): string[] {
  return [object, ...Object.values(past), ...Object.values(future)]
}
