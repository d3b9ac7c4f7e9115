import { basename, extname, resolve } from 'node:path'
import { InstarError } from '@instar/formats'
import { transform } from 'esbuild'
import { createModuleBundle, listOutputImports, runEsbuild, type BuiltBundle } from './build-bundle.js'

/**
 * The package that is left out of a scheduling function's bundle. Peers provide this package, so the bundle contains only the author's own
 * code.
 */
const library = '@instar/scheduler'
/** Maximum size of a scheduling function. It is small because signers read all the code, and peers load it for each evaluation. */
const bytesMax = 64 * 1024

/**
 * Builds the bundle of a scheduling function. The returned `code` is formatted and not minified, because signers must read it. Equal
 * sources always give the same bundle id, in any folder.
 *
 * @throws InstarError BundleBuildFailed
 */
export async function buildScheduleBundle(module: string): Promise<BuiltBundle & { readonly code: string }> {
  const source = resolve(module)
  const refused = (problem: string): InstarError =>
    new InstarError('BundleBuildFailed', `The scheduling function ${source} ${problem}.`)
  const built = await runEsbuild(source, {
    external: [library],
    minifyIdentifiers: false,
    keepNames: false,
    lineLimit: 0
  })
  const foreign = listOutputImports(built).find(({ path }) => path !== library)
  if (foreign !== undefined)
    throw refused(`imports ${foreign.path}, but it runs without Node's modules, files and network: remove the import`)
  // Refuse CommonJS modules, because the compiler would write their paths into the bundle.
  const [commonJs] = Object.entries(built.metafile.inputs).find(([, { format }]) => format === 'cjs') ?? []
  if (commonJs !== undefined) throw refused(`uses the CommonJS module ${commonJs}: use only ES modules`)
  // Format the code again. The first compiler pass minified white space in order to drop comments, which contain local paths.
  const { code } = await transform(built.outputFiles[0]?.text ?? '')
  const bytes = Buffer.from(code)
  if (bytes.byteLength > bytesMax)
    throw refused(`has ${bytes.byteLength} bytes with its imports, and the limit is ${bytesMax}: import less`)
  return { ...createModuleBundle(toScheduleEntryName(source), bytes), code }
}

/** Returns the name that the module of a scheduling function has in its bundle. */
export function toScheduleEntryName(module: string): string {
  return `${basename(module, extname(module)).replace(/[^\w.-]/g, '-')}.mjs`
}
