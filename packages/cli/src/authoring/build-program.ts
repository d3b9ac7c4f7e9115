import { posix } from 'node:path'
import type { ProgramFiles, ProgramMetadata } from '@instar/bundler'
import {
  endpointsOf,
  formatCount,
  InstarError,
  listDatabaseVolumes,
  listensAtEndpoint,
  listFolderVolumes,
  listProgramProcesses,
  sandboxReleasePath,
  type Program
} from '@instar/formats'
import { claimFileName } from '@instar/driver/files'
import type { BuiltProgram } from '@instar/planner'
import { collectMigrationStepFiles } from './step-files.js'

/**
 * Builds the bundles of a program, without writing any files. Each process that has its own files has one bundle for each platform.
 *
 * @param module the absolute path of the author's module
 * @throws InstarError `BundleBuildFailed`
 */
export async function buildProgram(facts: ProgramMetadata, module: string): Promise<BuiltProgram> {
  const { folders, processes, ...commands } = facts
  const bundles = new Map<string, ProgramFiles>()
  const build = async (ofPlatforms: ProgramMetadata['folders']): Promise<Program['files']> => {
    const files: Record<string, string> = {}
    for (const [platform, folder] of Object.entries(ofPlatforms)) {
      assertKnownPlatform(platform, module)
      const read = await readPublicFiles(folder, module)
      files[platform] = read.bundle
      bundles.set(read.bundle, read)
    }
    return files
  }
  const further: NonNullable<Program['processes']> = {}
  for (const [name, { folders: own, ...process }] of Object.entries(processes ?? {}))
    further[name] = own === undefined ? process : { ...process, files: await build(own) }
  const program = { ...commands, files: await build(folders), ...(processes && { processes: further }) }
  for (const read of bundles.values()) assertCommandsRunnable(program, read, module)
  const hints = [
    ...warnOfMissingDataPlaceholder(program, module),
    ...warnOfUnusedVolumes(program),
    ...[...bundles.values()].flatMap(warnOfBuildFolderPaths)
  ]
  return {
    program,
    bundles: [...bundles.values()],
    steps: collectMigrationStepFiles(program, [...bundles.values()]),
    hints
  }
}

/**
 * Builds a new release of a single-platform program. The release keeps the settings of `earlier`, and takes the files of its main process
 * from `folder`.
 * @throws InstarError `BundleBuildFailed`
 */
export async function buildProgramFromFolder(earlier: Program, folder: string): Promise<BuiltProgram> {
  const read = await readPublicFiles(folder)
  const [platform = 'any'] = Object.keys(earlier.files)
  const program = { ...earlier, files: { [platform]: read.bundle } }
  assertCommandsRunnable(program, read, 'The program')
  return {
    program,
    bundles: [read],
    steps: collectMigrationStepFiles(program, [read]),
    hints: [
      ...warnOfMissingDataPlaceholder(program, folder),
      ...warnOfUnusedVolumes(program),
      ...warnOfPathLikeChecks(program),
      ...warnOfBuildFolderPaths(read)
    ]
  }
}

/** Checks that the commands of every process that uses this bundle are runnable. */
function assertCommandsRunnable(program: Program, read: ProgramFiles, source: string): void {
  const { migrate, reverse, onUpgrade, rehearse, settled } = program
  for (const process of listProgramProcesses(program)) {
    if (!Object.values(process.files).includes(read.bundle)) continue
    const checks = endpointsOf(program).flatMap(each => (listensAtEndpoint(process, each) ? [each.ready] : []))
    const ofProgram = process.isMain
      ? [migrate, reverse, onUpgrade, rehearse, settled, ...listRestoreCommands(program)]
      : []
    for (const command of [process.run, process.ready, ...checks, ...ofProgram])
      if (Array.isArray(command)) assertRunnable(command[0], read, source)
  }
}

/**
 * Returns the commands that save and restore data. The build checks them too, because a missing file would otherwise be noticed only during
 * a rollback.
 */
function listRestoreCommands(program: Pick<Program, 'volumes' | 'afterRestore'>): Array<string[] | undefined> {
  const ofDatabases = listDatabaseVolumes(program).flatMap(([, each]) =>
    each.kind === 'database' ? [each.save, each.restore] : []
  )
  return [program.afterRestore, ...ofDatabases]
}

/** Reads a program's files. Refuses a folder that contains a peer's adopted data, because all members would receive that data in the bundle. */
async function readPublicFiles(folder: string, module?: string): Promise<ProgramFiles> {
  const { readProgramFiles } = await import('@instar/bundler')
  const read = await readProgramFiles(folder, module)
  const claim = read.manifest.files.find(({ path }) => posix.basename(path) === claimFileName)
  if (claim === undefined) return read
  throw new InstarError(
    'BadInput',
    `All files in ${read.source} would be published, including the adopted data in ${posix.join(read.source, claim.path, '..')}: release a folder without it.`
  )
}

/**
 * Refuses files that probably hold secrets. Only the command-line option `--public` can allow such files. A module cannot, because someone
 * other than the user may have written it.
 *
 * @param allowed the values of `--public`: files or folders, relative to the release
 * @throws InstarError BadInput
 */
export function assertNoSecrets(
  built: { readonly bundles: ReadonlyArray<Pick<ProgramFiles, 'source' | 'privatePaths'>> } | undefined,
  allowed: readonly string[] = []
): void {
  for (const { source, privatePaths } of built?.bundles ?? []) {
    const paths = privatePaths.filter(path => !allowed.some(each => `${path}/`.startsWith(posix.join(each, '/'))))
    const [first] = paths
    if (first !== undefined)
      throw new InstarError(
        'BadInput',
        `All files in ${source} would be published, including ${formatFirstPaths(paths)}. A .env file, or a file that only its owner can read, may hold secrets: remove it, or add --public ${first}.`
      )
  }
}

/**
 * Lists the folder volumes that the program never uses. A volume is unused if no process mounts it, and no command or environment variable
 * contains its placeholder `{name}`.
 */
export function listUnusedVolumes(program: Program): string[] {
  const mounts = listProgramProcesses(program).flatMap(each => Object.values(each.image?.mounts ?? {}))
  const text = JSON.stringify(program)
  return listFolderVolumes(program).filter(
    name => !text.includes(`{${name}}`) && mounts.every(each => each.volume !== name)
  )
}

/**
 * Warns of volumes that no command uses. This is not an error, because the program may still reach the volume through a symbolic link in
 * its data folder.
 */
function warnOfUnusedVolumes(program: Program): string[] {
  return listUnusedVolumes(program).map(
    name => `No command uses the volume ${name}. Check its name, or pass {${name}} to the program.`
  )
}

function warnOfBuildFolderPaths({ buildFolders }: ProgramFiles): string[] {
  return [...Map.groupBy(buildFolders, ([, folder]) => folder)]
    .filter(([folder]) => folder !== sandboxReleasePath)
    .map(
      ([folder, files]) =>
        `The build folder ${folder} is named in ${formatFirstPaths(files.map(([path]) => path).sort())}. Peers do not have that folder, and its files are not signed. If the program uses the path, build it for ${sandboxReleasePath}, where the sandbox puts each release.`
    )
}

function formatFirstPaths(paths: readonly string[]): string {
  return paths.slice(0, 3).join(', ') + (paths.length > 3 ? ` and ${formatCount(paths.length - 3, 'more file')}` : '')
}

/**
 * Warns of a `--ready` or `--settled` check that is a single word. Peers run such a word as a command, but the author may have meant an
 * HTTP path and forgotten its leading slash.
 */
function warnOfPathLikeChecks({ ready, settled }: Program): string[] {
  return Object.entries({ ready, settled }).flatMap(([name, check]) => {
    const [word = '', ...rest] = Array.isArray(check) ? check : []
    if (rest.length > 0 || !/^\w/.test(word)) return []
    return `The check --${name} ${word} runs a command. If you mean an HTTP path, write /${word}.`
  })
}

/**
 * Returns a warning if the `run` command lacks the placeholder `{data}`. Without the placeholder, the program cannot find its data
 * directory. The omission is not an error, because some programs store nothing.
 */
function warnOfMissingDataPlaceholder(program: Program, module: string): string[] {
  const words = listProgramProcesses(program).flatMap(({ run, env = {} }) => [...run, ...Object.values(env)])
  if (program.overlap === true || words.some(word => word.includes('{data}'))) return []
  return [
    `The command \`run\` in ${module} does not contain {data}. So the program sees no adopted data, and an upgrade can LOSE files that it writes to its working directory. If it stores data, pass {data} to it.`
  ]
}

/**
 * Matches the platform names that Node reports. Go, Docker and `uname` use other names, such as `amd64` and `aarch64`, which would match no
 * peer.
 */
const platformPattern =
  /^(any|(aix|android|darwin|freebsd|linux|netbsd|openbsd|sunos|win32)-(arm|arm64|ia32|loong64|mips|mipsel|ppc64|riscv64|s390x|x64))$/

function assertKnownPlatform(platform: string, module: string): void {
  if (platformPattern.test(platform)) return
  throw new InstarError(
    'BundleBuildFailed',
    `${module} has files for the unknown platform ${platform}: use the names of Node.js, such as linux-x64, linux-arm64 or darwin-arm64.`
  )
}

/**
 * Checks that a bundled executable such as `./server` can run. Skips system executables such as `python3`, which the peer's machine
 * provides.
 */
function assertRunnable(
  executable: string | undefined,
  { manifest, source: folder }: ProgramFiles,
  module: string
): void {
  if (
    executable !== undefined &&
    /^(\{node\}|[\w.-]+) /.test(executable) &&
    !manifest.files.some(each => each.path === executable)
  )
    throw new InstarError(
      'BundleBuildFailed',
      `${module} runs "${executable}", but commands run without a shell: write each argument as its own string.`
    )
  if (executable === undefined || !/^[^/{]+\/[^{]+$/.test(executable)) return
  const path = posix.normalize(executable)
  if (manifest.links?.some(link => `${path}/`.startsWith(`${link.path}/`)) === true) return
  const file = manifest.files.find(each => each.path === path)
  if (file?.executable === true) return
  const problem =
    file === undefined
      ? `${folder} has no such file: correct the command or \`files\``
      : `the file is not executable: run chmod +x ${folder}/${path}`
  throw new InstarError('BundleBuildFailed', `${module} runs ${executable}, but ${problem}.`)
}
