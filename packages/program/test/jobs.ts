import { mkdirSync, realpathSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { mainProcessOf, type ProgramPlan } from '@instar/core'
import type { Sandbox } from '@instar/sandbox'
import type { FolderVolumes, VolumeMount } from '../src/files/folder-volumes.js'
import { temporary } from './files/folders.js'

/** The least that a program declares. */
export const plainProgram: ProgramPlan = { bundle: 'new', run: ['serve'], config: [] }
/** The least that an image declares. */
export const image = { digest: `sha256:${'0'.repeat(64)}` }

/** Creates these folders in a root that ends with the test, and returns that root. */
export function createTree(...folders: string[]): string {
  const root = realpathSync(temporary(tmpdir()))
  for (const folder of folders) mkdirSync(join(root, folder), { recursive: true })
  return root
}

/** Describes the main process of a program in a sandbox. Its bundles, its `state` and the peer's `keys` lie in `root`. */
export function createJob(root: string, fields: Partial<ProgramPlan> = {}, folders: VolumeMount[] = []) {
  const program = { ...plainProgram, ...fields }
  const volumes: Partial<FolderVolumes> = {
    mountsOf: () => folders,
    directoryOf: name => join(root, 'volumes', name),
    closedFolders: () => [join(root, 'keys')]
  }
  return {
    program,
    process: mainProcessOf(program),
    launcher: { sandbox: {} as Sandbox },
    folderOf: (bundle: string) => Promise.resolve(join(root, bundle)),
    stateDirectory: join(root, 'state'),
    shownDirectory: join(root, 'state'),
    outsideAccess: 'write' as const,
    volumes: volumes as FolderVolumes,
    values: {},
    signal: new AbortController().signal
  }
}
