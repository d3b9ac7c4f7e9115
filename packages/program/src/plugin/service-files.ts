import { mkdir } from 'node:fs/promises'
import { InstarError, messageOf } from '@instar/formats'
import { resolveRealPath } from '@instar/disk'
import type { FolderAdoption, PeerPaths, ServiceFiles } from '@instar/driver'
import { listBoundFolders } from '@instar/driver/files'
import type { ConfigValues } from '@instar/simulator-runtime'
import { adoptDirectory, assertFolderUnused } from '../files/adopted.js'
import { ContainerFileOwnership } from '../files/containers.js'
import { FolderVolumes } from '../files/folder-volumes.js'
import { hasShiftedOwnerIds } from '../files/owners.js'
import { assertStateComplete } from '../files/state-parts.js'
import { assertFoldersReplaceable, replaceFolders } from './backup.js'
import { assertConfiguredPathsUsable } from './operator-values.js'

/** Returns the operations on a program's files that need no running peer. */
export function createServiceFiles(paths: PeerPaths, present: ConfigValues): ServiceFiles {
  const volumes = new FolderVolumes(paths, () => present)
  return {
    open: () => new ContainerFileOwnership(paths).open(),
    listWritableFolders: () => [...listBoundFolders(paths.state), ...volumes.listWritableFolders()],
    assertPathsUsable: (set, values) => assertConfiguredPathsUsable(set, values, volumes),
    async adopt(data, values, how) {
      volumes.assertBindable(values)
      await adoptFolders(paths, data, values, how)
      // Check again, because a volume that overlaps the data folder can be detected only after that folder is adopted.
      volumes.assertBindable(values)
    },
    assertStateComplete: space => assertStateComplete({ ...paths, isMarkedKept: volumes.isMarkedKept }, space),
    assertReplaceable: backup => assertFoldersReplaceable(paths, backup),
    replace: replacement => replaceFolders(paths, replacement)
  }
}

async function adoptFolders(
  paths: PeerPaths,
  data: string | undefined,
  values: ConfigValues,
  how: FolderAdoption
): Promise<void> {
  for (const folder of Object.values(how.volumes))
    await assertFolderUnused(resolveRealPath(folder)).catch((cause: unknown) => {
      throw new InstarError('BadInput', `The folder ${folder} cannot be adopted: ${messageOf(cause)}.`, { cause })
    })
  const hasOwners = [data ?? [], Object.values(how.volumes)].flat().map(resolveRealPath).some(hasShiftedOwnerIds)
  if (hasOwners || data === undefined)
    await mkdir(hasOwners ? paths.images : paths.root, { recursive: true, mode: 0o700 })
  await new ContainerFileOwnership(paths).open()
  if (data !== undefined)
    await adoptDirectory(data, paths.state, {
      ...how,
      volumes: new FolderVolumes(paths, () => values).listWritableFolders()
    })
}
