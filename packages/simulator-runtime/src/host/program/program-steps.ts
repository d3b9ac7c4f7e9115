import type { StateMeta } from '@instar/core'
import { directoryOf, makeDirectory, removeDirectory } from '../directory/directories.js'
import type { ApplyPlanInit } from '../open/apply-plan-init.js'
import type { TransformWork } from '../open/transform.js'
import type { ProgramRequest } from './program-request.js'

/** Asks the peer to copy and migrate a directory. If the host runs no programs, this only creates an empty directory. */
export function migration(
  { programs, directory }: ApplyPlanInit,
  request: Extract<ProgramRequest, { readonly to: string }>
): TransformWork {
  return async () => {
    await (programs?.(request) ?? makeDirectory(directory, request.to))
  }
}

/**
 * Starts the program on the state `next` before that state is put into use. If the program never gets ready, the old state thus stays in
 * use. A multi-version upgrade starts and stops each version in turn, because many programs migrate their files at startup.
 *
 * @param previous the state from which `next` was built. If given, the new directory is deleted as soon as the start fails.
 */
export async function startProgram(init: ApplyPlanInit, next: StateMeta, previous?: StateMeta): Promise<void> {
  const { programs, plan } = init
  const { current: version } = next
  const isLast = version === plan.object.version
  const { program } = (isLast ? plan.object : plan.steps.find(step => step.to === version)) ?? {}
  if (programs === undefined || program === undefined) return
  const space = next.spaces.object
  try {
    await programs({ action: 'start', version, space })
  } catch (error) {
    // Delete the new directory now, because the old program may need the disk space to start again.
    if (previous !== undefined && previous.spaces.object !== space)
      await removeDirectory(directoryOf(init.directory, space))
    throw error
  }
  if (!isLast || init.rehearsal !== undefined) await programs({ action: 'stop' })
}
