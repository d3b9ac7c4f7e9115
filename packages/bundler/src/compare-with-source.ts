import { SourceMap, type SourceMapPayload } from 'node:module'
import { existsSync, readFileSync } from 'node:fs'
import { basename, dirname, join, relative, resolve } from 'node:path'
import { compileModule } from './build-bundle.js'
import { excerptAt, codeTokensOf, type Token } from './code-tokens.js'

/** The differences between the code of a bundle and the code that is built from a source. */
export interface SourceDifference {
  /** The author's modules whose code differs. The paths are relative to the folder of the source. */
  readonly modules: readonly string[]
  /** Names and versions of the installed packages whose code differs between the bundle and the local build. */
  readonly packages: readonly string[]
  /** The first difference. Absent if only the names of variables differ. */
  readonly first?: {
    readonly at: string
    readonly inBundle: string
    readonly fromSource: string
  }
}

/**
 * Finds the differences between a bundle and a source that builds to a different bundle id. It never runs the code.
 *
 * @throws InstarError BundleBuildFailed
 */
export async function compareWithSource(bundle: string, entry: string): Promise<SourceDifference> {
  const source = resolve(entry)
  const { code, originOf } = await buildWithOrigins(source)
  const [ours, theirs] = [codeTokensOf(code), codeTokensOf(bundle)]
  const all = textOf(theirs)
  const changed = piecesOf(ours, token => originOf(token).module)
    .filter(({ tokens }) => !all.includes(textOf(tokens)))
    .map(({ module }) => ({ module, package: foreignPackageOf(module, source) }))
  const found = {
    modules: unique(
      changed.flatMap(each => (each.package === undefined ? relative(dirname(source), each.module) : []))
    ),
    packages: unique(changed.flatMap(each => each.package ?? []))
  }
  const at = ours.findIndex((token, i) => token.text !== theirs[i]?.text)
  if (at === -1 && theirs.length === ours.length) return found
  // If the only difference is extra code at the end of the bundle, report the difference at the end of the source.
  const place = at === -1 ? ours.length : at
  const { module, line } = originOf(ours[place] ?? ours.at(-1))
  const inPackage = foreignPackageOf(module, source)
  const file = inPackage === undefined ? relative(dirname(source), module) : `${inPackage}, ${basename(module)}`
  return {
    ...found,
    first: {
      at: `${file}:${line}`,
      inBundle: excerptAt(bundle, theirs, place),
      fromSource: excerptAt(code, ours, place)
    }
  }
}

interface Origin {
  readonly module: string
  readonly line: number
}

/** Builds a source module. Returns the code, and a function that maps each token to its original module and line. */
async function buildWithOrigins(
  source: string
): Promise<{ readonly code: string; readonly originOf: (token: Token | undefined) => Origin }> {
  const { outputFiles } = await compileModule(source, { sourcemap: 'external' })
  const textIn = (end: string): string => outputFiles.find(each => each.path.endsWith(end))?.text ?? ''
  const map = new SourceMap(JSON.parse(textIn('.map')) as SourceMapPayload)
  const originOf = (token: Token | undefined): Origin => {
    const found = token && map.findEntry(token.line, token.column)
    if (found === undefined || !('originalSource' in found)) return { module: source, line: 1 }
    return { module: resolve(dirname(source), found.originalSource), line: found.originalLine + 1 }
  }
  return { code: textIn('.mjs'), originOf }
}

interface Piece {
  readonly module: string
  readonly tokens: Token[]
}

/** Splits tokens by module. A build keeps the code of each module together. */
function piecesOf(tokens: readonly Token[], moduleOf: (token: Token) => string): readonly Piece[] {
  const pieces: Piece[] = []
  for (const token of tokens) {
    const module = moduleOf(token)
    const last = pieces.at(-1)
    if (last?.module === module) last.tokens.push(token)
    else pieces.push({ module, tokens: [token] })
  }
  return pieces
}

function textOf(tokens: readonly Token[]): string {
  return `\n${tokens.map(each => each.text).join('\n')}\n`
}

function unique(texts: readonly string[]): readonly string[] {
  return [...new Set(texts)]
}

/** Returns the name and version of the npm package that contains a module, or undefined for the author's own package. */
function foreignPackageOf(module: string, source: string): string | undefined {
  const found = packageOf(dirname(module))
  return found === packageOf(dirname(source)) ? undefined : found
}

function packageOf(folder: string): string | undefined {
  const manifest = join(folder, 'package.json')
  if (existsSync(manifest)) {
    const { name, version } = JSON.parse(readFileSync(manifest, 'utf8')) as { name?: string; version?: string }
    if (name !== undefined) return `${name} ${version ?? ''}`.trim()
  }
  return dirname(folder) === folder ? undefined : packageOf(dirname(folder))
}
