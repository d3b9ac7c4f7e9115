import type { FileHandle } from 'node:fs/promises'
import { InstarError } from '@instar/formats'
import pLimit from 'p-limit'
import { toDiskError, translateDiskErrors } from './disk-errors.js'
import { writeSynced } from './durable-file.js'

/**
 * An append-only file. A successful write is fully on disk, and a failed write leaves no bytes behind. Operations run in call order.
 * {@link switchTo} continues in another file.
 */
export class AppendOnlyFile {
  readonly #name: string
  /** The path of the current file. Empty before the first call of {@link switchTo}. */
  path = ''
  /** The size of the file, counting only writes that have succeeded. */
  bytes = 0
  #handle: FileHandle | undefined
  /** Whether a failed write may have left bytes at the end of the file. */
  #isTorn = false
  #isClosed = false
  readonly #serialize = pLimit(1)

  /** @param name - the name for error messages, such as "The journal" */
  constructor(name: string) {
    this.#name = name
  }

  /** Runs an operation after all earlier ones. @throws InstarError if the file is closed, or if the disk or the operation fails */
  enqueue(operation: () => Promise<void>): Promise<void> {
    return this.#serialize(async () => {
      if (this.#isClosed) throw new InstarError('Stopped', `${this.#name} is closed.`)
      await this.#removeFailedWrite()
      await operation()
    })
  }

  /**
   * Appends bytes, and waits until they are on disk. Call it only inside {@link enqueue}. @throws InstarError DiskFull,
   * DataDirectoryDamaged, Stopped
   */
  async append(bytes: Uint8Array): Promise<void> {
    if (this.#handle === undefined) throw new InstarError('Stopped', `${this.#name} is not open.`)
    try {
      await writeSynced(this.#handle, bytes)
    } catch (thrown) {
      this.#isTorn = true
      // If the truncation fails too, the next operation retries it.
      await this.#removeFailedWrite().catch(() => undefined)
      throw toDiskError(this.path, thrown)
    }
    this.bytes += bytes.length
  }

  /**
   * Continues with another file. That file must be open for appending, and `bytes` is the size of its valid data. Call this only inside
   * {@link enqueue}, or before the first operation.
   */
  async switchTo(path: string, handle: FileHandle, bytes: number): Promise<void> {
    const before = this.#handle
    this.#handle = handle
    this.path = path
    this.bytes = bytes
    await before?.close()
  }

  /** Waits for all earlier operations, and closes the file. Later operations are refused. */
  async close(): Promise<void> {
    await this.#serialize(() => undefined)
    this.#isClosed = true
    await this.#handle?.close()
    this.#handle = undefined
  }

  /**
   * Truncates the file to remove a failed write. After a failed flush, the bytes of that write cannot be trusted, because the kernel may
   * report them as written although they were lost. All earlier writes were flushed successfully, so the file is consistent again once the
   * last write is removed.
   */
  async #removeFailedWrite(): Promise<void> {
    const handle = this.#handle
    if (!this.#isTorn || handle === undefined) return
    await translateDiskErrors(this.path, () => writeSynced(handle, () => handle.truncate(this.bytes)))
    this.#isTorn = false
  }
}
