import { createReadStream } from 'node:fs'
import { buffer } from 'node:stream/consumers'
import { InstarError, messageOf } from '@instar/core'
import { assertPrivate } from './private-file.js'

const bytesMax = 8192

/**
 * Reads a passphrase from the first line of a private file.
 *
 * @throws InstarError BadInput if the file cannot be read or is empty, KeyUnsafe if other users can read it
 */
export async function readPassphraseFile(path: string): Promise<string> {
  const text = await readStart(path)
  const [line = ''] = text.split(/\r?\n/, 1)
  if (line === '') {
    throw new InstarError('BadInput', `The passphrase file ${path} is empty: its first line is the passphrase.`, {
      detail: { path }
    })
  }
  return line
}

async function readStart(path: string): Promise<string> {
  try {
    await assertPrivate(path)
    // Read a stream: the file may be a pipe, which has no size and delivers its content in pieces.
    return (await buffer(createReadStream(path, { end: bytesMax - 1 }))).toString('utf8')
  } catch (cause) {
    if (cause instanceof InstarError) throw cause
    throw new InstarError('BadInput', `The passphrase file ${path} cannot be read: ${messageOf(cause)}.`, {
      detail: { path },
      cause
    })
  }
}
