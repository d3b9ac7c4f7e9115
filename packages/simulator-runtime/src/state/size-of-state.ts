import { lstatSync } from 'node:fs'
import type { KeptState, OldState, StateMeta } from '@instar/core'
import type { Database } from '@instar/disk/level'
import { entriesOf, findDirectory, inside } from '../directory/directories.js'
import { sizeOnDisk } from './database.js'
import { listSpaces, prefixOf } from './spaces.js'
import { afterPrefix } from './view.js'

/**
 * Lists the old states that are kept for the operator, with their size on disk. The size is exact for files, and an estimate for the
 * database.
 */
export async function oldStates(
  db: Database,
  directory: string,
  { kept = [], unique = {} }: StateMeta
): Promise<readonly OldState[]> {
  const states: OldState[] = []
  for (const state of kept) {
    const { generation, current, chainId, sinceMs } = state
    states.push({
      generation,
      version: current,
      chainId,
      sinceMs,
      bytes: await bytesOf(db, directory, state),
      ...(state.spaces.object in unique && { isUnique: true })
    })
  }
  return states
}

async function bytesOf(db: Database, directory: string, { spaces }: KeptState): Promise<number> {
  let bytes = 0
  for (const space of listSpaces(spaces)) {
    const prefix = prefixOf(space)
    bytes += await sizeOnDisk(db, prefix, afterPrefix(prefix))
    const files = await findDirectory(directory, space)
    if (files !== undefined) bytes += await bytesIn(files)
  }
  return bytes
}

export async function bytesIn(path: string | Buffer): Promise<number> {
  const found = lstatSync(path)
  if (!found.isDirectory()) return found.size
  let bytes = 0
  for (const name of await entriesOf(path)) bytes += await bytesIn(inside(path, name))
  return bytes
}
