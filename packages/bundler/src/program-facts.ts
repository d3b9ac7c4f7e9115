import { defined, flawOfProgram, type Program } from '@instar/core'
import type { ClassDefinition, UpgradeDefinition } from '@instar/simulator-runtime'

/**
 * The settings of an external program, as declared in the author's module. `folders` maps each platform to a folder, relative to the
 * module.
 */
export type ProgramFacts = Omit<Program, 'files'> & { readonly folders: Readonly<Record<string, string>> }

/**
 * Reads the settings of a class that runs as an external program, including the upgrade's migration commands. Returns undefined for other
 * classes.
 *
 * @throws TypeError if the settings are invalid
 */
export function programFacts(
  { program }: Partial<ClassDefinition>,
  upgrade: Partial<UpgradeDefinition> = {}
): ProgramFacts | undefined {
  const migrations = defined({ migrate: commandOf(upgrade.transform), reverse: commandOf(upgrade.reverse?.transform) })
  if (program === undefined) {
    if (Object.keys(migrations).length === 0) return undefined
    throw new TypeError('`migrate` runs a command of the new program, but `to` is not a program (defineProgram)')
  }
  const { files, ...commands } = { ...program, ...migrations }
  const folders = { ...files }
  if (Object.values<unknown>(folders).some(folder => typeof folder !== 'string'))
    throw new TypeError('the `files` of its program must be the path of a folder, or one such path for each platform')
  // The program's bundles are not built yet, so validate the settings with a placeholder bundle id.
  const ids = Object.fromEntries(Object.keys(folders).map(platform => [platform, '0'.repeat(64)]))
  const flaw = flawOfProgram({ ...commands, files: ids })
  if (flaw !== undefined) throw new TypeError(`its program is not valid: ${flaw}`)
  return { ...commands, folders } as ProgramFacts
}

function commandOf(transform: object | undefined): unknown {
  return transform !== undefined && 'command' in transform ? transform.command : undefined
}
