// Copies the files for a rehearsal. A small folder is simply copied. For a large folder, the peer prepares the next snapshot, which the
// real switch later completes. The rehearsal mounts an overlay file system on that snapshot, and so stores only the files that it changes
// (the upper layer).

import { existsSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { listPlanPrograms } from '@instar/formats'
import { measureFolderBytes, symlinkSafeFs } from '@instar/disk'
import type { ServedHostPlan, StateRehearsalRequest } from '@instar/driver'
import { dataFolderOf } from '@instar/driver/files'
import type { OverlayLayers } from '@instar/sandbox'
import { DirectoryCopy, type DirectoryCopyResult } from '../files/copy-directory.js'
import {
  createOverlayUpperFolder,
  isDataFolderLarge,
  measureDataFolderBytes,
  pendingSnapshotPathOf,
  prepareSnapshot
} from '../files/data-folder.js'
import { listReservedNames, setDataFolderOccupant } from '../files/directories.js'
import type { ProgramEnvironment } from '../launch/environment.js'
import { listStateAndVolumeDirectories } from '../launch/job.js'
import type { ProgramRunner, RunningProgram } from '../processes/program-runner.js'

interface CopyFilesInit extends Pick<StateRehearsalRequest, 'plan' | 'onProgress'> {
  readonly runner: ProgramRunner
  readonly serving: ServedHostPlan
  /** The state directory of the rehearsal's copy of the data. */
  readonly stateDirectory: string
  /**
   * A map that the copy step fills with the overlay mounts that it sets up. If the map is undefined, no overlays are used and all folders
   * are copied.
   */
  readonly overlays: Map<string, OverlayLayers> | undefined
}

/**
 * The last round of copying runs while the program is suspended. The peer suspends the program only if that round is expected to take less
 * time than this.
 */
const suspendMsMax = 10_000

/** Copies the files in rounds. The last round suspends the program, so that the copy is as consistent as the files after a crash. */
export async function copyFilesForRehearsal(init: CopyFilesInit, { processes }: RunningProgram, signal: AbortSignal) {
  const { runner, plan, serving, stateDirectory, overlays } = init
  const { volumes, launcher, stateDirectory: real } = runner.environment
  const programs = [plan, serving.plan].flatMap(listPlanPrograms)
  const folders = [...((await volumes?.beginCopy(programs)) ?? []), { name: 'data', real, copy: stateDirectory }]
  const overlay = async (name: string, lower: string, directory: string, from: string): Promise<void> => {
    overlays?.set(name, { image: lower, directory, isOfData: true })
    await createOverlayUpperFolder(directory, from)
  }
  overlays?.clear()
  // A kept volume is never copied, so a rehearsal normally cannot write to it. If only the operator has marked the volume as kept, the
  // program's authors still expect it to be writable. So mount a writable overlay on it.
  for (const { name, path } of overlays ? programs.flatMap(each => volumes?.listKeptByOperator(each) ?? []) : [])
    await overlay(name, path, join(stateDirectory, 'kept', name), path)
  const onProgress = (done: number): void => init.onProgress({ stage: 'copying', done })
  const rounds = new Map<string, (isSuspended: boolean) => Promise<DirectoryCopyResult>>()
  for (const { name, real: directory, copy } of folders) {
    const [from, to] = [dataFolderOf(directory), dataFolderOf(copy)]
    if (overlays !== undefined && (await isDataFolderLarge(directory))) {
      await overlay(name, pendingSnapshotPathOf(directory), copy, from)
      const how = { onProgress, openFiles: () => launcher.openFiles(), isDurable: false }
      rounds.set(name, isSuspended => prepareSnapshot(directory, true, signal, { ...how, isSuspended }))
      continue
    }
    await symlinkSafeFs.makeFolder(to)
    const reserved = listReservedNames(directory)
    const plain = new DirectoryCopy({ from, to, reserved, signal, isLive: true, leavesRoom: true, onProgress })
    rounds.set(name, isSuspended => (isSuspended ? plain.finish() : plain.catchUp()))
  }
  await setDataFolderOccupant(stateDirectory, { phase: 'at', space: serving.meta.spaces.object })
  const run = async (isSuspended: boolean) => {
    let last = { files: 0, bytes: 0, overlaidBytes: 0, lastRoundMs: 0 }
    for (const [name, each] of rounds) {
      const done = await each(isSuspended)
      last = {
        files: last.files + done.files,
        bytes: last.bytes + done.bytes,
        overlaidBytes: last.overlaidBytes + (overlays?.has(name) ? done.bytes : 0),
        lastRoundMs: last.lastRoundMs + done.lastRoundMs
      }
    }
    return { ...last, isTorn: !isSuspended }
  }
  const ahead = await run(false)
  if (ahead.lastRoundMs > suspendMsMax) return ahead
  processes.suspend(signal)
  return run(true).finally(() => processes.resume())
}

/** Returns the total size in bytes of a copy's data folder and volumes (R26). */
export async function measureCopiedDataBytes(copy: ProgramEnvironment): Promise<number> {
  let bytes = 0
  for (const each of listStateAndVolumeDirectories(copy)) bytes += await measureDataFolderBytes(each)
  return bytes
}

/**
 * Returns how many bytes a rehearsal's copy and its snapshots use on the disk that holds the data folder. Other disks are ignored, because
 * the peer's core logic checks the free space of only that disk.
 */
export async function measureCopyDiskUsage(copy: ProgramEnvironment): Promise<number> {
  const { dev } = statSync(copy.stateDirectory)
  let bytes = 0
  for (const each of listStateAndVolumeDirectories(copy))
    if (existsSync(each) && statSync(each).dev === dev) bytes += await measureFolderBytes(each)
  return bytes
}
