// A rehearsal reads some paths directly, without copying them: kept volumes, the operator's mounts, and paths that the operator has opened
// to the sandbox. The sandbox cuts the rehearsal off from the sockets and named pipes in these paths (R23). This file finds out whether the
// sandbox can provide that isolation, and whether the isolation may have made a release fail.

import { existsSync, realpathSync } from 'node:fs'
import { opendir, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { messageOf, type ProgramPlan } from '@instar/formats'
import { listOperatorMounts } from '@instar/driver'
import { extractIsolationFailureMessage, systemPath } from '@instar/sandbox'
import type { ProgramJob } from '../launch/environment.js'
import { awaitCommandExit } from '../launch/job.js'

/** The search for sockets ends after this many entries of one folder and its subfolders. */
const searchedEntriesMax = 10_000
const socketErrorPattern = /connection refused|ECONNREFUSED|ENXIO|no such device or address|\b(socket|sock|fifo)\b/i

/** Lists the paths that both a rehearsal of these programs and the live processes can access. Symbolic links are resolved. */
export function listPathsSharedWithLiveProcesses(
  { launcher, volumes, values }: ProgramJob,
  programs: readonly ProgramPlan[]
): string[] {
  const kept = programs.flatMap(
    each => volumes?.mountsOf(each).filter(({ name }) => !volumes.listRolledBackVolumes(each).includes(name)) ?? []
  )
  const mounted = listOperatorMounts(values).map(each => each.from)
  const paths = [...kept.map(each => each.path), ...mounted, ...(launcher.sandbox?.granted ?? [])]
  return [...new Set(paths.filter(each => existsSync(each)).map(each => realpathSync.native(each)))]
}

/** Starts a test sandbox that mounts these live paths. If it cannot isolate them, returns the cause. */
export async function findIsolationBlocker(job: ProgramJob, live: readonly string[]): Promise<string | undefined> {
  if (live.length === 0) return undefined
  const { launcher, version, signal } = job
  const reach = { isRehearsal: true, live, read: live.map(path => ({ from: path, to: path })) }
  // Only a failure of the isolation matters here. The rehearsal's own commands will report all other errors.
  const error = await launcher
    .start({ argv: ['true'], env: { PATH: systemPath() }, reach, version, source: 'check' })
    .then(async command => (await awaitCommandExit(command, signal)).lastStderr, messageOf)
  return extractIsolationFailureMessage(error)
}

/**
 * Whether a release may have failed in a rehearsal because a socket or named pipe was unavailable. It checks whether a path that is shared
 * with live processes contains a socket or pipe, and whether the failure looks like a refused connection or a blocked pipe.
 */
export async function mayNeedLiveSocket(
  live: readonly string[],
  failure: { readonly message: string; readonly isTimeout: boolean },
  entriesMax = searchedEntriesMax
): Promise<boolean> {
  const results = await Promise.all(live.map(path => searchSockets(path, entriesMax)))
  const isSuspect = socketErrorPattern.test(failure.message) || failure.isTimeout
  return results.includes('found') || (results.includes('unknown') && isSuspect)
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
      // The folder cannot be listed, so the result is unknown. It may still contain a socket that the program uses, because a container's
      // user can have more access than the peer.
      isComplete = false
    }
  return isComplete ? 'absent' : 'unknown'
}
