import { readFile } from 'node:fs/promises'
import { freemem } from 'node:os'
import { dirname, join } from 'node:path'
import type { MachineMeasurement } from '@instar/core'
import { errorCodeOf, omitUndefined } from '@instar/formats'
import { computeDiskReserveBytes, measureFreeDiskBytes } from '@instar/disk'
import { snapshotStoreOf } from '@instar/driver/files'
import type { StateSizeMeter } from '../storage/state-size.js'
import type { Logger } from 'pino'
import { hasInstallationChanged } from '../installation.js'

/** The operating system and processor of this machine, for example `linux-x64`. */
export const thisPlatform = `${process.platform}-${process.arch}`

export interface MeasureMachineResourcesInit {
  /** The state directory. */
  readonly directory: string
  readonly stateSize: Pick<StateSizeMeter, 'measureNow'>
  readonly log: Pick<Logger, 'warn'>
}

/**
 * Measures the free disk space and memory, so that the peer can check whether an upgrade fits. A value that cannot be measured is left out.
 * Never rejects.
 */
export async function measureMachineResources({
  directory,
  stateSize,
  log
}: MeasureMachineResourcesInit): Promise<MachineMeasurement> {
  const tryMeasure = async (what: string, measure: () => Promise<number | undefined>): Promise<number | undefined> => {
    try {
      return await measure()
    } catch (error) {
      log.warn({ err: error }, `could not measure ${what}, so upgrades do not wait for it`)
      return undefined
    }
  }
  const [freeDiskBytes, stateBytes, freeMemoryBytes] = await Promise.all([
    tryMeasure('the free disk space', () => measureFreeBytesForStates(directory)),
    tryMeasure('the size of the state', () => stateSize.measureNow()),
    tryMeasure('the free memory', measureFreeMemory)
  ])
  return {
    platform: thisPlatform,
    node: process.versions.node,
    isInstarReplaced: hasInstallationChanged(),
    ...omitUndefined({ freeDiskBytes, stateBytes, freeMemoryBytes })
  }
}

/**
 * Returns the free space that an upgrade can use. That is normally the free space on the disk with the snapshots. The peer's state may be
 * on another disk. If the state's disk is nearly full, its free space is returned instead.
 */
async function measureFreeBytesForStates(directory: string): Promise<number> {
  const own = await measureFreeDiskBytes(directory)
  return own < (await computeDiskReserveBytes(directory)) ? own : measureFreeDiskBytes(snapshotStoreOf(directory))
}

/**
 * Returns the memory that a new process can get, or undefined outside Linux. On macOS, `freemem` leaves out caches and memory that the
 * system can compress, so a healthy machine reports almost none.
 */
async function measureFreeMemory(): Promise<number | undefined> {
  return process.platform === 'linux' ? Math.min(freemem(), await measureFreeCgroupMemory()) : undefined
}

/**
 * Returns the free memory in this process's cgroups (v2 only), or Infinity if they have no limit.
 *
 * Counts the file cache as free, because the kernel reclaims it on demand. `process.availableMemory` counts the cache as used, and can
 * return almost zero in a container that has read many files.
 */
async function measureFreeCgroupMemory(): Promise<number> {
  const own = await readText('/proc/self/cgroup')
  const path = own === undefined ? undefined : /^0::(\/.*)$/m.exec(own)?.[1]
  if (path === undefined) return Infinity
  let free = Infinity
  for (let group = path; ; group = dirname(group)) {
    free = Math.min(free, await measureOneCgroup(join('/sys/fs/cgroup', group)))
    if (group === '/') return free
  }
}

async function measureOneCgroup(folder: string): Promise<number> {
  const limit = Number(await readText(join(folder, 'memory.max')))
  const used = Number(await readText(join(folder, 'memory.current')))
  // There is no limit if the file contains `max` or does not exist.
  if (!Number.isFinite(limit) || !Number.isFinite(used)) return Infinity
  const stat = (await readText(join(folder, 'memory.stat'))) ?? ''
  const cached = [/^active_file (\d+)$/m, /^inactive_file (\d+)$/m].map(each => Number(each.exec(stat)?.[1] ?? 0))
  return Math.max(0, limit - used + cached.reduce((sum, each) => sum + each, 0))
}

async function readText(path: string): Promise<string | undefined> {
  try {
    return await readFile(path, 'utf8')
  } catch (thrown) {
    // Either the system has no cgroup files, or this is the root cgroup, which has no limit.
    if (errorCodeOf(thrown) === 'ENOENT' || errorCodeOf(thrown) === 'EACCES') return undefined
    throw thrown
  }
}
