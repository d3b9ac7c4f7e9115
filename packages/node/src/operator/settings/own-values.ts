// Compares the variables and mounts that the operator has set with those that the releases declare.

import {
  classAt,
  currentAndPendingUpgrades,
  foldersOf,
  InstarError,
  processesOf,
  sourceVersionOf,
  type PeerState,
  type ProgramPlan
} from '@instar/core'
import { flawOfMount, ownMountsOf, ownVariablesOf, processNamedBy, type FolderVolumes } from '@instar/program'
import type { ConfigValues } from '@instar/simulator-runtime'

/** Lists the names of the configuration values that any version declares. */
export function declaredNamesOf({ log }: Readonly<PeerState>): string[] {
  return log
    .flatMap(each => each.descriptor.classes)
    .flatMap(({ needs, program }) => [...(needs?.config ?? []), ...(program?.config ?? [])])
}

/** Whether a program has the process, volume or environment variable that a configuration value's name refers to. */
export function isMentioned(name: string, program: ProgramPlan | undefined): boolean {
  const [last, wanted] = [name.replace(/.*\./, ''), processNamedBy(name)]
  if (/^(folder|kept)\./.test(name)) return foldersOf(program).includes(last)
  const processes = (program ? processesOf(program) : []).filter(each => each.name === (wanted ?? each.name))
  return processes.some(each => name.startsWith('mount.') || each.env?.[last] !== undefined)
}

/** Checks the folders and mounts that a change sets. @param values all values after the change @throws InstarError BadInput */
export function assertPathsUsable(
  set: ConfigValues,
  values: ConfigValues,
  volumes: Pick<FolderVolumes, 'assertBindable' | 'closedFolders'>
): void {
  volumes.assertBindable(values)
  for (const mount of ownMountsOf(set).length > 0 ? ownMountsOf(values) : []) {
    const flaw = flawOfMount(mount, values, volumes.closedFolders())
    if (flaw !== undefined)
      throw new InstarError('BadInput', `The mount at ${mount.to} is not possible, because ${flaw}.`)
  }
}

/** Returns a warning for each environment variable that the running or a pending release changes, but that the operator's own value overrides. */
export function overrideWarnings(state: Readonly<PeerState>, values: ConfigValues): string[] {
  const { log, lineage } = state
  return [...currentAndPendingUpgrades(state)].flatMap(({ version, upgrade }) => {
    const { program } = upgrade
    if (lineage === undefined || program === undefined || !upgrade.oldClass) return []
    const before = classAt(log, lineage, sourceVersionOf(upgrade, version)).upgrade.program ?? program
    return processesOf(program).flatMap(process => {
      const old = processesOf(before).find(each => each.name === process.name)
      return Object.keys(ownVariablesOf({ program, process, values, declaredNames: () => declaredNamesOf(state) }))
        .filter(name => old?.env?.[name] !== process.env?.[name])
        .map(
          name =>
            `Version ${version} changes ${name} of ${process.name}, but your own value stays in force: see \`instar service config\`.`
        )
    })
  })
}
