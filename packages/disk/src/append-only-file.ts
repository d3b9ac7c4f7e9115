import type { FileHandle } from 'node:fs/promises'
import { errorCodeOf, InstarError, messageOf } from '@instar/core'
import { toDiskError } from './disk-errors.js'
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
  /** Set when the end of the valid data is unknown. Further appends are refused, because they could land after unreadable bytes. */
  #broken: InstarError | undefined
  #last: Promise<unknown> = Promise.resolve()

  /** @param name - the name for error messages, such as "The journal" */
  constructor(name: string) {
    this.#name = name
  }

  /** Runs an operation after all earlier ones. @throws InstarError if the file is broken or closed, or if the operation throws */
  inOrder(operation: () => Promise<void>): Promise<void> {
    const run = async () => {
      if (this.#broken !== undefined) throw this.#broken
      await operation()
    }
    const result = this.#last.then(run, run)
    this.#last = result.catch(() => undefined)
    return result
  }

  /**
   * Appends bytes, and waits until they are on disk. Call it only inside {@link inOrder}. @throws InstarError DiskFull,
   * DataDirectoryDamaged, Stopped
   */
  async append(bytes: Uint8Array): Promise<void> {
    if (this.#handle === undefined) throw new InstarError('Stopped', `${this.#name} is not open.`)
    try {
      await writeSynced(this.#handle, bytes)
    } catch (thrown) {
      await this.#removePartialWrite(this.#handle, thrown)
      throw toDiskError(this.path, thrown)
    }
    this.bytes += bytes.length
  }

  /**
   * Continues with another file. That file must be open for appending, and `bytes` is the size of its valid data. Call this only inside
   * {@link inOrder}, or before the first operation.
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
    await this.#last
    this.#broken = new InstarError('Stopped', `${this.#name} is closed.`)
    await this.#handle?.close()
    this.#handle = undefined
  }

  async #removePartialWrite(handle: FileHandle, thrown: unknown): Promise<void> {
    try {
      await writeSynced(handle, () => handle.truncate(this.bytes))
      // After an I/O error, refuse further writes until a restart. The file's content is unknown, because the kernel may report lost data
      // as written.
      if (errorCodeOf(thrown) === 'EIO') this.#broken = unknownContent(this.path, thrown)
    } catch {
      // The partial write could not be removed. The peer truncates it at the next startup.
      this.#broken = unknownContent(this.path, thrown)
    }
  }
}

function unknownContent(path: string, cause: unknown): InstarError {
  const message = `A write to ${path} failed, and it is unknown what the disk has stored (${messageOf(cause)}): start the peer again.`
  return new InstarError('DataDirectoryDamaged', message, { detail: { path }, cause })
}
