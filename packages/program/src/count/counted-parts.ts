// Decides which files of a copy count. Data that the new release cannot see is as good as lost, although the peer keeps its files: the
// service would look newly installed.

import { existsSync } from 'node:fs'
import { foldersOf, isTransient, processesOf, type DataCount, type Loss, type ProgramPlan } from '@instar/core'
import { isInside, sizeWithin } from '@instar/disk'
import { dataFolderOf } from '../files/binding.js'
import { rootNameOf } from '../files/roots.js'
import type { Environment } from '../launch/environment.js'
import { toPrintableName } from './counter-output.js'
import type { CountedPart } from './file-inventory.js'
import type { Gap } from './inventory.js'
import { findRootDatabases } from './root-databases.js'

/** An upgrade on a copy. `volumes` are those of the live program. */
export interface CountedUpgrade extends Pick<Environment, 'stateDirectory' | 'overlays' | 'volumes' | 'folderOf'> {
  readonly old: ProgramPlan
  readonly next: ProgramPlan
}

/** Lists the parts to count before or after the migration, and the volumes that have no copy. */
export async function listCountedParts(upgrade: CountedUpgrade, moment: 'before' | 'after') {
  const { old, next, stateDirectory, volumes, overlays } = upgrade
  const [parts, gaps] = [new Array<CountedPart>(), new Array<Gap>()]
  for (const name of new Set((moment === 'before' ? [old, next] : [next]).flatMap(listVisibleVolumes))) {
    if (isTransient(name)) continue
    const directory = name === 'data' ? stateDirectory : volumes?.copyDirectoryOf(name)
    if (directory === undefined || !existsSync(directory)) gaps.push({ name, cause: 'a kept volume has no copy' })
    else parts.push({ name, folder: dataFolderOf(directory), overlay: overlays?.get(name) })
  }
  for (const { name, folder, databases } of await searchRoots(upgrade, next)) {
    const only = databases?.flatMap(each => (each.isSqlite ? each.path : []))
    if (only === undefined) gaps.push({ name, cause: 'its files cannot be read' })
    else if (databases?.length !== 0) parts.push({ name, folder, only })
  }
  return { parts, gaps }
}

/** Whether a part is large enough for a loss. That takes three files, or one page of SQLite. */
export async function canLoseData({ folder, overlay, only }: CountedPart): Promise<boolean> {
  return overlay !== undefined || only !== undefined || ((await sizeWithin(folder, { left: 2 })) ?? Infinity) >= 512
}

/** Finds the databases in the old roots that a new image or a new mount hides. A step may move them, so call it after the migration. */
export async function findAbandonedDatabases(upgrade: CountedUpgrade): Promise<Pick<DataCount, 'losses' | 'gaps'>> {
  const [losses, gaps] = [new Array<Loss>(), new Array<string>()]
  for (const { name, root, databases } of await searchRoots(upgrade, upgrade.old)) {
    if (databases === undefined) gaps.push(`${name} was not counted, because its files cannot be read`)
    for (const { path, bytes } of databases ?? [])
      if (!seesInRoot(upgrade.next, root, path))
        losses.push({ kind: 'database', name: toPrintableName(name + path).slice(0, 200), before: bytes, after: 0 })
  }
  return { losses, gaps }
}

/** An image gets only the volumes that it mounts or names. */
function listVisibleVolumes(program: ProgramPlan): string[] {
  const isMounted = (name: string): boolean =>
    processesOf(program).some(({ image }) => !image || Object.values(image.mounts ?? {}).some(it => it.volume === name))
  return ['data', ...foldersOf(program)].filter(
    name => isMounted(name) || JSON.stringify(program).includes(`{${name}}`)
  )
}

/** Lists the roots of a program, with the databases that it sees there. Those are undefined if the search has failed. */
async function searchRoots({ volumes, folderOf }: CountedUpgrade, program: ProgramPlan) {
  const roots = []
  const seen = new Set<string>()
  for (const process of processesOf(program)) {
    const root = rootNameOf(program, process)
    if (root === undefined || volumes === undefined || seen.has(root)) continue
    seen.add(root)
    const folder = dataFolderOf(volumes.copyDirectoryOf(root))
    const all = await findRootDatabases(folder, () => folderOf(process.bundle)).catch(() => undefined)
    const databases = all?.filter(each => seesInRoot(program, root, each.path))
    roots.push({ name: `${process.name}:`, root, folder, databases })
  }
  return roots
}

function seesInRoot(program: ProgramPlan, root: string, path: string): boolean {
  return processesOf(program).some(
    each => rootNameOf(program, each) === root && !Object.keys(each.image?.mounts ?? {}).some(to => isInside(to, path))
  )
}
