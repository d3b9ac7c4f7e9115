// Decides which files of a rehearsal's copy are counted. Data that the new release cannot see counts as lost, even though the peer keeps
// the files. Without that data, the service would look newly installed.

import { existsSync } from 'node:fs'
import {
  createLossFinding,
  createUntestedFinding,
  listFolderVolumes,
  listProgramProcesses,
  type Finding,
  type InventoryGap,
  type ProgramPlan
} from '@instar/formats'
import { isInsideFolder, measureFolderBytesWithinBudget } from '@instar/disk'
import { dataFolderOf } from '@instar/driver/files'
import { computeRootVolumeName } from '../files/roots.js'
import type { ProgramEnvironment } from '../launch/environment.js'
import { toPrintableName } from './counter-output.js'
import type { CountedFolder } from './file-inventory.js'
import { findRootDatabases } from './root-databases.js'

/** Describes an upgrade for the count in a rehearsal. `volumes` are the volumes of the live program. */
export interface UpgradeCountContext extends Pick<
  ProgramEnvironment,
  'stateDirectory' | 'overlays' | 'volumes' | 'folderOf'
> {
  readonly old: ProgramPlan
  readonly next: ProgramPlan
}

/** Lists the folders to count before or after the migration. A volume of which the rehearsal has no copy is returned as a gap. */
export async function listFoldersToCount(upgrade: UpgradeCountContext, moment: 'before' | 'after') {
  const { old, next, stateDirectory, volumes, overlays } = upgrade
  const [parts, gaps] = [new Array<CountedFolder>(), new Array<InventoryGap>()]
  for (const name of new Set((moment === 'before' ? [old, next] : [next]).flatMap(listVisibleVolumes))) {
    const directory = name === 'data' ? stateDirectory : volumes?.copyDirectoryOf(name)
    if (directory === undefined || !existsSync(directory))
      gaps.push({ name, kind: 'inapplicable', cause: 'a kept volume has no copy' })
    else parts.push({ name, folder: dataFolderOf(directory), overlay: overlays?.get(name) })
  }
  for (const { name, folder, databases } of await listRootsWithDatabases(upgrade, next)) {
    const only = databases?.flatMap(each => (each.isSqlite ? each.path : []))
    if (only === undefined) gaps.push({ name, kind: 'unreadable', cause: 'its files cannot be read' })
    else if (databases?.length !== 0) parts.push({ name, folder, only })
  }
  return { parts, gaps }
}

/** Whether a folder holds anything that a release could lose. */
export async function hasData({ folder, overlay, only }: CountedFolder): Promise<boolean> {
  return (
    overlay !== undefined ||
    only !== undefined ||
    (await measureFolderBytesWithinBudget(folder, { left: 0 })) === undefined
  )
}

/**
 * Finds the databases that lie in the old release's root file systems, and that the new release cannot see because of a new image or a new
 * mount. A migration step may move these databases, so call this function after the migration.
 */
export async function findAbandonedDatabases(upgrade: UpgradeCountContext): Promise<Finding[]> {
  const roots = await listRootsWithDatabases(upgrade, upgrade.old)
  return roots.flatMap(({ name, root, databases }) =>
    databases === undefined
      ? createUntestedFinding('count', 'inapplicable', name, 'its files cannot be read')
      : databases
          .filter(({ path }) => !isVisibleInRoot(upgrade.next, root, path))
          .map(({ path, bytes }) =>
            createLossFinding({
              kind: 'database',
              name: toPrintableName(name + path).slice(0, 200),
              before: bytes,
              after: 0
            })
          )
  )
}

/** Lists the volumes that a program can see. An image sees only the volumes that it mounts, or names in a placeholder. */
function listVisibleVolumes(program: ProgramPlan): string[] {
  const isMounted = (name: string): boolean =>
    listProgramProcesses(program).some(
      ({ image }) => !image || Object.values(image.mounts ?? {}).some(it => it.volume === name)
    )
  return ['data', ...listFolderVolumes(program)].filter(
    name => isMounted(name) || JSON.stringify(program).includes(`{${name}}`)
  )
}

/**
 * Lists the root file systems of a program, each with the databases that the program can see there. `databases` is undefined if the search
 * has failed.
 */
async function listRootsWithDatabases({ volumes, folderOf }: UpgradeCountContext, program: ProgramPlan) {
  const roots = []
  const seen = new Set<string>()
  for (const process of listProgramProcesses(program)) {
    const root = computeRootVolumeName(program, process)
    if (root === undefined || volumes === undefined || seen.has(root)) continue
    seen.add(root)
    const folder = dataFolderOf(volumes.copyDirectoryOf(root))
    const all = await findRootDatabases(folder, () => folderOf(process.bundle)).catch(() => undefined)
    const databases = all?.filter(each => isVisibleInRoot(program, root, each.path))
    roots.push({ name: `${process.name}:`, root, folder, databases })
  }
  return roots
}

function isVisibleInRoot(program: ProgramPlan, root: string, path: string): boolean {
  return listProgramProcesses(program).some(
    each =>
      computeRootVolumeName(program, each) === root &&
      !Object.keys(each.image?.mounts ?? {}).some(to => isInsideFolder(to, path))
  )
}
