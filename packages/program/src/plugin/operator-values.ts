// Compares the variables and mounts that the operator has set with those that the releases declare.

import { currentAndPendingUpgrades, type PeerState } from '@instar/core'
import { classAtVersion, InstarError, listProgramProcesses, sourceVersionOf } from '@instar/formats'
import { listOperatorMounts } from '@instar/driver'
import type { ConfigValues } from '@instar/simulator-runtime'
import type { FolderVolumes } from '../files/folder-volumes.js'
import { collectOperatorVariables, validateOperatorMount } from '../launch/operator-settings.js'

/** Lists the names of the configuration values that any version declares. */
export function listDeclaredConfigNames({ log }: Readonly<PeerState>): string[] {
  return log
    .flatMap(each => each.descriptor.classes)
    .flatMap(({ needs, program }) => [...(needs?.config ?? []), ...(program?.config ?? [])])
}

/** Checks the folders and mounts that a change sets. @param values all values after the change @throws InstarError BadInput */
export function assertConfiguredPathsUsable(
  set: ConfigValues,
  values: ConfigValues,
  volumes: Pick<FolderVolumes, 'assertBindable' | 'listPrivateFolders'>
): void {
  volumes.assertBindable(values)
  for (const mount of listOperatorMounts(set).length > 0 ? listOperatorMounts(values) : []) {
    const problem = validateOperatorMount(mount, values, volumes.listPrivateFolders())
    if (problem !== undefined)
      throw new InstarError('BadInput', `The mount at ${mount.to} is not possible, because ${problem}.`)
  }
}

/**
 * Warns when a release changes an environment variable for which the operator has set a value, because the operator's value overrides the
 * change. Checks the running release and all pending releases.
 */
export function listEnvOverrideWarnings(state: Readonly<PeerState>, values: ConfigValues): string[] {
  const { log, lineage } = state
  return [...currentAndPendingUpgrades(state)].flatMap(({ version, upgrade }) => {
    const { program } = upgrade
    if (lineage === undefined || program === undefined || !upgrade.oldClass) return []
    const before = classAtVersion(log, lineage, sourceVersionOf(upgrade, version)).upgrade.program ?? program
    return listProgramProcesses(program).flatMap(process => {
      const old = listProgramProcesses(before).find(each => each.name === process.name)
      return Object.keys(
        collectOperatorVariables({ program, process, values, declaredNames: () => listDeclaredConfigNames(state) })
      )
        .filter(name => old?.env?.[name] !== process.env?.[name])
        .map(
          name =>
            `Version ${version} changes ${name} of ${process.name}, but your own value stays in force: see \`instar service config\`.`
        )
    })
  })
}
