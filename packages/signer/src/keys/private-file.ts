import { createReadStream } from 'node:fs'
import { chmod, mkdir, readFile, stat, type FileHandle } from 'node:fs/promises'
import { buffer } from 'node:stream/consumers'
import { errorCodeOf, InstarError, maybeParseJson, messageOf } from '@instar/formats'
import { writeFileSynced } from '@instar/disk'
import type * as z from 'zod'

/** The permission bits of group and others. A private file has none of them. */
const othersMask = 0o077

/** Checks that only the owner can access a file. @throws InstarError KeyUnsafe if group or others can access it */
export async function assertOwnerOnlyAccess(path: string): Promise<void> {
  const { mode } = await stat(path)
  if ((mode & othersMask) === 0) return
  throw new InstarError(
    'KeyUnsafe',
    `${path} is open to other users (mode ${(mode & 0o777).toString(8)}): they may have copied the key. Run chmod go= on it and, if others use this machine, replace the key.`,
    { detail: { path, mode: mode & 0o777 } }
  )
}

/** Creates a directory (mode 0700) and its parents. If the directory already exists, checks that only its owner can access it. */
export async function makePrivateDirectory(path: string): Promise<void> {
  const made = await mkdir(path, { recursive: true, mode: 0o700 })
  // `mkdir` applies the umask to the mode, so set the mode of a new directory explicitly. If the directory already existed, only check its mode.
  if (made === undefined) await assertOwnerOnlyAccess(path)
  else await chmod(path, 0o700)
}

const bytesMax = 8192

/**
 * Reads a passphrase from the first line of a private file.
 *
 * @throws InstarError BadInput if the file cannot be read or is empty, KeyUnsafe if other users can read it
 */
export async function readPassphraseFile(path: string): Promise<string> {
  const text = await readPassphraseText(path)
  const [line = ''] = text.split(/\r?\n/, 1)
  if (line === '') {
    throw new InstarError('BadInput', `The passphrase file ${path} is empty: its first line is the passphrase.`, {
      detail: { path }
    })
  }
  return line
}

async function readPassphraseText(path: string): Promise<string> {
  try {
    await assertOwnerOnlyAccess(path)
    // Use a stream, because the file may be a pipe, which has no size and delivers its content in chunks.
    return (await buffer(createReadStream(path, { end: bytesMax - 1 }))).toString('utf8')
  } catch (cause) {
    if (cause instanceof InstarError) throw cause
    throw new InstarError('BadInput', `The passphrase file ${path} cannot be read: ${messageOf(cause)}.`, {
      detail: { path },
      cause
    })
  }
}

/**
 * Reads the text of a ledger file, which only its owner may access. Returns an empty string if the file does not exist.
 *
 * @throws InstarError BadInput if it cannot be read, KeyUnsafe if other users can access it
 */
export async function readLedgerFile(file: string): Promise<string> {
  try {
    const text = await readFile(file, 'utf8')
    await assertOwnerOnlyAccess(file)
    return text
  } catch (cause) {
    if (errorCodeOf(cause) === 'ENOENT') return ''
    throw cause instanceof InstarError
      ? cause
      : new InstarError('BadInput', `The ledger ${file} cannot be read: ${messageOf(cause)}`, { cause })
  }
}

/**
 * Parses each complete line of a ledger as JSON. Text after the last newline is ignored, because it is a write that a crash interrupted.
 * @param damageMessage completes the message "Line 7 of …" if a line is damaged
 */
export function parseLedgerLines<T>(
  text: string,
  schema: z.ZodType<T>,
  file: string,
  damageMessage: string
): readonly T[] {
  const lines = text.split('\n').slice(0, -1)
  return lines.map((line, i) => {
    const parsed = schema.safeParse(maybeParseJson(line))
    if (parsed.success) return parsed.data
    throw new InstarError('BadInput', `Line ${i + 1} of ${damageMessage}`, { detail: { path: file, line: i + 1 } })
  })
}

/**
 * Appends one line for each value, with the field `format: 1`, and syncs the lines to disk. An incomplete last line is removed first.
 * Creates the file (mode 0600) if it does not exist.
 *
 * @param text - the current content of the file
 */
export async function appendLedgerLines(file: string, text: string, values: readonly object[]): Promise<void> {
  const whole = text.slice(0, text.lastIndexOf('\n') + 1)
  const append = async (handle: FileHandle): Promise<void> => {
    if (whole.length < text.length) await handle.truncate(Buffer.byteLength(whole))
    await handle.appendFile(values.map(each => `${JSON.stringify({ format: 1, ...each })}\n`).join(''))
  }
  await writeFileSynced(file, append, 'a')
}
