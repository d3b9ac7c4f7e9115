import { open, opendir, lstat, readlink } from 'node:fs/promises'
import { join } from 'node:path'
import { InstarError, messageOf, type HostPlan, type StateMeta, closing } from '@instar/core'
import type { Database } from '@instar/disk/level'
import type { LoadedCode } from '../code/load-code.js'
import { findDirectory } from '../directory/directories.js'
import type { HostRuntimeInit } from '../host-types.js'
import { applyPlanToState } from '../open/apply-plan.js'
import type { Place } from '../state/database.js'
import { partsOf, storedEntries } from '../state/merged-entries.js'
import { spacesOf, prefixOf, withinSpace } from '../state/spaces.js'
import { prefixRange } from '../state/view.js'
import { examineSpace } from './examine-state.js'

/** The results of a rehearsed rollback, run right after the upgrade. */
export interface BackRun {
  /** How long the rollback took. In a real rollback, calls would be paused for this long. */
  readonly pauseMs: number
  readonly entries: number
  /**
   * The number of entries and files that differ from the state before the upgrade. An author can declare that a rollback loses some data.
   */
  readonly differs: number
}

interface RunBackInit extends Pick<HostRuntimeInit, 'network' | 'random' | 'programs'> {
  readonly signal: AbortSignal
  /** The host plan for the rollback. */
  readonly plan: HostPlan
  readonly code: LoadedCode
  readonly place: Place
  readonly before: StateMeta
}

/**
 * Rolls back a copy of the state, exactly as after a failed trial. Then checks that the old class can read every entry of the result.
 *
 * @throws InstarError TransformFailed, TransformTimeout, DiskFull, StateDamaged, Stopped
 */
export async function runBack(init: RunBackInit): Promise<BackRun> {
  const { place, plan, code, before, signal } = init
  const named = new Set(spacesOf(before))
  const begun = performance.now()
  try {
    const meta = await applyPlanToState({
      ...{ network: init.network, random: init.random, signal, plan, code, db: place.db, directory: place.directory },
      programs: init.programs,
      nowMs: 0,
      onProgress: () => undefined,
      rehearsal: { keeps: space => named.has(space) }
    })
    const pauseMs = performance.now() - begun
    const { entries } = await examineSpace(place, meta.spaces.object, code.object, signal, 'The rollback')
    return {
      pauseMs,
      entries,
      differs: await countDifferences(place, before.spaces.object, meta.spaces.object, signal)
    }
  } catch (error) {
    signal.throwIfAborted()
    if (!(error instanceof InstarError) || !error.code.startsWith('Transform')) throw error
    const what = `If the trial failed, this peer could not roll back to version ${plan.object.version}: ${messageOf(error)}`
    throw new InstarError(error.code, what, { cause: error, detail: { reason: 'rollbackTest' } })
  }
}

const chunkBytes = 64 * 1024

/** Counts the entries and files in which two stored states differ. */
async function countDifferences(
  { db, directory }: Place,
  one: string,
  other: string,
  signal: AbortSignal
): Promise<number> {
  if (one === other) return 0
  const files = await compareFiles(await findDirectory(directory, one), await findDirectory(directory, other), signal)
  return files + (await compareEntries(db, one, other, signal))
}

/** Reads both states at the same time, in the order of their keys. */
async function compareEntries(db: Database, one: string, other: string, signal: AbortSignal): Promise<number> {
  let count = 0
  const a = entriesIn(db, one)
  const b = entriesIn(db, other)
  try {
    let [left, right] = [(await a.next()).value, (await b.next()).value]
    while (left !== undefined || right !== undefined) {
      signal.throwIfAborted()
      const order =
        left === undefined ? 1 : right === undefined ? -1 : left.key < right.key ? -1 : left.key > right.key ? 1 : 0
      if (order !== 0 || left?.value.equals(right?.value ?? Buffer.of()) !== true) count++
      if (order <= 0) left = (await a.next()).value
      if (order >= 0) right = (await b.next()).value
    }
    return count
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

async function compareFiles(one: string | undefined, other: string | undefined, signal: AbortSignal): Promise<number> {
  let count = 0
  if (one === undefined || other === undefined) return 0
  const [a, b] = [await pathsIn(one), await pathsIn(other)]
  for (const path of new Set([...a.keys(), ...b.keys()])) {
    signal.throwIfAborted()
    const kind = a.get(path)
    if (kind === undefined || kind !== b.get(path) || !(await isSame(kind, join(one, path), join(other, path)))) count++
  }
  return count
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
