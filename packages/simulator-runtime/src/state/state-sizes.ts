import type { OldStateBackup, StateKeyPrefixes, StateMeta } from '@instar/core'
import type { BinaryLevelDatabase } from '@instar/disk/level'
import { estimateRangeBytesOnDisk } from './database.js'
import { listKeySpaces, toKeySpacePrefix } from './key-spaces.js'
import { toPrefixUpperBound } from './view.js'

/** Lists the old states that are kept for the operator. `measure` returns the size of one state in bytes. */
export async function listOldStatesWithSizes(
  { kept = [], unique = {} }: StateMeta,
  measure: (spaces: StateKeyPrefixes) => Promise<number>
): Promise<readonly OldStateBackup[]> {
  const states: OldStateBackup[] = []
  for (const { generation, current: version, chainId, sinceMs, spaces } of kept) {
    const bytes = await measure(spaces)
    states.push({ generation, version, chainId, sinceMs, bytes, ...(spaces.object in unique && { isUnique: true }) })
  }
  return states
}

/** Estimates how many bytes a state uses in the database. */
export async function estimateStateSizeBytes(db: BinaryLevelDatabase, spaces: StateKeyPrefixes): Promise<number> {
  let bytes = 0
  for (const prefix of listKeySpaces(spaces).map(toKeySpacePrefix))
    bytes += await estimateRangeBytesOnDisk(db, prefix, toPrefixUpperBound(prefix))
  return bytes
}
