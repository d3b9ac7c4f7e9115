import { resolve } from 'node:path'
import { InstarError } from '@instar/core'
import { stateFolderOf } from '@instar/node/control'
import type { Io } from '../io.js'

export interface AdoptOptions {
  readonly adopt?: string
  readonly copy?: true
  readonly adoptVersion?: number
}

export const adoptHelp =
  'take over the data folder of an existing service, and keep using it where it is; stop that service first'

export const copyHelp = 'with --adopt: copy the folder into the peer, and leave the original unchanged'

/** Gives the folder that `--adopt` names to the peer. @throws InstarError BadInput */
export async function maybeAdopt(
  { adopt, copy, adoptVersion }: AdoptOptions,
  dataDirectory: string,
  io: Io
): Promise<void> {
  if (adopt === undefined) {
    if (adoptVersion === undefined && copy === undefined) return
    throw new InstarError(
      'BadInput',
      `${copy ? '--copy' : '--adopt-version'} works only together with --adopt: add it.`
    )
  }
  const { adoptDirectory } = await import('@instar/simulator-runtime/host')
  await adoptDirectory(resolve(io.cwd, adopt), stateFolderOf(dataDirectory), {
    version: adoptVersion ?? 1,
    copies: copy === true
  })
}
