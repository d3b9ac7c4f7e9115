import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { unlessMissing, type InstarError } from '@instar/core'
import { parseManifest, type Manifest } from './manifest.js'

/** Returns the error for a damaged database file. */
export type Damaged = (path: string, what: string) => InstarError

/**
 * Reads LevelDB's manifest, which lists the files of the database. Returns `undefined` if there is no database, or if the manifest has
 * fields that this parser does not know.
 *
 * @throws the error that `damaged` creates
 */
export async function readManifest(directory: string, damaged: Damaged): Promise<Manifest | undefined> {
  const current = join(directory, 'CURRENT')
  for (let named = await textOf(current); named !== undefined;) {
    const name = /^(MANIFEST-[0-9]+)\n$/.exec(named)?.[1]
    if (name === undefined) throw damaged(current, 'it names no manifest')
    const path = join(directory, name)
    const bytes = await readFile(path).catch(unlessMissing)
    if (bytes !== undefined) {
      const manifest = parseManifest(bytes)
      if (manifest?.damagedAt !== undefined) throw damaged(path, `it is damaged at byte ${manifest.damagedAt}`)
      return manifest
    }
    // If another process has opened the database in the meantime, it has created a new manifest.
    const again = await textOf(current)
    if (again === named) throw damaged(current, `it names ${name}, which is missing`)
    named = again
  }
  return undefined
}

function textOf(path: string): Promise<string | undefined> {
  return readFile(path, 'latin1').catch(unlessMissing)
}
