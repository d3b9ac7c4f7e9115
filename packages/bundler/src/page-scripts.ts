import { realpathSync } from 'node:fs'
import { basename, dirname, join, relative, resolve, sep } from 'node:path'
import { build, type OutputFile, type Plugin } from 'esbuild'
import { createSourceReporterPlugin, toBuildFailedError, type BuildBundleInit } from './build-bundle.js'
import { createImportRestrictionPlugin, listInstarModuleFolders } from './project-files.js'

interface PageScriptsInit extends Omit<BuildBundleInit, 'outDir'> {
  /** The absolute path of the assets. */
  readonly root: string
  /** The scripts that the pages load, such as `/app.ts`. */
  readonly sources: readonly string[]
  /**
   * The common prefix of the URLs by which the compiled files refer to each other. Without it, each script contains all its imports and
   * images, because a service worker must know the name of each file.
   */
  readonly prefix: string | undefined
}

const copiedTypes = 'avif eot gif ico jpeg jpg otf png svg ttf wasm webp woff woff2'.split(' ')

/** Whether a path names a TypeScript or JSX file, which must be compiled before a browser can run it. */
export function isScriptSource(path: string): boolean {
  return /\.([cm]?ts|[jt]sx)$/i.test(path)
}

/**
 * Bundles scripts for the browser, and returns the files by the paths of their URLs. `/app.ts` becomes `/app.ts.js`, and the stylesheets
 * that it imports become `/app.ts.css`. The author's `tsconfig.json` applies, because it names the library for JSX.
 *
 * @throws InstarError BundleBuildFailed
 */
export async function compilePageScripts(init: PageScriptsInit): Promise<Map<string, Buffer>> {
  const { root, sources, prefix, forDebugger = false } = init
  if (sources.length === 0) return new Map()
  const entry = resolve(init.entry)
  const { outputFiles } = await build({
    absWorkingDir: realpathSync(dirname(entry)),
    entryPoints: sources.map(path => ({ in: join(root, path), out: path.slice(1) })),
    outdir: root,
    write: false,
    bundle: true,
    splitting: prefix !== undefined,
    format: 'esm',
    platform: 'browser',
    target: 'es2022',
    jsx: 'automatic',
    minify: !forDebugger,
    sourcemap: forDebugger && 'inline',
    // Keep licence comments inline. If the compiler collected them at the end of a file, it would add local paths.
    legalComments: 'inline',
    publicPath: prefix ?? '',
    chunkNames: 'chunk.[hash]',
    loader: Object.fromEntries(copiedTypes.map(type => [`.${type}`, prefix === undefined ? 'dataurl' : 'file'])),
    nodePaths: listInstarModuleFolders(),
    plugins: [keepAbsoluteUrls, createImportRestrictionPlugin(entry), createSourceReporterPlugin(init.onSource)],
    logLevel: 'silent'
  }).catch((cause: unknown) => {
    throw toBuildFailedError(root, cause)
  })
  return numberChunks(root, outputFiles)
}

/** Leaves absolute paths such as `/logo.svg` unresolved. In a page they are URLs, not files on the author's machine. */
const keepAbsoluteUrls: Plugin = {
  name: 'keep-absolute-urls',
  setup: each =>
    each.onResolve({ filter: /^\// }, ({ kind, path }) => {
      if (kind === 'entry-point') return undefined
      return isScriptSource(path) ? { errors: [{ text: `Import ${path} by a relative path` }] } : { external: true }
    })
}

/**
 * Replaces the hashes in the names of chunks with numbers. The compiler's hashes also depend on the paths of packages, so the names would
 * differ between machines.
 */
function numberChunks(root: string, outputs: readonly OutputFile[]): Map<string, Buffer> {
  const numbers = new Map(outputs.map(({ path }, i) => [basename(path), `${i}`.padStart(8, '0')]))
  const rename = (text: string): string =>
    text.replace(/chunk\.(\w{8})\.(?:js|css)/g, (name, hash: string) => name.replace(hash, numbers.get(name) ?? hash))
  return new Map(
    outputs.map(file => [
      rename(`/${relative(root, file.path).replaceAll(sep, '/')}`),
      Buffer.from(file.path.endsWith('.js') ? rename(file.text) : file.contents)
    ])
  )
}
