// Only root can give a file to another user. So the snapshots and backups of other peers cannot keep all owners, and the peer says so
// beforehand (R26). This search never runs in the helper, which sees all foreign owners as one user of the containers.

import { lstatSync, readdirSync, type Stats } from 'node:fs'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { errorCodeOf } from '@instar/core'
import { fileHelper, noLinks } from '@instar/disk'
import { currentUser, findIdMaps, idMax } from '@instar/sandbox'
import { dataFolderOf } from './binding.js'
import { isOfService } from './directories.js'
import type { VolumesJob } from './mounted-volumes.js'
import { fromText, isReplaced, toBytes } from './scan-directory.js'

const entriesPerTurn = 100

/** Returns a warning for each folder of a program's state with an owner that a copy cannot keep. Ends early when `signal` aborts. */
export async function findOwnerWarnings(
  { stateDirectory, volumes, program }: Pick<VolumesJob, 'stateDirectory' | 'volumes' | 'program'>,
  signal: AbortSignal
): Promise<string[]> {
  if (currentUser().uid === 0) return []
  const directories = [stateDirectory, ...(volumes?.rolledBack(program).map(name => volumes.directoryOf(name)) ?? [])]
  const [warnings, isForeign] = [new Array<string>(), createOwnerTest()]
  for (const folder of directories.map(dataFolderOf)) {
    const path = await findEntry(fromText(folder), isForeign, signal)
    if (path !== undefined)
      warnings.push(
        `A rollback or a backup cannot keep the owner or group of some files, such as ${JSON.stringify(toBytes(path).toString())}, because the peer's user may not set them. Give these files to that user with chown, or keep their volume.`
      )
  }
  return warnings
}

function createOwnerTest(): (stats: Stats) => boolean {
  const [user, groups] = [currentUser(), process.getgroups?.() ?? []]
  const maps = fileHelper && findIdMaps(user)
  if (maps === undefined) return ({ uid, gid }) => uid !== user.uid || !groups.includes(gid)
  const isMapped = (id: number, { own, first }: (typeof maps)[0]) => id === own || (id >= first && id < first + idMax)
  return ({ uid, gid }) => !isMapped(uid, maps[0]) || !isMapped(gid, maps[1])
}

async function findEntry(top: string, isWanted: (stats: Stats) => boolean, signal: AbortSignal) {
  const paths = [top]
  for (let count = 1, path; !signal.aborted && (path = paths.pop()) !== undefined; count++) {
    if (count % entriesPerTurn === 0) await nextTurn()
    try {
      const stats = lstatSync(toBytes(path))
      // A rollback leaves the top folder in its place.
      if (path !== top && isWanted(stats)) return path
      for (const name of stats.isDirectory() ? noLinks.on(toBytes(path), each => readdirSync(each, 'latin1')) : [])
        if (path !== top || isOfService(name)) paths.push(`${path}/${name}`)
    } catch (error) {
      // The running service has replaced the entry, or a container has closed its folder.
      if (!isReplaced(error) && errorCodeOf(error) !== 'EACCES') throw error
    }
  }
  return undefined
}
