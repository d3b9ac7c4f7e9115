import { getsImportedValue, listsEnvFiles, processesOf, type Program } from '@instar/core'
import type { ConfigChange } from '@instar/node/control'
import type { ProgramRelease } from './releases.js'

/** What `--file` does with the values of a .env file. */
export interface PlannedImport {
  readonly change: ConfigChange
  /** The names that no service would get under Docker. */
  readonly skipped: readonly string[]
}

/**
 * Selects the values that a release of a compose file uses. Any other service gets all values.
 *
 * @param releases undefined if the peer does not know its service yet. The peer then stores all values, and selects them at each start
 * @param envFile the absolute path of the file
 */
export function planImport(
  releases: readonly ProgramRelease[] | undefined,
  values: Readonly<Record<string, string>>,
  envFile: string
): PlannedImport {
  if (releases === undefined) return { change: { set: values, envFile }, skipped: [] }
  const programs = releases.map(each => each.program)
  if (!programs.some(listsEnvFiles)) return { change: { set: values }, skipped: [] }
  const uses = (program: Program, name: string): boolean =>
    program.config.includes(name) ||
    (listsEnvFiles(program) && processesOf(program).some(each => getsImportedValue(program, each, name, envFile)))
  // A name with a dot is a setting of Instar, such as `database.db`.
  const skipped = Object.keys(values).filter(name => !name.includes('.') && !programs.some(each => uses(each, name)))
  const set = Object.fromEntries(Object.entries(values).filter(([name]) => !skipped.includes(name)))
  return { change: { set, envFile }, skipped }
}

/** Returns the lines that list the skipped names. @param stored the names of the peer's values */
export function describeSkipped(skipped: readonly string[], stored: readonly string[] = []): string[] {
  if (skipped.length === 0) return []
  const lines = [
    `Skipped ${skipped.join(', ')}, which the compose file does not take from this file. To set or override a variable anyway, use instar service config --set.`
  ]
  const staying = skipped.filter(name => stored.includes(name))
  if (staying.length > 0) lines.push(`These values were stored earlier, and stay unchanged: ${staying.join(', ')}.`)
  return lines
}
