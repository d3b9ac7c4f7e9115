// Only root can change the owner of a file to another user. So a peer that is not root cannot preserve all owners in its snapshots and
// backups, and warns about that in advance (R26). The search for such owners never runs in the helper process. In that process's user
// namespace, all unmapped owners look like one container user.

import { lstatSync, readdirSync, type Stats } from 'node:fs'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { errorCodeOf } from '@instar/formats'
import { fileHelper, symlinkSafeFs } from '@instar/disk'
import { dataFolderOf, isServiceEntry } from '@instar/driver/files'
import { containerIdMax, currentUser, findUidAndGidMaps } from '@instar/sandbox'
import type { ProgramVolumeContext } from './mounted-volumes.js'
import { isEntryReplacedError, latin1PathToBuffer, toLatin1Path } from './scan-directory.js'

const entriesPerBatch = 100

/** Returns a warning for each folder of a program's state that contains files whose owner a copy cannot preserve. Ends early when `signal` aborts. */
export async function listFileOwnershipWarnings(
  { stateDirectory, volumes, program }: Pick<ProgramVolumeContext, 'stateDirectory' | 'volumes' | 'program'>,
  signal: AbortSignal
): Promise<string[]> {
  if (currentUser().uid === 0) return []
  const directories = [
    stateDirectory,
    ...(volumes?.listRolledBackVolumes(program).map(name => volumes.directoryOf(name)) ?? [])
  ]
  const [warnings, isForeign] = [new Array<string>(), createOwnerTest()]
  for (const folder of directories.map(dataFolderOf)) {
    const path = await findEntry(toLatin1Path(folder), isForeign, signal)
    if (path !== undefined)
      warnings.push(
        `A rollback or a backup cannot keep the owner or group of some files, such as ${JSON.stringify(latin1PathToBuffer(path).toString())}, because the peer's user may not set them. Give these files to that user with chown, or keep their volume.`
      )
  }
  return warnings
}

function createOwnerTest(): (stats: Stats) => boolean {
  const [user, groups] = [currentUser(), process.getgroups?.() ?? []]
  const maps = fileHelper && findUidAndGidMaps(user)
  if (maps === undefined) return ({ uid, gid }) => uid !== user.uid || !groups.includes(gid)
  const isMapped = (id: number, { own, first }: (typeof maps)[0]) =>
    id === own || (id >= first && id < first + containerIdMax)
  return ({ uid, gid }) => !isMapped(uid, maps[0]) || !isMapped(gid, maps[1])
}

async function findEntry(top: string, isWanted: (stats: Stats) => boolean, signal: AbortSignal) {
  const paths = [top]
  for (let count = 1, path; !signal.aborted && (path = paths.pop()) !== undefined; count++) {
    if (count % entriesPerBatch === 0) await nextTurn()
    try {
      const stats = lstatSync(latin1PathToBuffer(path))
      // Skip the top folder, because a rollback never moves or copies it.
      if (path !== top && isWanted(stats)) return path
      for (const name of stats.isDirectory()
        ? symlinkSafeFs.on(latin1PathToBuffer(path), each => readdirSync(each, 'latin1'))
        : [])
        if (path !== top || isServiceEntry(name)) paths.push(`${path}/${name}`)
    } catch (error) {
      // The running service has replaced the entry, or a container has made its folder unreadable.
      if (!isEntryReplacedError(error) && errorCodeOf(error) !== 'EACCES') throw error
    }
  }
  return undefined
}
