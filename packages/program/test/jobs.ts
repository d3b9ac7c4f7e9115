import { mkdirSync, realpathSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { mainProcessOf, type ProgramPlan } from '@instar/formats'
import type { SandboxConfig } from '@instar/sandbox'
import type { FolderVolumes, VolumeMount } from '../src/files/folder-volumes.js'
import { createTemporaryFolder } from './files/folders.js'

/** A program with only the required fields. */
export const minimalProgram: ProgramPlan = { bundle: 'new', run: ['serve'], config: [] }
/** An image with only the required fields. */
export const minimalImage = { digest: `sha256:${'0'.repeat(64)}` }

/** Creates these folders in a temporary root folder, which is removed when the test ends. Returns that root. */
export function createTree(...folders: string[]): string {
  const root = realpathSync(createTemporaryFolder(tmpdir()))
  for (const folder of folders) mkdirSync(join(root, folder), { recursive: true })
  return root
}

/**
 * Creates the inputs for starting a program's main process in a sandbox. The bundles, the `state` folder and the peer's `keys` folder are
 * all in `root`.
 */
export function createJob(root: string, fields: Partial<ProgramPlan> = {}, folders: VolumeMount[] = []) {
  const program = { ...minimalProgram, ...fields }
  const volumes: Partial<FolderVolumes> = {
    mountsOf: () => folders,
    directoryOf: name => join(root, 'volumes', name),
    listPrivateFolders: () => [join(root, 'keys')]
  }
  return {
    program,
    process: mainProcessOf(program),
    launcher: { sandbox: {} as SandboxConfig },
    folderOf: (bundle: string) => Promise.resolve(join(root, bundle)),
    stateDirectory: join(root, 'state'),
    shownDirectory: join(root, 'state'),
    outsideAccess: 'write' as const,
    volumes: volumes as FolderVolumes,
    values: {},
    signal: new AbortController().signal
  }
}
