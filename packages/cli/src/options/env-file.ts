import { createReadStream } from 'node:fs'
import { resolve } from 'node:path'
import { parseEnv } from 'node:util'
import { InstarError, messageOf } from '@instar/formats'
import { configNamePattern, configValueLengthMax } from '@instar/node/control'
import type { Io } from '../io.js'

/** Matches an empty line, a comment or NAME=value. A quoted value can span several lines. A `#` inside a word does not start a comment. */
const entryPattern =
  /[ \t]*(?:(?:export )?([\w.]+)[ \t]*=[ \t]*(?:(?:"[^"]*"|'[^']*'|`[^`]*`)[ \t]*|[^\s"'`#][^\n#]*)?)?(?:(?<!\S)#[^\n]*)?\n/gy

/**
 * Parses a .env file. Checks each entry first, because Node's `parseEnv` silently skips malformed lines, and cuts a password at `#`.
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
    `Nothing was changed, because line ${line} is malformed: write NAME=value, put a value with # between quotes, and close any quotes. A name begins with a letter, and has at most 64 letters, digits and underscores.`
  )
}

/** Returns the values of a .env file, or of standard input for `-`. @throws InstarError BadInput */
export async function loadEnvFileValues(io: Io, file: string): Promise<Record<string, string>> {
  const values = parseEnvFile(await readTextFileOrStdin(io, file))
  if (Object.keys(values).length > 0) return values
  throw new InstarError('BadInput', 'The input contains no values: write one NAME=value on each line.')
}

/** Reads a file, or standard input for `-`. @throws InstarError BadInput */
export async function readTextFileOrStdin(io: Io, file: string): Promise<string> {
  const decoder = new TextDecoder('utf-8', { fatal: true })
  let text = ''
  try {
    for await (const part of file === '-' ? io.input() : createReadStream(resolve(io.cwd, file))) {
      text += decoder.decode(part as Uint8Array, { stream: true })
      if (text.length > configValueLengthMax) throw new Error(`it has more than ${configValueLengthMax} characters`)
    }
    return text + decoder.decode()
  } catch (cause) {
    throw new InstarError(
      'BadInput',
      `${file === '-' ? 'Standard input' : file} cannot be read as text: ${messageOf(cause)}.`,
      { cause }
    )
  }
}
