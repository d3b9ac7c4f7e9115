// Defines all differences between a rehearsal's environment and the live one. A rehearsal must not affect live data or services (R23).

import { randomUUID } from 'node:crypto'
import { existsSync } from 'node:fs'
import { mkdir, rename, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { invariant, mainEndpointName, rehearsalCommandOf, type ProgramPlan } from '@instar/formats'
import { translateDiskErrors } from '@instar/disk'
import { type MemberListProvider, membersFileName } from '@instar/driver'
import { dataFolderOf } from '@instar/driver/files'
import type { LaunchCommand } from '@instar/sandbox'
import { runAfterRestoreCommand } from '../databases/databases.js'
import { FolderVolumes, type VolumeMount } from '../files/folder-volumes.js'
import type { ProgramEnvironment, ProgramJob } from '../launch/environment.js'
import { withTransformTimeout } from '../launch/job.js'
import type { ProgramMemberList } from '../network/member-view.js'
import { innerPortOf, loopback } from '../network/ports.js'

type CopyFields = Pick<ProgramEnvironment, 'stateDirectory' | 'overlays' | 'databaseCopies'>

/**
 * Returns the environment for running a program on a copy of the live data. It picks each shared field of `live` explicitly, so that a
 * field added later cannot leak in.
 */
export function createRehearsalEnvironment(live: ProgramEnvironment, copy: CopyFields): ProgramEnvironment {
  const { folderOf, containers, history, declaredNames, members, topics } = live
  const { stateDirectory, overlays, databaseCopies } = copy
  let isEntered = false
  return {
    folderOf,
    containers,
    history,
    declaredNames,
    stateDirectory,
    overlays,
    databaseCopies,
    launcher: isolateLauncher(live.launcher, toRehearsalHomePath(stateDirectory)),
    volumes: live.volumes && new VolumeCopies(live.volumes.paths, live.volumes.config),
    shownDirectory: live.stateDirectory,
    outsideAccess: 'read',
    isDurable: false,
    hasUplink: false,
    bindEndpoints: async (...wanted) =>
      (await live.bindEndpoints(...wanted)).map(each => ({ ...each, host: loopback })),
    // Only the main endpoint is published, on any free port, so that the host process can send queries to it.
    publish: endpoints =>
      endpoints
        .filter(each => each.name === mainEndpointName)
        .map(each => ({ ...each, port: 0, inside: { host: loopback, port: innerPortOf(each) } })),
    bindDatabases: () => Object.fromEntries(databaseCopies.map(each => [`database.${each.name}`, each.binding])),
    listMembers: async job => members && listOnlySelf(members, job),
    openTopics: async ({ version }) => topics?.open(version, false),
    chooseCommand: ({ program, process }) => {
      const words = process.isMain ? rehearsalCommandOf(program) : process.run
      invariant(words !== undefined, 'a rehearsal skips a program that it may not start')
      return words
    },
    // The rehearsal's copy is treated like data that was restored from a backup. So the program's `afterRestore` command runs on the copy once.
    onEnter: async job => {
      if (!isEntered) await withTransformTimeout(job, runAfterRestoreCommand)
      isEntered = true
    },
    onFailed: output => live.onFailed?.({ ...output, rehearsal: true })
  }
}

/** The copies of the volumes that `beginCopy` has made for a rehearsal. */
class VolumeCopies extends FolderVolumes {
  protected override readonly isDurable = false

  override directoryOf(name: string): string {
    return this.copyDirectoryOf(name)
  }

  override mountsOf(program: ProgramPlan | undefined): VolumeMount[] {
    return super.mountsOf(program).map(mount => {
      const directory = this.directoryOf(mount.name)
      return existsSync(directory) ? { ...mount, copy: dataFolderOf(directory) } : mount
    })
  }

  /** Does nothing, because a rehearsal's copy of a volume must never be linked to the folder that the operator has chosen for the real volume. */
  protected override applyBinding(): Promise<void> {
    return Promise.resolve()
  }
}

/** Returns the home folder of all commands on a copy. It outlives each command, because a release may need its files at the next start. */
export function toRehearsalHomePath(stateDirectory: string): string {
  return join(dirname(stateDirectory), 'rehearsal-home')
}

function isolateLauncher(launcher: ProgramEnvironment['launcher'], home: string): ProgramEnvironment['launcher'] {
  invariant(launcher.sandbox !== undefined, 'a program is rehearsed only in a sandbox')
  return {
    sandbox: launcher.sandbox,
    start: async command => {
      await translateDiskErrors(home, () => mkdir(home, { recursive: true, mode: 0o700 }))
      return launcher.start(isolateCommand(command, home))
    },
    openNamespaces: init => launcher.openNamespaces({ ...init, ports: undefined, isVolatile: true }),
    whyUnenforced: controller => launcher.whyUnenforced(controller),
    openFiles: () => launcher.openFiles(),
    // Do nothing here, because the launcher's prepared sandboxes belong to the live program. A rehearsal must neither add nor discard any.
    prepare: () => Promise.resolve(),
    discardPrepared: () => Promise.resolve()
  }
}

function isolateCommand({ reach, env, source, ...command }: LaunchCommand, home: string): LaunchCommand {
  const container = reach?.container && { ...reach.container, devices: undefined }
  return {
    ...command,
    reach: { ...reach, container, isRehearsal: true, ...(reach?.image === undefined && { rehearsalHome: home }) },
    env: { ...env, INSTAR_REHEARSAL: '1' },
    source: source === 'check' || source === 'exec' ? source : 'rehearsal',
    // Set no grace period for stopping. If the peer crashes, a leftover rehearsal command needs no clean shutdown, because its data is only a copy.
    stopMs: undefined
  }
}

/** Returns a member list in which the rehearsed program is the only member. The listed addresses point directly to that program's own ports. */
async function listOnlySelf(members: MemberListProvider, job: ProgramJob): Promise<ProgramMemberList> {
  const folder = join(dirname(job.stateDirectory), 'members')
  const ports = new Map((await job.endpoints()).map(each => [each.name, innerPortOf(each)]))
  const list = members.listAlone(job.version, name => `${loopback}:${ports.get(name)}`)
  await mkdir(folder, { recursive: true })
  // Replace the file atomically, because another process of the program may be reading it.
  const next = join(folder, randomUUID())
  await writeFile(next, JSON.stringify(list))
  await rename(next, join(folder, membersFileName))
  return { folder, list }
}
