import { Flawed } from '../flaw.js'
import { show } from '../plain-values.js'
import { MemoryState, type Entries, showEntries } from '../reference/memory-state.js'
import type { Reference } from '../reference/reference.js'
import { hasCompleteState, revisionOf, type Lineage } from '../versions.js'
import type { Life } from './steps.js'
import type { StoredState } from './stored-state.js'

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
