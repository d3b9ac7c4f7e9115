import { existsSync } from 'node:fs'
import { dirname, resolve } from 'node:path'
import { build, type BuildFailure, type Plugin } from 'esbuild'
import { InstarError, messageOf } from '@instar/formats'
import { createBaseCompilerOptions, requireBanner } from './build-bundle.js'
import { createImportRestrictionPlugin } from './project-files.js'

/** Leaves `@instar/check` out of the built module, because the specification and the checker must share one instance of that package. */
const externalCheckPackagePlugin: Plugin = {
  name: 'check-kit',
  setup: build => {
    build.onResolve({ filter: /^@instar\/check$/ }, () => ({
      path: import.meta.resolve('@instar/check'),
      external: true
    }))
  }
}

/**
 * Builds one ES module from an author's specification file. The module runs only on this machine and is not part of any bundle.
 *
 * @throws InstarError BundleBuildFailed, with the first error of the compiler
 */
export async function buildSpecification(entry: string, outFile: string): Promise<void> {
  const source = resolve(entry)
  if (!existsSync(source)) throw new InstarError('BundleBuildFailed', `There is no specification ${source}.`)
  await buildLocalModule(source, outFile)
}

/**
 * Builds a module that runs only on this machine, and may import `@instar/check`.
 *
 * @param contents the code to build instead of the file `source`. It may import the same files as `source`
 * @throws InstarError BundleBuildFailed, with the first error of the compiler
 */
export async function buildLocalModule(source: string, outFile: string, contents?: string): Promise<void> {
  try {
    await build({
      ...createBaseCompilerOptions(source),
      ...(contents !== undefined && {
        entryPoints: [],
        stdin: { contents, resolveDir: dirname(source) },
        banner: { js: requireBanner }
      }),
      plugins: [externalCheckPackagePlugin, createImportRestrictionPlugin(source)],
      outfile: outFile
    })
  } catch (cause) {
    const [first] = (cause as Partial<BuildFailure>).errors ?? []
    const where = first?.location ?? undefined
    const what = first === undefined ? messageOf(cause) : first.text
    const place = where === undefined ? '' : `${where.file}:${where.line}:${where.column}: `
    throw new InstarError('BundleBuildFailed', `${source} does not build: ${place}${what}`, { cause })
  }
}
