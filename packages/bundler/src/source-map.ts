// A bundle ends in a source map (ECMA-426) that covers only the author's own files. Installed packages are left out for two reasons. Their
// paths and their own source maps differ between machines, and a map that covered them would be larger than the bundle.

import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { unescape } from 'node:querystring'
import { pathToFileURL } from 'node:url'
import { decode, encode, type SourceMapSegment } from '@jridgewell/sourcemap-codec'
import type { Metafile, Plugin } from 'esbuild'

/**
 * Turns the compiler's source map into a comment for the last line of a bundle. The paths in the map are relative to the author's module.
 *
 * @param debuggedFolder the folder of the author's module. If given, the map contains this folder's path and the text of the source files
 */
export function toSourceMapComment(compiled: string, metafile: Metafile, debuggedFolder?: string): string {
  const whole = JSON.parse(compiled) as { sources: string[]; mappings: string }
  const sources = listAuthorFiles(metafile)
  const indexes = whole.sources.map(url => sources.indexOf(unescape(url)))
  let wasOwn = false
  const keepOwn = ([at, source = -1, line = 0, column = 0]: SourceMapSegment): SourceMapSegment[] => {
    const index = indexes[source] ?? -1
    const isEnd = wasOwn
    wasOwn = index >= 0
    if (wasOwn) return [[at, index, line, column]]
    return isEnd ? [[at]] : []
  }
  // Append an empty line, because Node misreads a map whose last segment has no source.
  const mappings = encode([...decode(whole.mappings).map(line => line.flatMap(keepOwn)), []])
  const forDebugger = debuggedFolder !== undefined && {
    sourceRoot: `${pathToFileURL(debuggedFolder).href}/`,
    sourcesContent: sources.map(path => readFileSync(join(debuggedFolder, path), 'utf8'))
  }
  const map = JSON.stringify({ version: 3, sources, names: [], mappings, ...forDebugger })
  return `//# sourceMappingURL=data:application/json;base64,${Buffer.from(map).toString('base64')}\n`
}

const sourceMapCommentPattern = /^\/\/# sourceMappingURL=data:application\/json;base64,(\S+)\n(?![^])/m

/** Lists the author's own files in a bundle, by their paths relative to the author's module. */
export function listBundledAuthorFiles(code: string): string[] {
  const [, encoded] = sourceMapCommentPattern.exec(code) ?? []
  return encoded === undefined
    ? []
    : (JSON.parse(Buffer.from(encoded, 'base64').toString()) as { sources: string[] }).sources
}

/** Returns the parts of a bundle that come from the author's own files. Returns the whole code if it has no source map. */
export function extractAuthorCode(code: string): string {
  const [, encoded] = sourceMapCommentPattern.exec(code) ?? []
  if (encoded === undefined) return code
  const { mappings } = JSON.parse(Buffer.from(encoded, 'base64').toString()) as { mappings: string }
  const segments = decode(mappings)
  let [own, isOwn] = ['', false]
  // The compiler counts these four characters as line breaks.
  for (const [i, line] of code
    .slice(0, -encoded.length)
    .split(/\r\n|[\n\r\u2028\u2029]/)
    .entries()) {
    let from = 0
    for (const segment of segments[i] ?? []) {
      if (isOwn) own += line.slice(from, segment[0])
      from = segment[0]
      isOwn = segment.length > 1
    }
    if (isOwn) own += `${line.slice(from)}\n`
  }
  return own
}

/**
 * An esbuild plugin that ignores the source maps of already compiled input files, because another copy of the project may lack those maps,
 * and would then build a different bundle.
 */
export const ignoreInputSourceMapsPlugin: Plugin = {
  name: 'without-input-maps',
  setup: build =>
    build.onLoad({ filter: /\.[cm]?js$/, namespace: 'file' }, ({ path, with: attributes }) => {
      if (isInstalled(path) || 'type' in attributes) return undefined
      return { contents: readFileSync(path, 'utf8').replace(/\n\/\/# sourceMappingURL=\S+\s*$/, '\n'), loader: 'js' }
    })
}

function isInstalled(path: string): boolean {
  return path.split(/[/\\]/).includes('node_modules')
}

/** Lists the author's own files: the entry module, and the files that it imports directly or indirectly without going through a package. */
function listAuthorFiles({ inputs, outputs }: Metafile): string[] {
  const files = new Set(Object.values(outputs).flatMap(each => each.entryPoint ?? []))
  for (const file of files)
    for (const { path, original = '', with: attributes } of inputs[file]?.imports ?? [])
      if (/^[.#]/.test(original) && attributes === undefined && !isInstalled(path)) files.add(path)
  return [...files]
}
