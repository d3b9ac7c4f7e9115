import { statfs } from 'node:fs/promises'
import { InstarError } from '@instar/core'

/** Returns how many bytes this process can still write to the disk of a folder. */
export type FreeSpace = (folder: string) => Promise<number>

export interface FreeSpaceInit {
  readonly folder: string
  readonly leaveFreeBytes: number
  /** Runs once, when less than `leaveFreeBytes` is free. */
  readonly onShort: (error: InstarError) => void
  readonly freeSpace?: FreeSpace
}

interface FreeSpaceWatch {
  /** Checks that enough space stays free after a write of this size. @throws InstarError DiskFull */
  assertRoomFor(bytes: number, what: string): Promise<void>
  stop(): void
}

const checkEveryMs = 500
const mebibyte = 1024 * 1024

/**
 * Monitors free disk space during an optional task, such as a rehearsal, so that the task can be stopped before it fills the service's
 * disk.
 */
export function watchFreeSpace({
  folder,
  leaveFreeBytes,
  onShort,
  freeSpace = freeBytes
}: FreeSpaceInit): FreeSpaceWatch {
  const check = async (): Promise<void> => {
    const free = await freeSpace(folder)
    if (free < leaveFreeBytes) stopWith(shortage(`only ${mebibytes(free)} are free`))
  }
  // If the free space cannot be measured, the task continues. If the disk becomes full, the task's writes fail.
  const timer = setInterval(() => void check().catch(() => undefined), checkEveryMs)
  const stopWith = (error: InstarError): void => {
    clearInterval(timer)
    onShort(error)
  }
  const shortage = (why: string): InstarError =>
    new InstarError(
      'DiskFull',
      `The disk that holds ${folder} is nearly full: ${why}, and ${mebibytes(leaveFreeBytes)} are reserved for the running service. Free some space.`,
      { detail: { path: folder } }
    )
  return {
    async assertRoomFor(bytes, what) {
      const free = await freeSpace(folder)
      if (free < bytes + leaveFreeBytes)
        throw shortage(`${what} needs ${mebibytes(bytes)} and ${mebibytes(free)} are free`)
    },
    stop: () => clearInterval(timer)
  }
}

/** Returns how much disk space to reserve for the running service: 64 MiB, or an eighth of a small disk. */
export async function spareBytes(folder: string): Promise<number> {
  const { blocks, bsize } = await statfs(folder)
  return Math.min(64 * mebibyte, Math.floor((blocks * bsize) / 8))
}

export async function freeBytes(folder: string): Promise<number> {
  const { bavail, bsize } = await statfs(folder)
  return bavail * bsize
}

function mebibytes(bytes: number): string {
  return `${Math.ceil(bytes / mebibyte)} MiB`
}
