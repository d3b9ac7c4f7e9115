import type { OldState, StateMeta, StateSpaces } from '@instar/core'
import type { Database } from '@instar/disk/level'
import { sizeOnDisk } from './database.js'
import { listSpaces, prefixOf } from './spaces.js'
import { afterPrefix } from './view.js'

/** Lists the old states that are kept for the operator. `measure` returns the size of one state in bytes. */
export async function oldStates(
  { kept = [], unique = {} }: StateMeta,
  measure: (spaces: StateSpaces) => Promise<number>
): Promise<readonly OldState[]> {
  const states: OldState[] = []
  for (const { generation, current: version, chainId, sinceMs, spaces } of kept) {
    const bytes = await measure(spaces)
    states.push({ generation, version, chainId, sinceMs, bytes, ...(spaces.object in unique && { isUnique: true }) })
  }
  return states
}

/** Estimates how many bytes a state uses in the database. */
export async function sizeOfSpaces(db: Database, spaces: StateSpaces): Promise<number> {
  let bytes = 0
  for (const prefix of listSpaces(spaces).map(prefixOf)) bytes += await sizeOnDisk(db, prefix, afterPrefix(prefix))
  return bytes
}
