import { rmSync } from 'node:fs'
import { basename, join, resolve } from 'node:path'
import type { ProgramFiles } from '@instar/bundler'
import { InstarError, listFolderVolumes, omitUndefined, type Program } from '@instar/formats'
import type { AuthorImageOptions, ImageBuildContext } from '@instar/images'
import { createTemporaryFolder } from '@instar/node/control'
import type { BuiltProgram } from '@instar/planner'
import { interruptedExitCode } from '../exit-code.js'
import { isFolderOrArchive } from '../files.js'
import { passphraseEnvVariable, type Io } from '../io.js'
import type { ProgramCliSettings } from '../options/program.js'
import { assertNoSecrets, listUnusedVolumes } from './build-program.js'
import { applyProgramSettings } from './program-folder.js'
import { collectMigrationStepFiles } from './step-files.js'

/** The code that a command-line argument names, and its kind. `path` is absolute, or is the address of an image. */
export interface SourceArgument {
  readonly kind: 'module' | 'folder' | 'image' | 'compose'
  readonly path: string
}

/** Determines whether a command-line argument names a module, a folder, an image or a compose file. */
export async function classifySourceArgument(argument: string, cwd: string): Promise<SourceArgument> {
  const path = argument.startsWith('docker://') ? argument : resolve(cwd, argument)
  if (!argument.startsWith('docker://') && /\.[cm]?[jt]s$/.test(path) && !isFolderOrArchive(path))
    return { kind: 'module', path }
  if (!argument.startsWith('docker://') && /\.ya?ml$/.test(path)) return { kind: 'compose', path }
  const { isImageReference } = await import('@instar/images')
  if (await isImageReference(path)) return { kind: 'image', path }
  return { kind: isFolderOrArchive(path) ? 'folder' : 'module', path }
}

/**
 * Runs `use` with a temporary folder for the files of container images. The folder is created on first use, and removed afterwards, even
 * after Ctrl-C.
 */
export async function withImageWorkspace<T>(io: Io, use: (workplace: ImageBuildContext) => Promise<T>): Promise<T> {
  let [folder, count, unsubscribe] = ['', 0, (): void => undefined]
  const remove = (): void => {
    if (folder !== '') rmSync(folder, { recursive: true, force: true, maxRetries: 3 })
  }
  const newPath = (): string => {
    if (folder === '') {
      folder = createTemporaryFolder('instar-image-')
      process.once('exit', remove)
      unsubscribe = io.onInterrupt(() => io.exit(interruptedExitCode))
    }
    return join(folder, String(++count))
  }
  try {
    const env = { ...process.env, ...io.env, [passphraseEnvVariable]: undefined }
    return await use({ newPath, env, progress: text => io.line(text) })
  } finally {
    remove()
    process.off('exit', remove)
    unsubscribe()
  }
}

/** The inputs for building a program from images: the command-line settings and the previous release. */
export interface ImageProgramInit {
  readonly given: ProgramCliSettings
  readonly earlier?: Program | undefined
  readonly workplace: ImageBuildContext
  /** The values of `--public`: paths that may be published although they look like secrets. */
  readonly public?: readonly string[]
  /** The folders with keys and with the peer's data, which a release must never contain. */
  readonly privateFolders: readonly string[]
}

/**
 * Builds a program from an image or a compose file. The program inherits the settings that the author chose explicitly for an earlier
 * release. It does not inherit settings that were read from the earlier release's image.
 *
 * @throws InstarError `BadInput`, `BundleBuildFailed`
 */
export async function buildProgramFromImages(source: SourceArgument, init: ImageProgramInit): Promise<BuiltProgram> {
  const { path } = source
  const { earlier, workplace, privateFolders } = init
  const { buildComposeProgram, buildImageProgram } = await import('@instar/images')
  const { run, ready, endpoints, config, readyMs, stopMs, ...others } = init.given
  const chosen = resolveImageChoices(source, omitUndefined({ run, ready, endpoints, config, readyMs, stopMs }), earlier)
  const build = source.kind === 'compose' ? buildComposeProgram : buildImageProgram
  const { privatePaths = [], ...built } = await build(path, { chosen, earlier, workplace, privateFolders })
  assertNoSecrets({ bundles: [{ source: `the mounts of ${basename(path)}`, privatePaths }] }, init.public)
  const { migrations, onUpgrade, settled, overlap, afterRestore, rehearse, replicated, caughtUp, caughtUpMs } =
    earlier ?? {}
  const volumes = { ...built.program.volumes, ...earlier?.volumes }
  const program = applyProgramSettings(path, others, {
    ...built.program,
    ...omitUndefined({
      migrations,
      onUpgrade,
      settled,
      overlap,
      afterRestore,
      rehearse,
      replicated,
      caughtUp,
      caughtUpMs
    }),
    ...(Object.keys(volumes).length > 0 && { volumes }),
    ...(Object.keys(chosen).length > 0 && { chosen })
  })
  const known = listFolderVolumes({ volumes })
  const mistyped = listUnusedVolumes(program).find(name => !known.includes(name))
  if (mistyped === undefined) return { ...built, program, steps: collectMigrationStepFiles(program, built.bundles) }
  const advice =
    known.length === 0 ? `mount it, or pass {${mistyped}} to the program` : `choose from ${known.join(', ')}`
  throw new InstarError('BadInput', `--volume names ${mistyped}, but ${basename(path)} has no such volume: ${advice}.`)
}

/**
 * Builds only the bundles of a program from a folder or from images, so that they can be compared with the bundles of a proposed or
 * published version.
 */
export async function buildProgramBundles(
  source: SourceArgument,
  workplace: ImageBuildContext
): Promise<readonly ProgramFiles[]> {
  const { readProgramFiles } = await import('@instar/bundler')
  if (source.kind === 'folder') return [await readProgramFiles(source.path)]
  const { buildComposeProgram, buildImageProgram } = await import('@instar/images')
  const build = source.kind === 'compose' ? buildComposeProgram : buildImageProgram
  // Pass a dummy command, because an image may have no command of its own. The command does not affect the bundle.
  const chosen = { run: ['true'] }
  return (await build(source.path, { chosen, earlier: undefined, workplace, privateFolders: [] })).bundles
}

function resolveImageChoices(
  { kind, path }: SourceArgument,
  given: AuthorImageOptions,
  earlier: Program | undefined
): AuthorImageOptions {
  const all = { ...extractInheritedChoices(earlier), ...given }
  if (kind === 'compose') {
    if ((given.run ?? given.endpoints ?? given.config) === undefined)
      return omitUndefined({ ready: all.ready, readyMs: all.readyMs, stopMs: all.stopMs })
    throw new InstarError(
      'BadInput',
      `A compose file takes no --endpoint, no --config and no command after --: write them into ${path}.`
    )
  }
  if (earlier?.processes === undefined && earlier?.name === undefined) return all
  throw new InstarError(
    'BadInput',
    `${path} is one image, but the last release has named processes: release a compose file with all of them.`
  )
}

/**
 * Returns the author's settings that a container image inherits from an earlier release. If the earlier release was a folder, the folder's
 * commands and ports are dropped, because they do not apply to an image.
 */
function extractInheritedChoices(earlier: Program | undefined): AuthorImageOptions {
  if (earlier === undefined || earlier.image !== undefined) return earlier?.chosen ?? {}
  const { ready, config, readyMs, stopMs } = earlier
  return omitUndefined({
    ready: typeof ready === 'string' && ready !== 'port' ? ready : undefined,
    config,
    readyMs,
    stopMs
  })
}
