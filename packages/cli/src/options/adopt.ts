import { resolve } from 'node:path'
import { InstarError } from '@instar/core'
import { stateFolderOf } from '@instar/node/control'
import type { Io } from '../io.js'

export interface AdoptOptions {
  readonly adopt?: string
  readonly adoptVersion?: number
}

export const adoptHelp =
  "import the data folder of an existing service as the peer's initial data; stop that service first"

/** Copies the folder that `--adopt` names into the peer's data directory. @throws InstarError BadInput */
export async function maybeAdopt({ adopt, adoptVersion }: AdoptOptions, dataDirectory: string, io: Io): Promise<void> {
  if (adopt === undefined) {
    if (adoptVersion === undefined) return
    throw new InstarError('BadInput', '--adopt-version works only together with --adopt: add it.')
  }
  const { adoptDirectory } = await import('@instar/simulator-runtime/host')
  await adoptDirectory(resolve(io.cwd, adopt), stateFolderOf(dataDirectory), adoptVersion ?? 1)
}
