// With `overlap`, the authors allow a release to run at the same time as the previous release. This file checks the conditions that follow
// from the descriptor. The program driver checks those that depend on the peer.

import { grantsOf } from './container.js'
import { membersPlaceholdersOf } from './member-placeholders.js'
import { endpointsOf, isDirect, type Program } from './program.js'
import { foldersOf } from './volumes.js'

type Declared = Omit<Program, 'files' | 'processes'> & {
  readonly processes?: Readonly<Record<string, Pick<Program, 'image' | 'run' | 'env'>>> | undefined
}

/** Returns why a program cannot run at the same time as another release, or undefined if it can. The text continues the sentence "version 2 …". */
export function obstacleToOverlap(program: Declared): string | undefined {
  const endpoints = endpointsOf(program)
  const [folder] = foldersOf(program)
  const direct = endpoints.find(isDirect)
  const isPrivate = program.privateNetwork === true || imagesOf(program).length > 0
  // The peer can change a fixed port only if a process reads it from its command or environment. A placeholder in a check does not count.
  const inputs = processesIn(program).map(({ run, env }) => [run, env])
  const fixed = endpoints.find(({ name, port }) => port !== undefined && !isPrivate && !names(inputs, name))
  if (program.replicated === true) return 'is replicated'
  if (program.migrate !== undefined) return 'has a migration'
  if (getsDataFolder(program)) return 'uses the data folder'
  if (folder !== undefined) return `has the folder ${folder}`
  if (direct !== undefined) return `has the ${direct.kind} endpoint ${direct.name}`
  if (grantsOf(program, 'outside').length > 0) return "uses the machine's network or devices"
  if (fixed !== undefined) return `has the fixed port ${fixed.port ?? ''}, and its command lacks {${fixed.name}}`
  // If both releases called other members, the peer could not tell which release has made a call, and so which contract the call uses.
  return membersPlaceholdersOf(program).length > 0 ? 'calls other members' : undefined
}

/** Whether the program has access to the data folder, through the placeholder `{data}` or through a mount of an image. */
export function getsDataFolder(program: Declared): boolean {
  const mounts = imagesOf(program).flatMap(each => Object.values(each.mounts ?? {}))
  return names(program, 'data') || mounts.some(each => each.volume === 'data')
}

function imagesOf(program: Declared): Array<NonNullable<Program['image']>> {
  return processesIn(program).flatMap(each => each.image ?? [])
}

function processesIn(program: Declared) {
  return [program, ...Object.values(program.processes ?? {})]
}

function names(fields: object, placeholder: string): boolean {
  return JSON.stringify(fields).includes(`{${placeholder}}`)
}
