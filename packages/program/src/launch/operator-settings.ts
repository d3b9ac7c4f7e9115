// The environment variables and bind mounts that an operator adds to a release with `instar service config` and `instar service mount`. The
// peer stores them under these names:
//
//   NAME, env.<process>.NAME                              a variable for all processes, or for one
//   mount.<name>, mount.<process>.<name>=/from:/to[:rw]   a further file or folder
//   env._file.NAME=/path/.env                             the file from which NAME was imported

import { existsSync, lstatSync, readlinkSync, realpathSync, statSync } from 'node:fs'
import { basename, dirname, join, resolve } from 'node:path'
import {
  configKeyPrefixForEnvFilePath,
  InstarError,
  isComposeProgram,
  listProgramProcesses,
  type ProcessPlan,
  type Program,
  type ProgramEnvFields,
  type ProgramPlan,
  receivesImportedEnvValue
} from '@instar/formats'
import { isInsideFolder, resolveRealPath } from '@instar/disk'
import { extractProcessName, listOperatorMounts, type OperatorMount } from '@instar/driver'
import { listPathAliases, resolvePathInRoot, type Launcher } from '@instar/sandbox'
import type { ConfigValues } from '@instar/simulator-runtime'

interface ProcessConfigContext {
  readonly program: Pick<Program, 'config'> & ProgramEnvFields
  readonly process: Pick<ProcessPlan, 'name' | 'env'>
  readonly values: ConfigValues
  /** Lists the names of the configuration values that any version declares. */
  readonly declaredNames?: (() => readonly string[]) | undefined
}

/**
 * Returns the environment variables that the operator has set for a process. If the authors declare a value in any version, it is not
 * passed to all processes, but only where the authors use it.
 */
export function collectOperatorVariables({
  program,
  process,
  values,
  declaredNames
}: ProcessConfigContext): Record<string, string> {
  const declared = [...program.config, ...(declaredNames?.() ?? []).filter(name => process.env?.[name] === undefined)]
  const isPassed = (name: string): boolean => {
    const file = values[configKeyPrefixForEnvFilePath + name]
    if (file === undefined || !isComposeProgram(program)) return !declared.includes(name)
    return !program.config.includes(name) && receivesImportedEnvValue(program, process, name, file)
  }
  const forAll = Object.entries(values).filter(([name]) => !name.includes('.') && isPassed(name))
  const forOne = Object.entries(values).filter(
    ([name]) => name.startsWith('env.') && extractProcessName(name) === process.name
  )
  return Object.fromEntries([...forAll, ...forOne].map(([name, value]) => [name.replace(/.*\./, ''), value]))
}

/**
 * Returns why a mount is impossible and how to fix it, or undefined if the mount is valid.
 * @param closed the folders of the peer and its keys, which no mount may overlap
 */
export function validateOperatorMount(
  { from }: OperatorMount,
  values: ConfigValues,
  closed: readonly string[],
  writable: readonly string[] = []
): string | undefined {
  if (!existsSync(from)) return `${from} does not exist: create it, or mount its disk`
  const paths = [from, realpathSync.native(from)]
  const shown = closed
    .flatMap(listPathAliases)
    .find(each => paths.some(path => isInsideFolder(each, path) || isInsideFolder(path, each)))
  if (shown !== undefined) return `${from} overlaps with ${shown}: name a path outside it`
  // The path must not lead through a folder that the service can write. Otherwise the service could replace a part of the path with a
  // symbolic link to any other path.
  const open = [
    ...closed,
    ...writable,
    ...listOperatorMounts(values).flatMap(each => (each.isWritable ? each.from : []))
  ]
  const outer = open
    .flatMap(each => [each, resolveRealPath(each)])
    .find(each => [...paths, ...listTraversedPaths(from)].some(path => path !== each && isInsideFolder(each, path)))
  return outer && `${from} leads through ${outer}, which the service can change: mount only the outer folder`
}

/** Lists each folder and symbolic link that Linux traverses when it resolves an existing path. */
function listTraversedPaths(path: string): string[] {
  if (path === '/') return []
  const step = join(resolveRealPath(dirname(path)), basename(path))
  const further = lstatSync(step).isSymbolicLink() ? listTraversedPaths(resolve(dirname(step), readlinkSync(step))) : []
  return [...listTraversedPaths(dirname(path)), step, ...further]
}

/**
 * Checks that the operator's mounts are compatible with the program.
 * @throws InstarError BadInput if the peer has no sandbox, or if a mount would put a file over a folder of an image, or a folder over a
 *   file
 */
export async function assertMountsCompatible(
  job: { program: ProgramPlan; folderOf: (bundle: string) => Promise<string>; launcher: Pick<Launcher, 'sandbox'> },
  values: ConfigValues
): Promise<void> {
  const [first] = job.launcher.sandbox === undefined ? listOperatorMounts(values) : []
  if (first)
    throw new InstarError(
      'BadInput',
      `The mount at ${first.to} needs the sandbox, which this peer lacks: leave it out.`
    )
  for (const process of listProgramProcesses(job.program).filter(each => each.image))
    for (const { from, to } of listOperatorMounts(values, process.name)) {
      const root = await job.folderOf(process.bundle)
      const paths = [from, root + resolvePathInRoot(root, to)].filter(each => existsSync(each))
      const [own, covered = own] = paths.map(each => (statSync(each).isDirectory() ? 'folder' : 'file'))
      const message = `${from} is a ${own}, but ${to} is a ${covered} in ${process.name}: choose another path.`
      if (own !== covered) throw new InstarError('BadInput', message)
    }
}

/** Serializes all configuration values, variables and mounts that a process uses. If the result changes, the process must restart. */
export function serializeProcessConfig(reader: ProcessConfigContext & { readonly process: ProcessPlan }): string {
  const { program, process, values } = reader
  const text = JSON.stringify([process.run, process.env, process.ready])
  const secrets = Object.values(process.image?.container?.secrets ?? {})
  const reads = (name: string): boolean =>
    !process.image || secrets.includes(name) || new RegExp(`\\{${name}\\b`).test(text)
  return JSON.stringify([
    program.config.filter(reads).map(name => values[name]),
    collectOperatorVariables(reader),
    listOperatorMounts(values, process.name)
  ])
}

/** Returns the name of the machine's time zone and its zoneinfo file, which many images lack. Undefined for UTC. */
export function findMachineTimeZone(): { readonly name: string; readonly file: string } | undefined {
  const linked = /\/zoneinfo\/(.+)/.exec(resolveRealPath('/etc/localtime'))?.[1]
  const name = process.env['TZ'] ?? linked ?? new Intl.DateTimeFormat().resolvedOptions().timeZone
  const file = `/usr/share/zoneinfo/${name}`
  return !/^$|UTC$/.test(name) && existsSync(file) ? { name, file } : undefined
}
