// Compares the variables and mounts that the operator has set with those that the releases declare.

import {
  classAtVersion,
  currentAndPendingUpgrades,
  InstarError,
  listFolderVolumes,
  listProgramProcesses,
  sourceVersionOf,
  type PeerState,
  type ProgramPlan
} from '@instar/core'
import {
  collectOperatorVariables,
  extractProcessName,
  listOperatorMounts,
  validateOperatorMount,
  type FolderVolumes
} from '@instar/program'
import type { ConfigValues } from '@instar/simulator-runtime'

/** Lists the names of the configuration values that any version declares. */
export function listDeclaredConfigNames({ log }: Readonly<PeerState>): string[] {
  return log
    .flatMap(each => each.descriptor.classes)
    .flatMap(({ needs, program }) => [...(needs?.config ?? []), ...(program?.config ?? [])])
}

/** Whether a program has the process, volume or environment variable that a configuration value's name refers to. */
export function isConfigUsedByProgram(name: string, program: ProgramPlan | undefined): boolean {
  const [last, wanted] = [name.replace(/.*\./, ''), extractProcessName(name)]
  if (/^(folder|kept)\./.test(name)) return listFolderVolumes(program).includes(last)
  const processes = (program ? listProgramProcesses(program) : []).filter(each => each.name === (wanted ?? each.name))
  return processes.some(each => name.startsWith('mount.') || each.env?.[last] !== undefined)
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
