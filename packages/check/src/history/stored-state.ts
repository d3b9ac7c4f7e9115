import { messageOf } from '@instar/formats'
import type { ReadEntry } from '@instar/simulator-runtime'
import {
  ConvertingDatabase,
  iterateEntryChunks,
  iterateStoredEntries,
  LazyStateEntry,
  openStateDatabase,
  readMetaRecord,
  stripKeySpacePrefix,
  toKeySpacePrefix,
  toPrefixKeyRange
} from '@instar/simulator-runtime/internal'
import { isWrongResult, ViolationError, type CheckViolation } from '../violation.js'
import { areEqualValues, formatValueShort } from '../plain-values.js'
import {
  decodeStoredValue,
  formatEntryKey,
  formatStoredEntries,
  MemoryState,
  toDataName,
  type StoredEntries
} from '../reference/memory-state.js'
import type { ReferenceModel } from '../reference/reference-model.js'
import { adviseOnStaleData, rollbackAdvice } from '../remedies.js'
import { classOfVersion, revisionOfVersion, storesOwnCompleteState, type VersionsUnderTest } from '../versions.js'
import type { VersionLifecycle } from './steps.js'

/** Reads the data that the checked code has actually stored in its database. An unconverted entry appears in its new form. */
export class StoredStateReader {
  #place: { readonly db: ConvertingDatabase; readonly directory: string; isOpen(): boolean } | undefined

  /** Opens the database of the test object. */
  readonly open = async (directory: string): Promise<ConvertingDatabase> => {
    const level = await openStateDatabase(directory)
    this.#place = { db: new ConvertingDatabase(level), directory, isOpen: () => level.isOpen }
    return this.#place.db
  }

  /** Returns the stored entries of the object, or of the simulation object for one contract version. Empty while the database is closed. */
  async loadEntries(owner: 'object' | number): Promise<StoredEntries> {
    if (this.#place?.isOpen() !== true) return new Map()
    const { db, directory } = this.#place
    const spaces = (await readMetaRecord(db, directory))?.meta.spaces
    const space = owner === 'object' ? spaces?.object : (spaces?.past[owner] ?? spaces?.future[owner])
    if (space === undefined) return new Map()
    const entries = new Map<string, Buffer>()
    for await (const part of iterateEntryChunks(iterateStoredEntries(db, toPrefixKeyRange(toKeySpacePrefix(space)))))
      for (const [key, value] of part) entries.set(stripKeySpacePrefix(key), value)
    return entries
  }
}

/** Formats the state that each version should have. Leaves out versions whose state cannot be predicted. */
export async function formatExpectedStates(lineage: VersionsUnderTest, reference: ReferenceModel): Promise<string> {
  const parts: string[] = []
  for (const revision of lineage.classes.keys()) {
    const entries = reference.objectOf(revision)?.state.entries()
    if (entries !== undefined) parts.push(`v${revision} ${await formatState(entries, revision, reference)}`)
  }
  return parts.join('   ')
}

/** Formats the state that each served version has in the database. */
export async function formatStoredStates(
  lineage: VersionsUnderTest,
  reference: ReferenceModel,
  life: VersionLifecycle,
  stored: StoredStateReader
): Promise<string> {
  const current = revisionOfVersion(lineage, life.current)
  const parts: string[] = []
  for (const revision of new Set(lineage.revisions.filter((_, i) => life.serves(i + 1)))) {
    const entries = await stored.loadEntries(revision === current ? 'object' : revision)
    if (storesOwnCompleteState(lineage, revision, current))
      parts.push(`v${revision} ${await formatState(entries, revision, reference)}`)
    else if (entries.size > 0) parts.push(`simulation object of v${revision} ${formatStoredEntries(entries)}`)
  }
  return parts.join('   ')
}

/**
 * Formats a state using the specification's view, the function that reads a stored state as a plain value. Lists the raw entries if no view
 * can read the state.
 */
async function formatState(entries: StoredEntries, revision: number, reference: ReferenceModel): Promise<string> {
  const read = reference.viewOf(revision)
  try {
    return read === undefined
      ? formatStoredEntries(entries)
      : formatValueShort(await read(MemoryState.fromEntries(entries)))
  } catch (error) {
    if (!(error instanceof ViolationError)) throw error
    return formatStoredEntries(entries)
  }
}

/** Returns the `readEntry` of a class, which skips its collections, because a rollback fits their entries to the old types. */
export function findUntypedEntryReader(lineage: VersionsUnderTest, version: number): ReadEntry | undefined {
  const { readEntry, collections = {} } = classOfVersion(lineage, version)
  return readEntry && (entry => (Object.hasOwn(collections, entry.sublevel[0] ?? '') ? undefined : readEntry(entry)))
}

/** The class that a patch replaces. */
interface OldClass {
  readonly version: number
  readonly readEntry: ReadEntry | undefined
  /** The state that the old class would have after the same calls, or `undefined` if that state cannot be predicted. */
  readonly state: MemoryState | undefined
}

/**
 * Finds entries that would be unusable after the rollback of a patch. These are entries that the new class wrote during its trial, and that
 * the old class cannot use (§8).
 */
export class RollbackCompatibilityChecker {
  /** The names of the data that the new class has neglected during a trial, such as a hand-made index. */
  readonly staleData = new Set<string>()
  readonly #stored: StoredStateReader
  #before: StoredEntries = new Map()
  /** Describes the first entry written by the new class that differs from what the old class would have written. */
  #firstDifference: string | undefined

  constructor(stored: StoredStateReader) {
    this.#stored = stored
  }

  /** Saves the stored entries for a later comparison. Call this right before a patch is applied. */
  async begin(): Promise<void> {
    this.#before = await this.#stored.loadEntries('object')
    this.#firstDifference = undefined
  }

  /** Describes the first entry that the old class cannot read, according to its `readEntry` function. Call this right before rolling back a patch. */
  async findUnreadableEntry(patch: number, { version, readEntry, state }: OldClass): Promise<string | undefined> {
    const expected = state?.entries()
    for (const [key, value] of await this.#stored.loadEntries('object')) {
      if (this.#before.get(key)?.equals(value) === true) continue
      const entry = `version ${patch} has written the entry ${formatValueShort(formatEntryKey(key))} = ${formatStoredValue(value)}`
      try {
        await readEntry?.(new LazyStateEntry(key, value))
      } catch (error) {
        return `${entry}, which version ${version} cannot read after rolling back: ${messageOf(error)}`
      }
      const usual = expected?.get(key)
      if (expected === undefined) this.#firstDifference = entry
      if (expected === undefined || (usual !== undefined && isSameValue(usual, value))) continue
      const other = usual === undefined ? 'does not write it' : `writes ${formatStoredValue(usual)}`
      this.#firstDifference ??= `${entry}, and version ${version} ${other}`
    }
    return undefined
  }

  /** Finds the stale data. Call this right after a rollback, with the state that the old class would have after the same calls. */
  async recordStaleData(expected: MemoryState | undefined): Promise<void> {
    if (expected === undefined) return
    const changed = listChangedNames(this.#before, await this.#stored.loadEntries('object'))
    for (const name of listChangedNames(this.#before, expected.entries()))
      if (!changed.has(name)) this.staleData.add(name)
  }

  /** Adds the likely cause to a failure after a rollback: the new class wrote an entry differently from the old class, or not at all. */
  addLikelyCause(violation: CheckViolation): CheckViolation {
    if (this.staleData.size > 0 && isWrongResult(violation))
      return { ...violation, remedy: adviseOnStaleData([...this.staleData]) }
    return this.#firstDifference === undefined
      ? violation
      : {
          ...violation,
          text: `${violation.text}. Before it rolled back, ${this.#firstDifference}`,
          remedy: violation.remedy ?? rollbackAdvice
        }
  }
}

function listChangedNames(before: StoredEntries, after: StoredEntries): ReadonlySet<string> {
  const changed = [...before.keys(), ...after.keys()].filter(key => {
    const [old, next] = [before.get(key), after.get(key)]
    return old === undefined || next === undefined || !isSameValue(old, next)
  })
  return new Set(changed.map(toDataName))
}

function isSameValue(a: Buffer, b: Buffer): boolean {
  return a.equals(b) || areEqualValues(decodeStoredValue(a), decodeStoredValue(b))
}

function formatStoredValue(bytes: Buffer): string {
  return formatValueShort(decodeStoredValue(bytes))
}
