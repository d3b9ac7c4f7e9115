import type { BuiltBundle } from '@instar/bundler'
import { InstarError, omitUndefined, type Program, seemsToUseNoPort, validateProgram } from '@instar/formats'
import { isInsideFolder, resolveRealPath } from '@instar/node/control'
import { generatedProgramClassName, type BuiltClass, type BuiltProgram } from '@instar/planner'
import type { ProgramCliSettings } from '../options/program.js'
import { inspectClassBundle } from './build-class.js'
import { buildProgramFromFolder } from './build-program.js'

// An author can release a program as a plain folder, without writing a module. Instar then generates the module for version 1. That module
// declares no routes, so the peer forwards every request to the program. If a later release is also a plain folder, it inherits the module
// and the settings of the version that it replaces.

/** Returns the bundle of the module that Instar generates for a program without routes. Its bundle id is the same in all networks. */
export async function buildGeneratedModuleBundle(): Promise<BuiltBundle> {
  const { createModuleBundle } = await import('@instar/bundler')
  const code = `export default { instar: 'class', format: 1, contract: { name: '${generatedProgramClassName}', methods: {} }, implementation: class {}, directory: {} }\n`
  return createModuleBundle('program.mjs', new TextEncoder().encode(code))
}

/** Builds the class for version 1 of a new network from a program's folder. @throws InstarError `BadInput`, `BundleBuildFailed` */
export async function buildClassFromFolder(folder: string, given: ProgramCliSettings): Promise<BuiltClass> {
  return buildClassFromProgram(await buildProgramFromFolder(resolveProgramSettings(folder, given), folder), folder)
}

/** Builds the class for version 1 of a new network from a built program. */
export async function buildClassFromProgram(builtProgram: BuiltProgram, source: string): Promise<BuiltClass> {
  const { built, facts } = await inspectClassBundle(await buildGeneratedModuleBundle(), source)
  const hints = seemsToUseNoPort(builtProgram.program) ? [workerHint] : []
  return { built, facts, builtProgram, source, hints: [...builtProgram.hints, ...hints] }
}

const workerHint =
  'The command does not contain {port}. Peers restart the program until it listens on the port in $PORT. If it is a worker, add --endpoint none. If it has a fixed port, add --endpoint port:http:<number>.'

/**
 * Merges the settings of a program. The command line (`given`) overrides the settings of an earlier release, and these override the
 * defaults.
 * @throws InstarError BadInput
 */
export function resolveProgramSettings(folder: string, given: ProgramCliSettings, earlier?: Program): Program {
  const defaults = { run: [], ready: 'port', config: [], files: { any: '0'.repeat(64) } } satisfies Program
  const base = {
    ...defaults,
    ...(earlier?.image === undefined ? earlier : withoutImageSettings(earlier, folder, given))
  }
  const platforms = Object.keys(base.files)
  if (platforms.length > 1)
    throw createProgramBuildError(
      folder,
      `it needs one folder for each of ${platforms.join(', ')}, so release a module that lists them (defineProgram)`
    )
  return applyProgramSettings(folder, given, base)
}

/**
 * Returns the settings that a program in a folder inherits if the earlier release was a container image. It omits the image's processes,
 * commands and ports, because they do not apply to a folder.
 */
function withoutImageSettings(
  { chosen, volumes, overlap, migrations, onUpgrade }: Program,
  folder: string,
  { run }: ProgramCliSettings
): Partial<Program> {
  if (run === undefined)
    throw createProgramBuildError(folder, 'the last release was an image, so add -- and the command of this folder')
  return omitUndefined({
    volumes,
    overlap,
    migrations,
    onUpgrade,
    config: chosen?.config,
    readyMs: chosen?.readyMs,
    stopMs: chosen?.stopMs
  })
}

/** Applies the settings of the command line to a program, and checks the result. @throws InstarError BadInput */
export function applyProgramSettings(source: string, given: ProgramCliSettings, base: Program): Program {
  // Merge the new volumes with those of the earlier release. Otherwise adding a volume would silently remove the earlier volumes from
  // rollbacks and backups.
  const volumes = given.volumes && { volumes: { ...base.volumes, ...given.volumes } }
  const { settled, overlap, migrations = 'none', onUpgrade = ['none'], ...others } = { ...base, ...given, ...volumes }
  // Omit the settings that are turned off. An older Instar may not know these settings, and can then still read the release.
  const program: Program = {
    ...others,
    ...(settled !== undefined && settled !== 'none' && { settled }),
    ...(overlap === true && { overlap }),
    ...(migrations !== 'none' && { migrations }),
    ...(onUpgrade.join() !== 'none' && { onUpgrade })
  }
  const problem = validateProgram(program) ?? validatePlaceholders(program)
  if (problem !== undefined) throw createProgramBuildError(source, problem)
  return program
}

function createProgramBuildError(source: string, problem: string): InstarError {
  return new InstarError('BadInput', `The program in ${source} cannot be built: ${problem}.`)
}

function validatePlaceholders(program: Program): string | undefined {
  const { settled, onUpgrade, config, endpoints = {} } = program
  // For an image, check only the commands that the author has specified. The commands built into the image may use braces for something
  // other than placeholders.
  const { run, ready } = program.image === undefined ? program : (program.chosen ?? {})
  const names = [run, ready, settled, onUpgrade, ...Object.values(endpoints).map(each => each.ready)]
    .flat()
    .flatMap(word => word?.match(/(?<=(?<![$%{])\{)[A-Z][A-Z0-9_]+(?=\})/g) ?? [])
  const missing = names.find(name => !config.includes(name))
  return missing === undefined ? undefined : `its command uses {${missing}}, so add --config ${missing}`
}

/** Whether `inner` is `folder` itself or a path inside it. Both paths are absolute, and need not exist. */
export function isSameOrInsideFolder(folder: string, inner: string): boolean {
  return isInsideFolder(resolveRealPath(folder), resolveRealPath(inner))
}

/** Checks that a program's folder contains none of these private folders, because a bundle is public. @throws InstarError BadInput */
export function assertNoPrivateFolderInside(folder: string, privateFolders: readonly string[]): void {
  const inside = privateFolders.find(each => isSameOrInsideFolder(folder, each))
  if (inside === undefined) return
  throw new InstarError(
    'BadInput',
    `All files in ${folder} would be published, including ${inside}: keep keys and data outside the program's folder.`
  )
}
