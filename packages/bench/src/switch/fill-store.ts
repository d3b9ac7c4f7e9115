import type { StubOf } from '@instar/simulator-runtime'
import type { store } from '../fixtures/store.js'

const entryBytes = 1024
const entriesPerCommand = 512

/** Writes entries until the state has about this size. @returns the number of entries */
export async function fillStoreToSize(
  object: StubOf<typeof store>,
  bytes: number,
  signal: AbortSignal
): Promise<number> {
  const entries = Math.ceil(bytes / entryBytes)
  for (let at = 0; at < entries; at += entriesPerCommand) {
    signal.throwIfAborted()
    await object.fill(at, Math.min(entriesPerCommand, entries - at), entryBytes)
  }
  return entries
}
