// Writes and reads a mirror as one plain tar file. The reader never unpacks the archive, so a malicious link or path in it cannot reach any
// other file.

import { createReadStream } from 'node:fs'
import { stat, writeFile } from 'node:fs/promises'
import { text } from 'node:stream/consumers'
import { pipeline } from 'node:stream/promises'
import { InstarError, messageOf } from '@instar/formats'
import { replaceFileAtomically, translateDiskErrors } from '@instar/disk'
import { extract, pack, type Header } from 'tar-stream'

/** The offset and length of one file's content inside a tar file. */
export interface FileByteRange {
  readonly start: number
  readonly size: number
}

/**
 * Limits the memory for the list of files in a tar file. Each entry counts as the length of its name plus `entryOverheadBytes`, so about a million
 * files fit.
 */
const listBytesMax = 256 * 1024 * 1024
const entryOverheadBytes = 128
const legacyFormatMagic = 'instar-offline '

/** Writes a tar file atomically. Each entry maps a name either to its content, or to the path of a file with that content. */
export function writeTar(file: string, entries: ReadonlyMap<string, Uint8Array | string>): Promise<void> {
  const archive = pack()
  const addAll = async (): Promise<void> => {
    for (const [name, source] of entries) {
      const size = typeof source === 'string' ? (await stat(source)).size : source.byteLength
      await pipeline(typeof source === 'string' ? createReadStream(source) : [source], archive.entry({ name, size }))
    }
    archive.finalize()
  }
  const write: Parameters<typeof replaceFileAtomically>[1] = handle => {
    addAll().catch((thrown: unknown) => archive.destroy(thrown as Error))
    return pipeline(archive, chunks => writeFile(handle, chunks as AsyncIterable<Buffer>))
  }
  return translateDiskErrors(file, () => replaceFileAtomically(file, write, 0o644))
}

/** Lists the ordinary files of an untrusted tar file by name. @throws InstarError OfflineFileInvalid */
export async function listTarFiles(file: string): Promise<ReadonlyMap<string, FileByteRange>> {
  const files = new Map<string, FileByteRange>()
  try {
    if ((await text(createReadStream(file, { end: legacyFormatMagic.length - 1 }))) === legacyFormatMagic)
      throw new InstarError(
        'OfflineFileInvalid',
        `${file} has the format of Instar 0.3 or older: export it again with this release.`
      )
    const archive = extract()
    // Ignoring the error here is safe, because the loop below throws the same error.
    pipeline(createReadStream(file), archive).catch(() => undefined)
    let listBytes = 0
    for await (const content of archive) {
      const { name, type, size, byteOffset } = content.header as Header & { readonly byteOffset: number }
      if ((listBytes += entryOverheadBytes + name.length) > listBytesMax) throw new Error('it has too many entries')
      if (type === 'file') files.set(name.replace(/^\.\//, ''), { start: byteOffset, size })
      content.resume()
    }
    // An export writes the timestamp last. So this check also detects a tar file that was truncated between two entries.
    if (!files.has('metadata/timestamp.json')) throw new Error('it has no timestamp')
    return files
  } catch (cause) {
    if (cause instanceof InstarError) throw cause
    const message = `${file} cannot be read as an export (${messageOf(cause)}): copy or export it again.`
    throw new InstarError('OfflineFileInvalid', message, { detail: { path: file }, cause })
  }
}
