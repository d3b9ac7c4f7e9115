import { parseEnv } from 'node:util'
import { InstarError } from '@instar/core'
import { configNamePattern } from '@instar/node/control'

/** Matches an empty line, a comment or NAME=value. A quoted value can span several lines. */
const entryPattern =
  /[ \t]*(?:(?:export )?([\w.]+)[ \t]*=[ \t]*(?:(?:"[^"]*"|'[^']*'|`[^`]*`)[ \t]*|[^\s"'`#][^\n#]*)?)?(?:#[^\n]*)?\n/gy

/**
 * Parses a .env file. Checks each entry first, because Node's `parseEnv` silently skips malformed lines.
 *
 * @throws InstarError BadInput, with the number of the first malformed line. The error omits the line's text, which may be a secret.
 */
export function parseEnvFile(content: string): Record<string, string> {
  const text = `${content.replaceAll('\r\n', '\n')}\n`
  const values: Record<string, string> = {}
  let parsedLength = 0
  for (const [entry, name] of text.matchAll(entryPattern)) {
    if (name !== undefined) {
      if (!configNamePattern.test(name)) break
      values[name] = parseEnv(entry.replace(/^[^=]*=[ \t]*/, 'value=')).value ?? ''
    }
    parsedLength += entry.length
  }
  if (parsedLength === text.length) return values
  const line = text.slice(0, parsedLength).split('\n').length
  throw new InstarError(
    'BadInput',
    `Nothing was changed, because line ${line} is malformed: write NAME=value, and close any quotes. A name begins with a letter, and has at most 64 letters, digits and underscores.`
  )
}
