import { declaresEnvFiles, listProgramProcesses, type Program, receivesImportedEnvValue } from '@instar/formats'
import type { ConfigChange } from '@instar/node/control'
import type { ProgramRelease } from './releases.js'

/** The plan for importing a .env file with `--file`: the configuration change, and the variables that are skipped. */
export interface EnvFileImportPlan {
  readonly change: ConfigChange
  /** The variables that are not imported, because Docker Compose would pass them to no service. */
  readonly skipped: readonly string[]
}

/**
 * Plans the import of a .env file. For a release built from a compose file, only the values that the release uses are imported. For any
 * other service, all values are imported.
 * @param releases undefined if the peer does not know its service yet. The peer then stores all values, and selects the needed ones at each
 *   start
 * @param envFile the absolute path of the file
 */
export function planEnvFileImport(
  releases: readonly ProgramRelease[] | undefined,
  values: Readonly<Record<string, string>>,
  envFile: string
): EnvFileImportPlan {
  if (releases === undefined) return { change: { set: values, envFile }, skipped: [] }
  const programs = releases.map(each => each.program)
  if (!programs.some(declaresEnvFiles)) return { change: { set: values }, skipped: [] }
  const uses = (program: Program, name: string): boolean =>
    program.config.includes(name) ||
    (declaresEnvFiles(program) &&
      listProgramProcesses(program).some(each => receivesImportedEnvValue(program, each, name, envFile)))
  // Never skip a name with a dot, such as `database.db`, because it is a setting of Instar itself.
  const skipped = Object.keys(values).filter(name => !name.includes('.') && !programs.some(each => uses(each, name)))
  const set = Object.fromEntries(Object.entries(values).filter(([name]) => !skipped.includes(name)))
  return { change: { set, envFile }, skipped }
}

/**
 * Returns a message that lists the variables of a .env file that were not imported.
 * @param stored the names of the values that the peer already stores
 */
export function describeSkippedEnvValues(skipped: readonly string[], stored: readonly string[] = []): string[] {
  if (skipped.length === 0) return []
  const lines = [
    `Skipped ${skipped.join(', ')}, which the compose file does not take from this file. To set or override a variable anyway, use instar service config --set.`
  ]
  const staying = skipped.filter(name => stored.includes(name))
  if (staying.length > 0) lines.push(`These values were stored earlier, and stay unchanged: ${staying.join(', ')}.`)
  return lines
}
