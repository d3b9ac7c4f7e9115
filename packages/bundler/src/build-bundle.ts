import { existsSync, readFileSync, realpathSync } from 'node:fs'
import { isBuiltin } from 'node:module'
import { basename, dirname, extname, resolve } from 'node:path'
import { build, type BuildFailure, type BuildOptions, type BuildResult, type Plugin } from 'esbuild'
import { bundleBytesMax, encodeBundleManifest, InstarError } from '@instar/formats'
import { draftGapName } from '@instar/simulator-runtime/derive'
import { writeBundle, type Bundle } from './bundle-files.js'
import { computeNativeSha256, createSingleFileManifest } from './file-hashes.js'
import { createImportRestrictionPlugin, listInstarModuleFolders } from './project-files.js'
import { createProtoModulesPlugin } from './proto-modules.js'
import { ignoreInputSourceMapsPlugin, toSourceMapComment } from './source-map.js'

export interface BuildBundleInit {
  /** The author's module, in TypeScript or JavaScript. Its default export is a class or an upgrade. */
  readonly entry: string
  /** If given, the bundle is also written to this folder, as `manifest.json` and `files/`. */
  readonly outDir?: string
  /**
   * If true, variables keep their names, and the source map contains the path of the author's folder and the source text. Do not publish
   * such a bundle.
   */
  readonly forDebugger?: boolean
  /** Called with the path of each file before the compiler reads it, even if the build then fails. */
  readonly onSource?: (path: string) => void
}

export interface BuiltBundle extends Bundle {
  /** The path of the author's module in the bundle, as listed in the descriptor. */
  readonly entry: string
}

/**
 * Builds one ES module from an author's module and everything that it imports, including Instar's own authoring functions. So the bundle
 * runs on peers without installed packages. Equal sources always give the same bundle id, in any folder.
 *
 * @throws InstarError BadInput if the module does not exist, and BundleBuildFailed with the first errors of the compiler
 */
export async function buildBundle(init: BuildBundleInit): Promise<BuiltBundle> {
  const source = resolve(init.entry)
  const built = await compileModule(source, init)
  const textOf = (ending: string): string => built.outputFiles.find(({ path }) => path.endsWith(ending))?.text ?? ''
  const debuggedFolder = init.forDebugger === true ? realpathSync(dirname(source)) : undefined
  const bytes = new TextEncoder().encode(
    textOf('.mjs') + toSourceMapComment(textOf('.map'), built.metafile, debuggedFolder)
  )
  if (bytes.byteLength > bundleBytesMax)
    throw new InstarError(
      'BundleBuildFailed',
      `The bundle of ${source} has ${bytes.byteLength} bytes, but peers accept at most ${bundleBytesMax}.`
    )
  // Use `.mjs`, which Node always loads as an ES module. The module type of a `.js` file depends on `package.json` files in parent folders.
  const bundle = createModuleBundle(`${basename(source, extname(source))}.mjs`, bytes)
  if (init.outDir !== undefined) await writeBundle(init.outDir, bundle)
  return bundle
}

/** Makes a bundle of one module. @param others further files, by their paths */
export function createModuleBundle(entry: string, bytes: Uint8Array, others: Bundle['files'] = new Map()): BuiltBundle {
  const files = new Map([[entry, bytes] as const, ...others].sort(([a], [b]) => (a < b ? -1 : 1)))
  const manifest = { format: 1, files: [...files].flatMap(file => createSingleFileManifest(...file).files) } as const
  const manifestBytes = encodeBundleManifest(manifest)
  return { bundle: computeNativeSha256(manifestBytes), manifest, manifestBytes, entry, files }
}

type CompilerOutput = BuildResult<{ write: false; metafile: true }>

/** Compiles the module at the absolute path `source`. @throws InstarError BadInput, BundleBuildFailed */
async function compileModule(source: string, { forDebugger, onSource }: BuildBundleInit): Promise<CompilerOutput> {
  const mapped: BuildOptions = {
    sourcemap: 'external',
    sourcesContent: false,
    plugins: [
      createProtoModulesPlugin(source, onSource),
      createSourceReporterPlugin(onSource),
      ignoreInputSourceMapsPlugin
    ],
    minifyIdentifiers: forDebugger !== true,
    // The compiler replaces only an undeclared name, so an author's own constant or string of this name does not count.
    define: { [draftGapName]: JSON.stringify(gapMarker) }
  }
  let built = await runEsbuild(source, mapped)
  // CommonJS packages load built-in modules with `require`, which ES modules lack. So define `require` in the bundle.
  if (listOutputImports(built).some(each => each.kind === 'require-call'))
    built = await runEsbuild(source, { ...mapped, banner: { js: requireBanner } })
  assertNoNativeCode(source, built)
  assertNoExternalImports(source, built)
  assertNoDraftGaps(source, built)
  return built
}

const gapMarker = 'instar-unfinished-draft'

/** Refuses an upgrade from `instar upgrade draft` that the author has not finished. A gap in a converter would otherwise fail only at a peer. */
function assertNoDraftGaps(source: string, built: CompilerOutput): void {
  if (!built.outputFiles.some(each => each.text.includes(gapMarker))) return
  const lines = readFileSync(source, 'utf8').split('\n')
  const index = lines.findIndex(line => line.replace(/\/\/.*/, '').includes(draftGapName))
  throw new InstarError(
    'BundleBuildFailed',
    `${source}${index < 0 ? '' : `:${index + 1}`} is not finished: replace each ${draftGapName} with your code.`
  )
}

/** Returns a plugin that passes the path of each source file to `onSource`. */
export function createSourceReporterPlugin(onSource: BuildBundleInit['onSource']): Plugin {
  return {
    name: 'report-sources',
    setup: each =>
      each.onLoad({ filter: /./, namespace: 'file' }, ({ path }) => {
        onSource?.(path)
        return undefined
      })
  }
}

/** Defines `require` in an ES module, for the CommonJS packages in it. */
export const requireBanner =
  "import{createRequire as createRequire_}from'node:module';const require=createRequire_(import.meta.url);"

/** The compiler options that bundles and specifications share. */
export function createBaseCompilerOptions(source: string): BuildOptions {
  return {
    absWorkingDir: dirname(source),
    entryPoints: [basename(source)],
    bundle: true,
    format: 'esm',
    platform: 'node',
    // Members of 0.5.0 run these bundles too, and they may have Node 22.
    target: 'node22',
    // Ignore the author's compiler options, because they would change the code.
    tsconfigRaw: { compilerOptions: {} },
    nodePaths: listInstarModuleFolders(),
    logLevel: 'silent'
  }
}

/** Runs the compiler. `options` override the defaults, which suit class bundles. @throws InstarError BadInput, BundleBuildFailed */
export async function runEsbuild(source: string, options: BuildOptions): Promise<CompilerOutput> {
  if (!existsSync(source)) throw new InstarError('BadInput', `There is no module ${source} to build: check its path.`)
  try {
    return await build({
      ...createBaseCompilerOptions(source),
      charset: 'utf8',
      legalComments: 'none',
      // Remove comments and shorten names. Both can contain local paths, which would make the bundle id depend on the author's folder.
      minifyWhitespace: true,
      minifyIdentifiers: true,
      keepNames: true,
      // Short lines make the positions in stack traces useful.
      lineLimit: 160,
      ...options,
      plugins: [createImportRestrictionPlugin(source), ...(options.plugins ?? [])],
      outfile: 'bundle.mjs',
      write: false,
      metafile: true
    })
  } catch (cause) {
    throw toBuildFailedError(source, cause)
  }
}

export function listOutputImports(built: CompilerOutput) {
  return Object.values(built.metafile.outputs).flatMap(output => output.imports)
}

function assertNoExternalImports(source: string, built: CompilerOutput): void {
  const foreign = listOutputImports(built).find(each => each.external === true && !isBuiltin(each.path))
  if (foreign !== undefined)
    throw new InstarError(
      'BundleBuildFailed',
      `${source} imports ${foreign.path}, which cannot be put into the bundle: a bundle has to contain everything that it needs.`,
      { detail: { import: foreign.path } }
    )
}

/** Matches packages that load native code at run time. The compiler cannot detect such native code. */
const nativeLoader = /(?:^|\/)node_modules\/(?:node-gyp-build|bindings|prebuild-install|@mapbox\/node-pre-gyp)\//

function assertNoNativeCode(source: string, built: CompilerOutput): void {
  const inputs = Object.entries(built.metafile.inputs)
  const native = inputs.find(([, input]) => input.imports.some(each => nativeLoader.test(each.path)))
  if (native !== undefined) throw createNativeCodeError(source, native[0])
}

function createNativeCodeError(source: string, path: string): InstarError {
  return new InstarError(
    'BundleBuildFailed',
    `${source} imports native code (${path}): a bundle must run on every platform, so it may contain only JavaScript.`,
    { detail: { import: path } }
  )
}

/**
 * Returns the source lines that the compiler rejected, each followed by a line that marks the error's position. Returns an empty list for
 * other errors.
 */
export function formatBuildErrorExcerpts(thrown: unknown): string[] {
  return extractCompilerErrors(thrown)
    .slice(0, 5)
    .flatMap(({ location: at }) =>
      at === null || at.lineText.length > 200
        ? []
        : [
            `${String(at.line).padStart(6)} │ ${at.lineText}`,
            `       │ ${' '.repeat(at.column)}${'^'.repeat(at.length || 1)}`
          ]
    )
}

/** Returns the absolute paths of the relative imports that a failed build of `entry` has not found. */
export function listMissingImports(thrown: unknown, entry: string): string[] {
  return extractCompilerErrors(thrown).flatMap(({ text, location }) => {
    const [, path] = /^Could not resolve "(\..*)"$/.exec(text) ?? []
    return path === undefined || location === null
      ? []
      : [resolve(realpathSync(dirname(entry)), dirname(location.file), path)]
  })
}

function extractCompilerErrors(thrown: unknown): BuildFailure['errors'] {
  const { errors = [] } = ((thrown instanceof InstarError ? thrown.cause : undefined) ?? {}) as Partial<BuildFailure>
  return errors
}

/** Converts a failure of the compiler into an error that lists its first messages. */
export function toBuildFailedError(source: string, cause: unknown): InstarError {
  const errors = (cause as Partial<BuildFailure>).errors ?? []
  const native = errors.find(error => error.text.includes('".node"'))
  if (native !== undefined)
    return createNativeCodeError(source, /"?([^\s"]+\.node)"?/.exec(native.text)?.[1] ?? 'a .node file')
  const texts = errors.slice(0, 5).map(error => {
    const at = error.location
    return at === null ? error.text : `${at.file}:${at.line}:${at.column}: ${error.text}`
  })
  return new InstarError('BundleBuildFailed', `${source} does not build: ${texts.join('; ') || String(cause)}`, {
    detail: { errors: texts },
    cause
  })
}
