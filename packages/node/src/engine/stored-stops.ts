import { readFile } from 'node:fs/promises'
import { decodeJournal, defined, maybeParseJson, unlessMissing, type StoredStops } from '@instar/core'
import type { DataPaths } from '@instar/disk'
import { toEntries } from './engine.js'
import * as z from 'zod'

const stopsSchema = z
  .object({
    hold: z.literal([true, false, 'unload']),
    highestVersion: z.int().min(1),
    keepOut: z.boolean(),
    channel: z.string(),
    ask: z.boolean()
  })
  .partial()

/**
 * Reads the operator's local stops, such as holds, from the journal and the configuration file of a stopped peer. It skips damaged parts,
 * because damage is a common reason for a restore.
 */
export async function readStoredStops({ journal, config }: DataPaths): Promise<StoredStops> {
  const bytes = (await readFile(journal).catch(unlessMissing)) ?? new Uint8Array()
  const file = maybeParseJson((await readFile(config, 'utf8').catch(unlessMissing)) ?? '') as
    | { policy?: unknown }
    | undefined
  const policy = defined(stopsSchema.safeParse(file?.policy).data ?? {})
  return { journal: toEntries(intactRecords(bytes), () => undefined), policy }
}

function intactRecords(bytes: Uint8Array): Parameters<typeof toEntries>[0] {
  const read = decodeJournal(bytes)
  return read.outcome === 'damaged' ? intactRecords(bytes.subarray(0, read.offset)) : read.records
}
