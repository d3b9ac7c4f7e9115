import { open, opendir, lstat, readlink } from 'node:fs/promises'
import { join } from 'node:path'
import { closing, type StateSpaces } from '@instar/core'
import { shown } from '../build/mapping-run.js'
import { findDirectory } from '../directory/directories.js'
import { prefixOf, withinSpace } from '../state/spaces.js'
import { partsOf, storedEntries } from '../state/merged-entries.js'
import type { Database } from '../level/open-verified.js'
import { prefixRange } from '../state/view.js'
import type { Place } from '../state/database.js'

/** The differences between the states that two runs of the same transform have built. */
export interface Differences {
  readonly count: number
  /** Descriptions of the first few differences. */
  readonly named: readonly string[]
}

const namedMax = 10
const chunkBytes = 64 * 1024

/** Compares the states that two runs have built, entry by entry and file by file. */
export async function differencesOf(
  place: Place,
  first: StateSpaces,
  second: StateSpaces,
  signal: AbortSignal
): Promise<Differences> {
  const found = { count: 0, named: [] as string[] }
  const add = (what: string): void => {
    if (found.count++ < namedMax) found.named.push(what)
  }
  for (const [of, one, other] of pairsOf(first, second)) {
    // Nothing to compare if both runs reused the same old state without converting it.
    if (one === other) continue
    const report = (what: string): void => add(of === 'object' ? what : `${what} in the state of the ${of}`)
    await compareEntries(place.db, one, other, report, signal)
    await compareFiles(
      await findDirectory(place.directory, one),
      await findDirectory(place.directory, other),
      report,
      signal
    )
  }
  return found
}

/** Pairs up the states of the two runs by version. Both runs have built states for the same versions. */
function pairsOf(first: StateSpaces, second: StateSpaces): Array<[of: string, one: string, other: string]> {
  const pairs: Array<[string, string, string]> = [['object', first.object, second.object]]
  for (const side of ['past', 'future'] as const) {
    for (const [revision, one] of Object.entries(first[side])) {
      const other = second[side][revision]
      if (other !== undefined) pairs.push([`${side} simulation object of version ${revision}`, one, other])
    }
  }
  return pairs
}

type Report = (what: string) => void

/** Reads both states at the same time, in the order of their keys. */
async function compareEntries(
  db: Database,
  one: string,
  other: string,
  report: Report,
  signal: AbortSignal
): Promise<void> {
  const a = entriesIn(db, one)
  const b = entriesIn(db, other)
  try {
    let [left, right] = [(await a.next()).value, (await b.next()).value]
    while (left !== undefined || right !== undefined) {
      signal.throwIfAborted()
      const order =
        left === undefined ? 1 : right === undefined ? -1 : left.key < right.key ? -1 : left.key > right.key ? 1 : 0
      const key = shown(prefixOf(one) + ((order <= 0 ? left?.key : right?.key) ?? ''))
      if (order < 0) report(`the entry ${key} is built by the first run only`)
      else if (order > 0) report(`the entry ${key} is built by the second run only`)
      else if (left?.value.equals(right?.value ?? Buffer.of()) !== true) report(`the entry ${key} has different values`)
      if (order <= 0) left = (await a.next()).value
      if (order >= 0) right = (await b.next()).value
    }
  } finally {
    await a.return(undefined)
    await b.return(undefined)
  }
}

/** Yields the entries of a state, without the state's key prefix. */
async function* entriesIn(db: Database, space: string): AsyncGenerator<{ key: string; value: Buffer }, undefined> {
  for await (const part of partsOf(storedEntries(db, prefixRange(prefixOf(space)))))
    for (const [key, value] of part) yield { key: withinSpace(key), value }
}

async function compareFiles(
  one: string | undefined,
  other: string | undefined,
  report: Report,
  signal: AbortSignal
): Promise<void> {
  if (one === undefined || other === undefined) return
  const [a, b] = [await pathsIn(one), await pathsIn(other)]
  for (const path of new Set([...a.keys(), ...b.keys()])) {
    signal.throwIfAborted()
    const kind = a.get(path)
    if (kind === undefined) report(`the file ${path} is built by the second run only`)
    else if (!b.has(path)) report(`the file ${path} is built by the first run only`)
    else if (kind !== b.get(path) || !(await isSame(kind, join(one, path), join(other, path))))
      report(`the file ${path} has different contents`)
  }
}

type Kind = 'file' | 'folder' | 'link'

async function pathsIn(root: string, folder = '', found = new Map<string, Kind>()): Promise<ReadonlyMap<string, Kind>> {
  for await (const each of await opendir(join(root, folder))) {
    const path = join(folder, each.name)
    found.set(path, each.isDirectory() ? 'folder' : each.isSymbolicLink() ? 'link' : 'file')
    if (each.isDirectory()) await pathsIn(root, path, found)
  }
  return found
}

async function isSame(kind: Kind, one: string, other: string): Promise<boolean> {
  if (kind === 'folder') return true
  if (kind === 'link') return (await readlink(one)) === (await readlink(other))
  if ((await lstat(one)).size !== (await lstat(other)).size) return false
  return closing(await open(one, 'r'), async a =>
    closing(await open(other, 'r'), async b => {
      const [left, right] = [Buffer.alloc(chunkBytes), Buffer.alloc(chunkBytes)]
      for (let at = 0; ; at += chunkBytes) {
        const { bytesRead } = await a.read(left, 0, chunkBytes, at)
        await b.read(right, 0, chunkBytes, at)
        if (!left.subarray(0, bytesRead).equals(right.subarray(0, bytesRead))) return false
        if (bytesRead < chunkBytes) return true
      }
    })
  )
}
