import { omitUndefined, type Program, validateProgram } from '@instar/formats'
import type { ClassDefinition, UpgradeDefinition } from '@instar/simulator-runtime'

/**
 * The settings of an external program, as declared in the author's module. `folders` maps each platform to a folder, relative to the
 * module.
 */
export type ProgramMetadata = Omit<Program, 'files' | 'processes'> & {
  readonly folders: Folders
  readonly processes?: Readonly<Record<string, ProcessMetadata>>
}

type Folders = Readonly<Record<string, string>>
type ProcessMetadata = Omit<NonNullable<Program['processes']>[string], 'files'> & { readonly folders?: Folders }

/**
 * Reads the settings of a class that runs as an external program, including the upgrade's migration commands. Returns undefined for other
 * classes.
 *
 * @throws TypeError if the settings are invalid
 */
export function extractProgramMetadata(
  { program }: Partial<ClassDefinition>,
  upgrade: Partial<UpgradeDefinition> = {}
): ProgramMetadata | undefined {
  const migrations = omitUndefined({
    migrate: commandOf(upgrade.transform),
    reverse: commandOf(upgrade.reverse?.transform)
  })
  if (program === undefined) {
    if (Object.keys(migrations).length === 0) return undefined
    throw new TypeError('`migrate` runs a command of the new program, but `to` is not a program (defineProgram)')
  }
  const settings = { ...program, ...migrations }
  // The program's bundles are not built yet, so validate the settings with a placeholder bundle id.
  const withIds = (folders: Folders) => ({
    files: Object.fromEntries(Object.keys(folders).map(platform => [platform, '0'.repeat(64)]))
  })
  const problem = validateProgram(replaceFiles(settings, withIds))
  if (problem !== undefined) throw new TypeError(`its program is not valid: ${problem}`)
  return replaceFiles(settings, folders => ({ folders })) as ProgramMetadata
}

interface WithFiles {
  readonly files?: string | Folders
  readonly processes?: Readonly<Record<string, WithFiles>>
}

/** Replaces the `files` setting of a program, and of each of its processes, with the result of `replace`. */
function replaceFiles({ files, processes, ...others }: WithFiles, replace: (folders: Folders) => object): object {
  const folders = typeof files === 'string' ? { any: files } : { ...files }
  if (Object.values<unknown>(folders).some(folder => typeof folder !== 'string'))
    throw new TypeError('the `files` of its program must be the path of a folder, or one such path for each platform')
  const further = Object.entries(processes ?? {}).map(([name, each]) => [name, replaceFiles(each, replace)] as const)
  return {
    ...others,
    ...(files !== undefined && replace(folders)),
    ...(processes !== undefined && { processes: Object.fromEntries(further) })
  }
}

function commandOf(transform: object | undefined): unknown {
  return transform !== undefined && 'command' in transform ? transform.command : undefined
}
