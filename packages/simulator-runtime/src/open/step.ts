import type { StateMeta, UpgradeStep } from '@instar/core'
import type { Database } from '@instar/disk/level'
import type { HostRuntimeInit, ProgramRequest } from '../host-types.js'
import type { LoadedCode } from '../code/load-code.js'
import { Layer } from '../state/layer.js'
import { writeLayerSynced } from '../state/store.js'
import { putMeta, type StoredMeta } from '../state/meta.js'
import { occupy } from '../directory/data-folder.js'
import { makeDirectory } from '../directory/directories.js'

/** The inputs of `applyPlanToState`, which all of its steps share. */
export interface ApplyPlanInit extends Pick<
  HostRuntimeInit,
  'network' | 'plan' | 'programs' | 'random' | 'onProgress'
> {
  readonly db: Database
  readonly directory: string
  readonly code: LoadedCode
  readonly signal: AbortSignal
  readonly nowMs: number
  /** Present only in a rehearsal, which runs the upgrade on a copy of the state. */
  readonly rehearsal?: RehearsalHooks
}

/** Functions that a rehearsal adds to the steps of an upgrade. */
interface RehearsalHooks {
  /** Returns whether the rehearsal still needs a stored state that would otherwise be deleted as unused. */
  readonly keeps?: (space: string) => boolean
  /** Called after each step. The next step waits for it. */
  readonly onStep?: (step: UpgradeStep, from: StateMeta, to: StateMeta) => Promise<void>
}

/** Stores changes and the record that describes them in one synced batch. */
export async function write(init: ApplyPlanInit, stored: StoredMeta, layer = new Layer()): Promise<StoredMeta> {
  init.signal.throwIfAborted()
  putMeta(layer, stored)
  await writeLayerSynced(init.db, layer)
  return stored
}

/**
 * Returns the `meta` record to store between the steps of a multi-version upgrade (§14). The record notes the last finished step, but still
 * names the old state as the one in use. So the peer can continue with the old version if the upgrade is abandoned.
 */
export function underWay(start: StoredMeta, taken: StoredMeta): StoredMeta {
  return { ...start, meta: { ...withoutWalked(start.meta), walked: { className: taken.className, meta: taken.meta } } }
}

/**
 * Returns the progress that an earlier process made on a multi-version upgrade. Returns `undefined` if the plan's steps or its rollback
 * state have changed since then.
 */
export function savedStepProgress(
  { plan }: ApplyPlanInit,
  { meta: { current, walked } }: StoredMeta
): StoredMeta | undefined {
  if (walked === undefined || !leadsThrough(plan.steps, current, walked.meta)) return undefined
  const kept = walked.meta.before?.current
  const isSameRollback = plan.rollback?.by === 'copy' ? kept === plan.rollback.to : kept === undefined
  return isSameRollback ? walked : undefined
}

export function withoutWalked({ walked: _dropped, ...meta }: StateMeta): StateMeta {
  return meta
}

function leadsThrough(steps: readonly UpgradeStep[], from: number, { current, chainId }: StateMeta): boolean {
  const isBegun = steps.some(step => step.from === from)
  const isOnTheWay = steps.slice(0, -1).some(step => step.to === current && step.chainId === chainId)
  return isBegun && isOnTheWay
}

/**
 * Brings a state's files into the data folder. If the host has programs, the peer does the work, because it must first stop
 * a program that runs on other files.
 */
export async function useFilesOf(
  { programs, directory, signal }: ApplyPlanInit,
  space: string,
  keep?: readonly string[]
): Promise<void> {
  await programs?.({ action: 'occupy', space, keep })
  await occupy(directory, { space, keep }, signal)
}

/** Asks the peer to take a snapshot and migrate the files. If the host runs no programs, this only creates an empty directory. */
export function migration(
  { programs, directory }: ApplyPlanInit,
  request: Extract<ProgramRequest, { readonly to: string }>
): () => Promise<void> {
  return async () => {
    await (programs?.(request) ?? makeDirectory(directory, request.to))
  }
}

/**
 * Starts the program on the state `next` before that state is put into use. If the program never gets ready, the old state thus stays in
 * use. A multi-version upgrade starts and stops each version in turn, because many programs migrate their files at startup.
 *
 * @param previous the state from which `next` was built. If given, its files are restored as soon as the start fails.
 */
export async function startProgram(init: ApplyPlanInit, next: StateMeta, previous?: StateMeta): Promise<void> {
  const { programs, plan } = init
  const { current: version } = next
  const isLast = version === plan.object.version
  const { program } = (isLast ? plan.object : plan.steps.find(step => step.to === version)) ?? {}
  if (programs === undefined || program === undefined) return
  const space = next.spaces.object
  await useFilesOf(init, space)
  try {
    await programs({ action: 'start', version, space })
  } catch (error) {
    // Delete the new files now, because the old host may need the disk space to start again.
    if (previous !== undefined) await useFilesOf(init, previous.spaces.object, [])
    throw error
  }
  if (!isLast || init.rehearsal !== undefined) await programs({ action: 'stop' })
}
