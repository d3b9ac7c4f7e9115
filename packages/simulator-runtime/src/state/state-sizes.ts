import type { OldStateBackup, StateKeyPrefixes, StateMeta } from '@instar/formats'
import { estimateRangeBytesOnDisk, type StateDatabase } from './database.js'
import { listKeySpaces, toKeySpacePrefix } from './key-spaces.js'
import { toPrefixUpperBound } from './view.js'

/** Lists the old states that are kept for the operator. `measure` returns the size of one state in bytes. */
export async function listOldStatesWithSizes(
  { kept = [], unique = {}, conversions = [] }: StateMeta,
  measure: (spaces: StateKeyPrefixes) => Promise<number>
): Promise<readonly OldStateBackup[]> {
  const states: OldStateBackup[] = []
  for (const { generation, current: version, chainId, sinceMs, spaces, checkpoint } of kept) {
    const bundles =
      checkpoint?.bundles ?? conversions.flatMap(each => (each.state === spaces.object ? each.bundle : []))
    const state = { generation, version, chainId, sinceMs, ...(bundles.length > 0 && { bundles }) }
    if (checkpoint !== undefined) states.push({ ...state, bytes: checkpoint.bytes })
    else states.push({ ...state, bytes: await measure(spaces), ...(spaces.object in unique && { isUnique: true }) })
  }
  return states
}

/** Estimates how many bytes a state uses in the database. */
export async function estimateStateSizeBytes(db: StateDatabase, spaces: StateKeyPrefixes): Promise<number> {
  let bytes = 0
  for (const prefix of listKeySpaces(spaces).map(toKeySpacePrefix))
    bytes += await estimateRangeBytesOnDisk(db, prefix, toPrefixUpperBound(prefix))
  return bytes
}
