import type { StateMeta } from '@instar/core'
import { occupy } from '../directory/data-folder.js'
import { makeDirectory } from '../directory/directories.js'
import type { ApplyPlanInit } from '../open/apply-plan-init.js'
import type { ProgramRequest } from './program-request.js'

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
