import { statfsSync } from 'node:fs'
import { statfs } from 'node:fs/promises'
import { formatSize, InstarError } from '@instar/formats'

/** Returns how many bytes this process can still write to the disk of a folder. */
type MeasureFreeSpace = (folder: string) => Promise<number>

export interface FreeSpaceMonitorInit {
  readonly folder: string
  readonly leaveFreeBytes: number
  /** Runs once, when less than `leaveFreeBytes` is free. */
  readonly onShort: (error: InstarError) => void
  readonly freeSpace?: MeasureFreeSpace
}

const checkIntervalMs = { min: 5, max: 500 }
/** An upper bound on how fast a task can write. The monitor uses it to schedule its next check before the free space can run out. */
const bytesPerMsMax = 4_000_000
const mebibyte = 1024 * 1024

/** Monitors free disk space during an optional task, such as a rehearsal, so that the task can be stopped before the disk is full. */
export class FreeSpaceMonitor {
  readonly #init: FreeSpaceMonitorInit
  #timer: NodeJS.Timeout | undefined

  constructor(init: FreeSpaceMonitorInit) {
    this.#init = init
    this.#timer = setTimeout(() => void this.#check(), checkIntervalMs.min)
  }

  /** Checks that enough space stays free after a write of this size. @throws InstarError DiskFull */
  async assertFreeSpace(bytes: number, what: string): Promise<void> {
    const { freeSpace = measureFreeDiskBytes, folder, leaveFreeBytes } = this.#init
    const free = await freeSpace(folder)
    if (free < bytes + leaveFreeBytes)
      throw this.#diskFullError(`${what} needs ${formatSize(bytes)} and ${formatSize(free)} are free`)
  }

  stop(): void {
    clearTimeout(this.#timer)
    this.#timer = undefined
  }

  async #check(): Promise<void> {
    const { freeSpace = measureFreeDiskBytes, folder, leaveFreeBytes } = this.#init
    // If the free space cannot be measured, let the task continue. At worst, the disk fills up and the task's writes fail.
    const free = await freeSpace(folder).catch(() => Infinity)
    if (this.#timer === undefined) return
    const safeMs = Math.min(checkIntervalMs.max, checkIntervalMs.min + (free - leaveFreeBytes) / bytesPerMsMax)
    if (free < leaveFreeBytes) this.#init.onShort(this.#diskFullError(`only ${formatSize(free)} are free`))
    else this.#timer = setTimeout(() => void this.#check(), safeMs)
  }

  #diskFullError(why: string): InstarError {
    const { folder, leaveFreeBytes } = this.#init
    return new InstarError(
      'DiskFull',
      `The disk that holds ${folder} is nearly full: ${why}, and ${formatSize(leaveFreeBytes)} are reserved for the running service. Free some space.`,
      { detail: { path: folder } }
    )
  }
}

/** Returns how much disk space to reserve for the running service: 64 MiB, or an eighth of a small disk. */
export async function computeDiskReserveBytes(folder: string): Promise<number> {
  const { blocks, bsize } = await statfs(folder)
  return Math.min(64 * mebibyte, Math.floor((blocks * bsize) / 8))
}

/** The free space on the disk of `folder`, without the space that is reserved for the superuser. */
export async function measureFreeDiskBytes(folder: string): Promise<number> {
  const { bavail, bsize } = await statfs(folder)
  return bavail * bsize
}

/** Whether the disk of `folder` has less than 1 MiB left. False if that cannot be measured. */
export function isDiskFull(folder: string): boolean {
  try {
    const { bavail, bsize } = statfsSync(folder)
    return bavail * bsize < mebibyte
  } catch {
    // The free space cannot be measured, for example because the folder does not exist yet.
    return false
  }
}
