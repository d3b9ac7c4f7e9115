// With `overlap`, the authors allow a release to run at the same time as the previous release. This file checks the preconditions that can
// be decided from the descriptor alone. The program driver, which starts and stops programs, checks the preconditions that depend on the
// peer.

import { listRequiredGrants } from './container.js'
import { findMembersPlaceholders } from './member-placeholders.js'
import { endpointsOf, isDirectEndpoint, type Program } from './program.js'
import { listFolderVolumes } from './volumes.js'

type DeclaredProgram = Omit<Program, 'files' | 'processes'> & {
  readonly processes?: Readonly<Record<string, Pick<Program, 'image' | 'run' | 'env'>>> | undefined
}

/**
 * Returns why a program cannot run at the same time as another release, or undefined if it can. The text, such as "is replicated",
 * completes a sentence that begins "version 2 …".
 */
export function findOverlapBlocker(program: DeclaredProgram): string | undefined {
  const endpoints = endpointsOf(program)
  const [folder] = listFolderVolumes(program)
  const direct = endpoints.find(isDirectEndpoint)
  const isPrivate = program.privateNetwork === true || imagesOf(program).length > 0
  // Two releases cannot listen on the same fixed port, so the peer must give one of them another port number. It can do that only if the
  // port's placeholder appears in the command or the environment of a process. A placeholder in a health check is not enough.
  const inputs = processesIn(program).map(({ run, env }) => [run, env])
  const fixed = endpoints.find(
    ({ name, port }) => port !== undefined && !isPrivate && !containsPlaceholder(inputs, name)
  )
  if (program.replicated === true) return 'is replicated'
  if (program.migrate !== undefined) return 'has a migration'
  if (usesDataFolder(program)) return 'uses the data folder'
  if (folder !== undefined) return `has the folder ${folder}`
  if (direct !== undefined) return `has the ${direct.kind} endpoint ${direct.name}`
  if (listRequiredGrants(program, 'outside').length > 0) return "uses the machine's network or devices"
  if (fixed !== undefined) return `has the fixed port ${fixed.port ?? ''}, and its command lacks {${fixed.name}}`
  // If both releases called other members at the same time, the peer could not tell which release has made a call. So it would not know
  // which contract the call uses.
  return findMembersPlaceholders(program).length > 0 ? 'calls other members' : undefined
}

/** Whether the program has access to the data folder, through the placeholder `{data}` or through a mount of an image. */
export function usesDataFolder(program: DeclaredProgram): boolean {
  const mounts = imagesOf(program).flatMap(each => Object.values(each.mounts ?? {}))
  return containsPlaceholder(program, 'data') || mounts.some(each => each.volume === 'data')
}

function imagesOf(program: DeclaredProgram): Array<NonNullable<Program['image']>> {
  return processesIn(program).flatMap(each => each.image ?? [])
}

function processesIn(program: DeclaredProgram) {
  return [program, ...Object.values(program.processes ?? {})]
}

function containsPlaceholder(fields: object, placeholder: string): boolean {
  return JSON.stringify(fields).includes(`{${placeholder}}`)
}
