import { readFile, type FileHandle } from 'node:fs/promises'
import { errorCodeOf, InstarError, maybeParseJson, messageOf } from '@instar/core'
import type * as z from 'zod'
import { writeFileSynced } from '@instar/disk'
import { assertPrivate } from './private-file.js'

/**
 * Reads a private file that consists of lines. The text is empty if the file does not exist.
 *
 * @throws InstarError BadInput if it cannot be read, KeyUnsafe if other users can access it
 */
export async function readLineFile(file: string): Promise<string> {
  try {
    const text = await readFile(file, 'utf8')
    await assertPrivate(file)
    return text
  } catch (cause) {
    if (errorCodeOf(cause) === 'ENOENT') return ''
    throw cause instanceof InstarError
      ? cause
      : new InstarError('BadInput', `The ledger ${file} cannot be read: ${messageOf(cause)}`, { cause })
  }
}

/**
 * Parses all complete lines. Text after the last newline is ignored, because a crash cut it off.
 *
 * @param flaw completes the message "Line 7 of …" if a line is damaged
 */
export function parseLines<T>(text: string, schema: z.ZodType<T>, file: string, flaw: string): readonly T[] {
  const lines = text.split('\n').slice(0, -1)
  return lines.map((line, i) => {
    const parsed = schema.safeParse(maybeParseJson(line))
    if (parsed.success) return parsed.data
    throw new InstarError('BadInput', `Line ${i + 1} of ${flaw}`, { detail: { path: file, line: i + 1 } })
  })
}

/**
 * Appends one line for each value, with the field `format: 1`, and syncs the lines to disk. An incomplete last line is removed first.
 * Creates the file (mode 0600) if it does not exist.
 *
 * @param text - the current content of the file
 */
export async function appendLines(file: string, text: string, values: readonly object[]): Promise<void> {
  const whole = text.slice(0, text.lastIndexOf('\n') + 1)
  const append = async (handle: FileHandle): Promise<void> => {
    if (whole.length < text.length) await handle.truncate(Buffer.byteLength(whole))
    await handle.appendFile(values.map(each => `${JSON.stringify({ format: 1, ...each })}\n`).join(''))
  }
  await writeFileSynced(file, append, 'a')
}
