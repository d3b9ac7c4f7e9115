import { mkdtempSync, realpathSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, join, resolve } from 'node:path'
import type { ProgramFiles } from '@instar/bundler'
import { defined, foldersOf, InstarError, type Program } from '@instar/core'
import type { Chosen, Workplace } from '@instar/images'
import type { BuiltProgram } from '@instar/planner'
import { interruptedExitCode } from '../exit-code.js'
import { isFolderOrArchive } from '../files.js'
import { passphraseVariable, type Io } from '../io.js'
import type { ProgramSettings } from '../options/program.js'
import { assertNoSecrets, unusedFoldersOf } from './build-program.js'
import { withSettings } from './program-folder.js'
import { stepFilesOf } from './step-files.js'

/** The code that a command-line argument names, and its kind. `path` is absolute, or is the address of an image. */
export interface NamedSource {
  readonly kind: 'module' | 'folder' | 'image' | 'compose'
  readonly path: string
}

/** Determines whether a command-line argument names a module, a folder, an image or a compose file. */
export async function sourceAt(word: string, cwd: string): Promise<NamedSource> {
  const path = word.startsWith('docker://') ? word : resolve(cwd, word)
  if (!word.startsWith('docker://') && /\.[cm]?[jt]s$/.test(path) && !isFolderOrArchive(path))
    return { kind: 'module', path }
  if (!word.startsWith('docker://') && /\.ya?ml$/.test(path)) return { kind: 'compose', path }
  const { isImage } = await import('@instar/images')
  if (await isImage(path)) return { kind: 'image', path }
  return { kind: isFolderOrArchive(path) ? 'folder' : 'module', path }
}

/**
 * Runs `use` with a temporary folder for the files of container images. The folder is created on first use, and removed afterwards, even
 * after Ctrl-C.
 */
export async function withWorkplace<T>(io: Io, use: (workplace: Workplace) => Promise<T>): Promise<T> {
  let [folder, count, forget] = ['', 0, (): void => undefined]
  const remove = (): void => {
    if (folder !== '') rmSync(folder, { recursive: true, force: true, maxRetries: 3 })
  }
  const newPath = (): string => {
    if (folder === '') {
      folder = realpathSync(mkdtempSync(join(tmpdir(), 'instar-image-')))
      process.once('exit', remove)
      forget = io.onInterrupt(() => io.exit(interruptedExitCode))
    }
    return join(folder, String(++count))
  }
  try {
    const env = { ...process.env, ...io.env, [passphraseVariable]: undefined }
    return await use({ newPath, env, progress: text => io.line(text) })
  } finally {
    remove()
    process.off('exit', remove)
    forget()
  }
}

/** The inputs for building a program from images: the command-line settings and the previous release. */
export interface ImagesInit {
  readonly given: ProgramSettings
  readonly earlier?: Program | undefined
  readonly workplace: Workplace
  /** The values of `--public`. */
  readonly public?: readonly string[]
  /** The folders with keys and with the peer's data, which a release must never contain. */
  readonly privateFolders: readonly string[]
}

/**
 * Builds a program from an image or a compose file. The program inherits the settings that the author chose for an earlier release, but not
 * those that came from the earlier image.
 *
 * @throws InstarError `BadInput`, `BundleBuildFailed`
 */
export async function buildImages(source: NamedSource, init: ImagesInit): Promise<BuiltProgram> {
  const { path } = source
  const { earlier, workplace, privateFolders } = init
  const { buildCompose, buildImage } = await import('@instar/images')
  const { run, ready, endpoints, config, readyMs, stopMs, ...others } = init.given
  const chosen = chosenFor(source, defined({ run, ready, endpoints, config, readyMs, stopMs }), earlier)
  const build = source.kind === 'compose' ? buildCompose : buildImage
  const { privatePaths = [], ...built } = await build(path, { chosen, earlier, workplace, privateFolders })
  assertNoSecrets({ bundles: [{ source: `the mounts of ${basename(path)}`, privatePaths }] }, init.public)
  const { migrations, onUpgrade, settled, overlap, afterRestore, rehearse, replicated, caughtUp, caughtUpMs } =
    earlier ?? {}
  const volumes = { ...built.program.volumes, ...earlier?.volumes }
  const program = withSettings(path, others, {
    ...built.program,
    ...defined({ migrations, onUpgrade, settled, overlap, afterRestore, rehearse, replicated, caughtUp, caughtUpMs }),
    ...(Object.keys(volumes).length > 0 && { volumes }),
    ...(Object.keys(chosen).length > 0 && { chosen })
  })
  const known = foldersOf({ volumes })
  const mistyped = unusedFoldersOf(program).find(name => !known.includes(name))
  if (mistyped === undefined) return { ...built, program, steps: stepFilesOf(program, built.bundles) }
  const advice =
    known.length === 0 ? `mount it, or pass {${mistyped}} to the program` : `choose from ${known.join(', ')}`
  throw new InstarError('BadInput', `--volume names ${mistyped}, but ${basename(path)} has no such volume: ${advice}.`)
}

/** Builds only the bundles of a folder or of images, to compare them with a version. */
export async function programFilesAt(source: NamedSource, workplace: Workplace): Promise<readonly ProgramFiles[]> {
  const { readProgramFiles } = await import('@instar/bundler')
  if (source.kind === 'folder') return [await readProgramFiles(source.path)]
  const { buildCompose, buildImage } = await import('@instar/images')
  const build = source.kind === 'compose' ? buildCompose : buildImage
  // Pass a dummy command, because an image may have no command of its own. The command does not affect the bundle.
  const chosen = { run: ['true'] }
  return (await build(source.path, { chosen, earlier: undefined, workplace, privateFolders: [] })).bundles
}

function chosenFor({ kind, path }: NamedSource, given: Chosen, earlier: Program | undefined): Chosen {
  const all = { ...chosenIn(earlier), ...given }
  if (kind === 'compose') {
    if ((given.run ?? given.endpoints ?? given.config) === undefined)
      return defined({ ready: all.ready, readyMs: all.readyMs, stopMs: all.stopMs })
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
 * Returns the author's settings that an image inherits from an earlier release. If that release was a folder, its commands and ports are
 * dropped, because they do not apply to an image.
 */
function chosenIn(earlier: Program | undefined): Chosen {
  if (earlier === undefined || earlier.image !== undefined) return earlier?.chosen ?? {}
  const { ready, config, readyMs, stopMs } = earlier
  return defined({ ready: typeof ready === 'string' && ready !== 'port' ? ready : undefined, config, readyMs, stopMs })
}
