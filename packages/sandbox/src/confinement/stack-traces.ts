import { readFileSync } from 'node:fs'
import { SourceMap, type SourceMapping, type SourceMapPayload } from 'node:module'
import { messageOf } from '@instar/formats'

/** The source location in an author's code at which an error was created. */
export interface SourceMappedStackTrace {
  /** The type and the message of the error. */
  readonly message: string
  /** The URL of the bundle that contains the innermost stack frame of the author's code. */
  readonly url: string
  /** The frames in the author's own files, innermost first, such as `put (store.ts:12:5)`. */
  readonly stack: readonly string[]
}

/** The stack trace limit. Node's default of 10 frames often cuts the trace off inside a library, before the author's first frame. */
const framesMax = 30
const causesMax = 5

/**
 * Makes the stack traces of this process show the author's source files and lines. Node's own source map support would parse every map at
 * startup, and would hide which bundle a frame belongs to.
 *
 * @param isBundle returns whether the module with this URL is an author's bundle
 * @returns a function that finds the source trace of an error, or else of its causes. That function returns undefined if no bundle was on
 *   the stack, and never throws
 */
export function installSourceMappedStackTraces(
  isBundle: (url: string) => boolean
): (thrown: unknown) => SourceMappedStackTrace | undefined {
  const maps = new Map<string, SourceMap | undefined>()
  const traces = new WeakMap<object, Omit<SourceMappedStackTrace, 'message'>>()

  function toFrame(site: NodeJS.CallSite): string | undefined {
    const url = site.getFileName() ?? ''
    if (!isBundle(url)) return undefined
    if (!maps.has(url)) maps.set(url, loadInlineSourceMap(url))
    const entry = maps.get(url)?.findEntry((site.getLineNumber() ?? 1) - 1, (site.getColumnNumber() ?? 1) - 1)
    const { originalSource, originalLine = 0, originalColumn = 0 }: Partial<SourceMapping> = entry ?? {}
    if (originalSource === undefined) return undefined
    const place = `${originalSource}:${originalLine + 1}:${originalColumn + 1}`
    const name = site.getFunctionName()
    return name ? `${name} (${place})` : place
  }

  const format = Error.prepareStackTrace.bind(Error) as (error: Error, frames: readonly unknown[]) => unknown
  Error.stackTraceLimit = framesMax
  Error.prepareStackTrace = (error, sites) => {
    const frames = sites.map(toFrame)
    const url = sites.map(site => site.getFileName() ?? '').find(isBundle)
    if (url !== undefined) traces.set(error, { url, stack: frames.filter(frame => frame !== undefined) })
    return format(
      error,
      sites.map((site, i) => frames[i] ?? site)
    )
  }

  return thrown => {
    try {
      for (let [error, depth] = [thrown, 0]; error instanceof Error && depth < causesMax; depth++) {
        // V8 calls `prepareStackTrace` when the stack is read for the first time.
        const trace = error.stack === undefined ? undefined : traces.get(error)
        if (trace !== undefined) return { ...trace, message: `${error.name}: ${messageOf(error)}` }
        error = error.cause
      }
    } catch {
      // The author's code can throw a value that throws when it is read. Such a value has no trace.
    }
    return undefined
  }
}

function loadInlineSourceMap(url: string): SourceMap | undefined {
  try {
    const code = readFileSync(new URL(url), 'latin1')
    const encoded = code.slice(code.lastIndexOf(',') + 1)
    return new SourceMap(JSON.parse(Buffer.from(encoded, 'base64').toString()) as SourceMapPayload)
  } catch {
    // The bundle's last line contains no valid source map. Stack frames then show positions in the bundle instead of the source files.
    return undefined
  }
}
