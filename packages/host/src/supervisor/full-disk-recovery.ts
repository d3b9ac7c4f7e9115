import { computeBackoffMs, type ErrorCode, type InstarError } from '@instar/formats'
import { computeDiskReserveBytes, measureFreeDiskBytes } from '@instar/disk'

export interface FullDiskRecoveryInit {
  /** A directory on the same disk as the state. */
  readonly directory: string
  /** Returns an error if the running host can no longer write its state. */
  readonly broken: () => InstarError | undefined
  /** Runs when a new host could probably write the state again. */
  readonly onRoom: () => void
  /** Returns monotonic milliseconds. */
  readonly now: () => number
  /** Whether the disk has enough free space to open and write a state. */
  readonly hasRoom?: (directory: string) => Promise<boolean>
}

const retryBackoff = { retryMinMs: 2000, retryMaxMs: 60_000 }

/**
 * Replaces a host process whose disk was full. After a failed write, LevelDB refuses all writes until another process opens the state.
 *
 * Waits for free disk space and then calls `onRoom` to start a new host, so the operator need not restart the peer. If writes still fail,
 * for example because of a quota, retries with backoff.
 */
export class FullDiskRecovery {
  readonly #init: FullDiskRecoveryInit
  #attempt = 1
  #triedAt = -Infinity
  #pollTimer: NodeJS.Timeout | undefined

  constructor(init: FullDiskRecoveryInit) {
    this.#init = init
  }

  handleWriteFailure(): void {
    if (this.#init.now() - this.#triedAt > retryBackoff.retryMaxMs) this.#attempt = 1
    if (this.#pollTimer === undefined) this.#schedulePoll()
  }

  stop(): void {
    clearTimeout(this.#pollTimer)
    this.#pollTimer = undefined
  }

  #schedulePoll(): void {
    this.#pollTimer = setTimeout(() => void this.#poll(), computeBackoffMs(retryBackoff, this.#attempt)).unref()
  }

  // Whether it is worth starting a new host process. After `DiskFull`, it is only if the disk has free space again. After
  // `ProcessNotStarted` (too many open files), it always is, because only a new attempt shows whether the problem is over.
  async #shouldRestartHost(code: ErrorCode | undefined): Promise<boolean> {
    const { hasRoom = hasFreeSpace, directory } = this.#init
    return code === 'ProcessNotStarted' || (code === 'DiskFull' && (await hasRoom(directory).catch(() => false)))
  }

  async #poll(): Promise<void> {
    if (await this.#shouldRestartHost(this.#init.broken()?.code)) {
      this.#triedAt = this.#init.now()
      this.#attempt++
      this.#init.onRoom()
    }
    // Keep checking, because the old host stays in place if the new host fails to start.
    if (this.#pollTimer !== undefined) this.#schedulePoll()
  }
}

async function hasFreeSpace(directory: string): Promise<boolean> {
  const [free, spare] = await Promise.all([measureFreeDiskBytes(directory), computeDiskReserveBytes(directory)])
  return free >= spare
}
