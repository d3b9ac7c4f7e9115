import { messageOf } from '@instar/core'
import type { ReadEntry } from '@instar/simulator-runtime'
import { EntryOfState } from '@instar/simulator-runtime/internal'
import type { Flaw } from '../flaw.js'
import { areEqual, show } from '../plain-values.js'
import { type Entries, type MemoryState, nameOfKey, valueOf } from '../reference/memory-state.js'
import type { StoredState } from './stored-state.js'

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
