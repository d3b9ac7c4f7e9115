// A rehearsal reads kept volumes, the operator's mounts and granted paths without a copy. The sandbox disconnects their sockets and named
// pipes (R23). This file finds out whether the sandbox can do that, and whether a release may have failed because of it.

import { existsSync, realpathSync } from 'node:fs'
import { opendir, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { messageOf, type ProgramPlan } from '@instar/core'
import { findIsolationFailure, systemPath } from '@instar/sandbox'
import type { ProgramJob } from '../launch/environment.js'
import { untilExit } from '../launch/job.js'
import { ownMountsOf } from '../launch/own-settings.js'

/** Says how likely it is that a release needs a live socket or pipe. */
export type SocketNeed = 'likely' | 'possible' | 'none'

/** The search for sockets ends after this many entries of one folder and its subfolders. */
const searchedEntriesMax = 10_000
const aboutSockets = /connection refused|ECONNREFUSED|ENXIO|no such device or address|\b(socket|sock|fifo)\b/i

/** Lists the real paths that a rehearsal of these programs shares with live processes. */
export function listLivePaths({ launcher, volumes, values }: ProgramJob, programs: readonly ProgramPlan[]): string[] {
  const kept = programs.flatMap(
    each => volumes?.mountsOf(each).filter(({ name }) => !volumes.rolledBack(each).includes(name)) ?? []
  )
  const mounted = ownMountsOf(values).map(each => each.from)
  const paths = [...kept.map(each => each.path), ...mounted, ...(launcher.sandbox?.granted ?? [])]
  return [...new Set(paths.filter(each => existsSync(each)).map(each => realpathSync.native(each)))]
}

/** Tries a sandbox with these live paths. Returns why a rehearsal must be skipped. */
export async function findObstacleToIsolation(job: ProgramJob, live: readonly string[]): Promise<string | undefined> {
  if (live.length === 0) return undefined
  const { launcher, version, signal } = job
  const reach = { isRehearsal: true, live, read: live.map(path => ({ from: path, to: path })) }
  // The commands of the rehearsal report all other errors.
  const error = await launcher
    .start({ argv: ['true'], env: { PATH: systemPath() }, reach, version, source: 'check' })
    .then(async command => (await untilExit(command, signal)).lastStderr, messageOf)
  return findIsolationFailure(error)
}

/** Weighs two signs: a live path has a socket or a pipe, and the failure reads like a refused connection or a wait at a pipe. */
export async function estimateSocketNeed(
  live: readonly string[],
  failure: { readonly message: string; readonly isTimeout: boolean },
  entriesMax = searchedEntriesMax
): Promise<SocketNeed> {
  const results = await Promise.all(live.map(path => searchSockets(path, entriesMax)))
  const isNamed = aboutSockets.test(failure.message)
  if (results.includes('found')) return isNamed ? 'likely' : 'possible'
  return results.includes('unknown') && (isNamed || failure.isTimeout) ? 'possible' : 'none'
}

async function searchSockets(path: string, entriesMax: number): Promise<'found' | 'absent' | 'unknown'> {
  const top = await stat(path).catch(() => undefined)
  if (top?.isDirectory() !== true) return top?.isSocket() || top?.isFIFO() ? 'found' : 'absent'
  const folders = [path]
  let [count, isComplete] = [0, true]
  for (const folder of folders)
    try {
      for await (const entry of await opendir(folder)) {
        if (entry.isSocket() || entry.isFIFO()) return 'found'
        if (++count > entriesMax) return 'unknown'
        if (entry.isDirectory()) folders.push(join(folder, entry.name))
      }
    } catch {
      // A user of a container may enter a folder that the peer cannot list.
      isComplete = false
    }
  return isComplete ? 'absent' : 'unknown'
}
