import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { unlessMissing } from '@instar/core'
import { syncOne } from '../directory/directories.js'

/**
 * Makes all writes before a synced write durable too. Call it after that write, if the database also gets writes that are not synced.
 *
 * LevelDB syncs only its newest log, and starts a new log without syncing the old one. A power loss could then keep the synced write, and
 * erase the writes before it. Usually there is only one log, so this function only lists the directory.
 */
export async function syncOlderLogs({ location }: { readonly location: string }): Promise<void> {
  const names = (await readdir(location).catch(unlessMissing)) ?? []
  const logs = names.filter(name => /^\d+\.log$/.test(name))
  if (logs.length < 2) return
  // A concurrent write may have started yet another log, so sync all of them. LevelDB deletes a log only after it has synced its table.
  for (const name of logs) await syncOne(join(location, name)).catch(unlessMissing)
}
