import { messageOf } from '@instar/core'
import type { ReadEntry } from '@instar/simulator-runtime'
import {
  afterPrefix,
  EntryOfState,
  openDatabase,
  prefixOf,
  readMeta,
  toBytes,
  withinSpace,
  type Database
} from '@instar/simulator-runtime/internal'
import { Flawed, type Flaw } from '../flaw.js'
import { areEqual, show } from '../plain-values.js'
import { MemoryState, nameOfKey, showEntries, valueOf, type Entries } from '../reference/memory-state.js'
import type { Reference } from '../reference/reference.js'
import { hasCompleteState, revisionOf, type Lineage } from '../versions.js'
import type { Life } from './steps.js'

/** Reads the data that the checked code has actually stored in its database. */
export class StoredState {
  #place: { readonly db: Database; readonly directory: string } | undefined

  /** Opens the database of the test object. */
  readonly open = async (directory: string): Promise<Database> => {
    const db = await openDatabase(directory)
    this.#place = { db, directory }
    return db
  }

  /** Returns the stored entries of the object, or of the simulation object for one contract version. Empty while the database is closed. */
  async entriesOf(owner: 'object' | number): Promise<Entries> {
    if (this.#place?.db.status !== 'open') return new Map()
    const { db, directory } = this.#place
    const spaces = (await readMeta(db, directory))?.meta.spaces
    const space = owner === 'object' ? spaces?.object : (spaces?.past[owner] ?? spaces?.future[owner])
    if (space === undefined) return new Map()
    const prefix = prefixOf(space)
    const entries = await db.iterator({ gte: toBytes(prefix), lt: toBytes(afterPrefix(prefix)) }).all()
    return new Map(entries.map(([key, value]) => [withinSpace(key.toString('latin1')), value]))
  }
}

/** Formats the state that each version should have. Leaves out versions whose state cannot be predicted. */
export async function describeExpected(lineage: Lineage, reference: Reference): Promise<string> {
  const parts: string[] = []
  for (const revision of lineage.classes.keys()) {
    const entries = reference.objectOf(revision)?.state.entries()
    if (entries !== undefined) parts.push(`v${revision} ${await describe(entries, revision, reference)}`)
  }
  return parts.join('   ')
}

/** Formats the state that each served version has in the database. */
export async function describeReal(
  lineage: Lineage,
  reference: Reference,
  life: Life,
  stored: StoredState
): Promise<string> {
  const current = revisionOf(lineage, life.current)
  const parts: string[] = []
  for (const revision of new Set(lineage.revisions.filter((_, i) => life.serves(i + 1)))) {
    const entries = await stored.entriesOf(revision === current ? 'object' : revision)
    if (hasCompleteState(lineage, revision, current))
      parts.push(`v${revision} ${await describe(entries, revision, reference)}`)
    else if (entries.size > 0) parts.push(`simulation object of v${revision} ${showEntries(entries)}`)
  }
  return parts.join('   ')
}

/** Formats a state using the specification's view. Lists the raw entries if no view can read the state. */
async function describe(entries: Entries, revision: number, reference: Reference): Promise<string> {
  const read = reference.viewOf(revision)
  try {
    return read === undefined ? showEntries(entries) : show(await read(MemoryState.fromEntries(entries)))
  } catch (error) {
    if (!(error instanceof Flawed)) throw error
    return showEntries(entries)
  }
}

/** The class that a patch replaces. A patch is an upgrade that keeps the contract. */
interface OldClass {
  readonly version: number
  readonly readEntry: ReadEntry | undefined
  /** The state that the old class would have after the same calls, or `undefined` if that state cannot be predicted. */
  readonly state: MemoryState | undefined
}

/**
 * Finds entries that the new class wrote during the trial of a patch, and that the old class could not use after a rollback (§8). A patch
 * is an upgrade that keeps the contract.
 */
export class TrialWrites {
  readonly #stored: StoredState
  #before: Entries = new Map()
  /** Describes the first entry written by the new class that differs from what the old class would have written. */
  #unusual: string | undefined

  constructor(stored: StoredState) {
    this.#stored = stored
  }

  /** Call this right before a patch (an upgrade that keeps the contract) is applied. */
  async begin(): Promise<void> {
    this.#before = await this.#stored.entriesOf('object')
    this.#unusual = undefined
  }

  /** Describes the first entry that the old class's `readEntry` rejects. Call this right before rolling back a patch. */
  async examine(patch: number, { version, readEntry, state }: OldClass): Promise<string | undefined> {
    const expected = state?.entries()
    for (const [key, value] of await this.#stored.entriesOf('object')) {
      if (this.#before.get(key)?.equals(value) === true) continue
      const entry = `version ${patch} has written the entry ${show(nameOfKey(key))} = ${showValue(value)}`
      try {
        await readEntry?.(new EntryOfState(key, value))
      } catch (error) {
        return `${entry}, which version ${version} cannot read after rolling back: ${messageOf(error)}`
      }
      const usual = expected?.get(key)
      if (expected === undefined) this.#unusual = entry
      if (expected === undefined || (usual !== undefined && isSameValue(usual, value))) continue
      const other = usual === undefined ? 'does not write it' : `writes ${showValue(usual)}`
      this.#unusual ??= `${entry}, and version ${version} ${other}`
    }
    return undefined
  }

  /** Adds the likely cause to a failure after a rollback: the new class wrote an entry differently from the old class. */
  explain(flaw: Flaw): Flaw {
    return this.#unusual === undefined
      ? flaw
      : { ...flaw, text: `${flaw.text}. Before it rolled back, ${this.#unusual}` }
  }
}

function isSameValue(a: Buffer, b: Buffer): boolean {
  return a.equals(b) || areEqual(valueOf(a), valueOf(b))
}

function showValue(bytes: Buffer): string {
  return show(valueOf(bytes))
}
