import { open, readFile, rename, rm } from 'node:fs/promises'
import { dirname } from 'node:path'
import { decodeJournal, encodeJournalRecord, ignoreMissingFile, InstarError, type Json } from '@instar/formats'
import { AppendOnlyFile, syncPath, translateDiskErrors, writeSynced } from '@instar/disk'

/** The format number of the entries that this release writes (§16). */
const bodyFormat = 1

export interface RawJournalEntry {
  readonly type: string
  readonly body: Json
}

export class Journal {
  readonly #path: string
  readonly #file: AppendOnlyFile
  #nextSeq: number

  private constructor(
    path: string,
    file: AppendOnlyFile,
    /** The entries that were in the file when it was opened, oldest first. The peer computes its state from them (§11). */
    readonly records: readonly RawJournalEntry[],
    /** Whether an incomplete last record was cut off when the file was opened. */
    readonly torn: boolean,
    nextSeq: number
  ) {
    this.#path = path
    this.#file = file
    this.#nextSeq = nextSeq
  }

  /**
   * Opens or creates the journal. An incomplete last record is discarded. That is safe, because the peer acts on an entry only after it is
   * completely written.
   *
   * @throws InstarError JournalDamaged if a complete record is corrupt; the file is left unchanged
   */
  static async open(path: string): Promise<Journal> {
    // Delete any temporary file left by an interrupted `compact`. The old journal file is still valid.
    await translateDiskErrors(path, () => rm(temporaryPath(path), { force: true }))
    const contents =
      (await translateDiskErrors(path, () => readFile(path).catch(ignoreMissingFile))) ?? new Uint8Array()
    const read = decodeJournal(contents)
    if (read.outcome === 'damaged') {
      throw new InstarError(
        'JournalDamaged',
        `Record ${read.index + 1} of the journal ${path}, at byte ${read.offset}, is damaged (${read.detail}): restore the file from a backup, or start a new peer with an empty data directory.`,
        { detail: { path, record: read.index + 1, offset: read.offset } }
      )
    }
    const file = new AppendOnlyFile(`The journal ${path}`)
    await translateDiskErrors(path, async () => {
      const handle = await open(path, 'a', 0o600)
      if (read.outcome === 'torn') await handle.truncate(read.bytes)
      await syncPath(path)
      await syncPath(dirname(path))
      await file.switchTo(path, handle, read.bytes)
    })
    const records = read.records.map(({ type, body }) => ({ type, body }))
    return new Journal(path, file, records, read.outcome === 'torn', (read.records.at(-1)?.seq ?? 0) + 1)
  }

  /** The size of the file. If it becomes large, the engine calls `compact`. */
  get bytes(): number {
    return this.#file.bytes
  }

  /** Appends entries, and resolves when they are on disk. Concurrent calls are written in call order. @throws InstarError DiskFull */
  append(entries: readonly RawJournalEntry[]): Promise<void> {
    return this.#file.enqueue(async () => {
      await this.#file.append(this.#encode(entries))
      this.#nextSeq += entries.length
    })
  }

  /**
   * Replaces the content of the file by these entries. If the process is killed meanwhile, the file has either the old or the new content.
   */
  compact(entries: readonly RawJournalEntry[]): Promise<void> {
    return this.#file.enqueue(async () => {
      const temporary = temporaryPath(this.#path)
      const encoded = this.#encode(entries)
      await translateDiskErrors(temporary, async () => {
        await rm(temporary, { force: true })
        const next = await open(temporary, 'a', 0o600)
        try {
          await writeSynced(next, encoded)
          await rename(temporary, this.#path)
        } catch (thrown) {
          await next.close()
          await rm(temporary, { force: true })
          throw thrown
        }
        await this.#file.switchTo(this.#path, next, encoded.length)
        this.#nextSeq += entries.length
        await syncPath(dirname(this.#path))
      })
    })
  }

  /** Waits for all earlier operations, and closes the file. */
  close(): Promise<void> {
    return this.#file.close()
  }

  #encode(entries: readonly RawJournalEntry[]): Buffer {
    return Buffer.concat(
      entries.map(({ type, body }, i) =>
        encodeJournalRecord({ seq: this.#nextSeq + i, format: bodyFormat, type, body })
      )
    )
  }
}

function temporaryPath(path: string): string {
  return `${path}.new`
}
