import { readFile } from 'node:fs/promises'
import type { StoredOperatorRestrictions } from '@instar/core'
import { decodeJournal, ignoreMissingFile, maybeParseJson, omitUndefined } from '@instar/formats'
import type { DataPaths } from '@instar/disk'
import { toJournalEntries } from './engine.js'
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
 * Reads the operator's local restrictions on upgrades, such as holds, from the journal and the configuration file of a peer that is not
 * running. Damaged parts are skipped, because a restore calls this function, and damage is a common reason for a restore.
 */
export async function readStoredOperatorRestrictions({
  journal,
  config
}: DataPaths): Promise<StoredOperatorRestrictions> {
  const bytes = (await readFile(journal).catch(ignoreMissingFile)) ?? new Uint8Array()
  const file = maybeParseJson((await readFile(config, 'utf8').catch(ignoreMissingFile)) ?? '') as
    | { policy?: unknown }
    | undefined
  const policy = omitUndefined(stopsSchema.safeParse(file?.policy).data ?? {})
  return { journal: toJournalEntries(decodeIntactRecords(bytes), () => undefined), policy }
}

function decodeIntactRecords(bytes: Uint8Array): Parameters<typeof toJournalEntries>[0] {
  const read = decodeJournal(bytes)
  return read.outcome === 'damaged' ? decodeIntactRecords(bytes.subarray(0, read.offset)) : read.records
}
