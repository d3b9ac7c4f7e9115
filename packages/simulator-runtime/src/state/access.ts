import type { ByteKey, ByteKeyRange } from './write-layer.js'
import type { WriteLimits } from './write-limits.js'

/** An iterator that returns database entries in key order, in chunks. An empty chunk marks the end. */
export interface EntryChunkIterator {
  next(count: number): Promise<Array<[key: ByteKey, value: Buffer]>>
  close(): Promise<void>
}

/**
 * Reads and writes the database for one request, one transform or one initialisation. Reads are synchronous because that is faster: a
 * cached LevelDB read blocks the process for 1.5 µs, but a read on another thread takes 13 µs.
 */
export interface StateAccess {
  /** The limits of each new entry. Only a command has them. */
  readonly limits?: WriteLimits | undefined
  /**
   * Returns the value of a key, or `undefined` if the key does not exist.
   * @throws if the request has ended
   */
  read(key: ByteKey): Buffer | undefined
  /**
   * Writes a value. `null` deletes the key.
   * @param isOldRow set for the deletion of an index row. No limit refuses it, so that an entry of any size can be deleted
   * @throws if the state is read-only, or if the command has written too much
   */
  write(key: ByteKey, value: Buffer | null, isOldRow?: boolean): void | Promise<void>
  entries(range: ByteKeyRange, reverse: boolean, limit: number): EntryChunkIterator
  /** Marks the start of an asynchronous operation. The request must not finish until `end` is called. */
  begin(): void
  end(): void
}
