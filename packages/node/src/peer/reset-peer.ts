import { copyFile, mkdir, rename, rm } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { carryOverOperatorRestrictions, type JournalEntry } from '@instar/core'
import { errorCodeOf, InstarError, omitUndefined, useAndClose } from '@instar/formats'
import { dataPaths, pathExists, syncPath, translateDiskErrors } from '@instar/disk'
import { findFolderBinding } from '@instar/driver/files'
import { isLoopbackHost } from '@instar/gateway/control'
import { openDataDirectory } from '@instar/network/store'
import { peerIdFromPrivateKey } from '@libp2p/peer-id'
import { toJournalRecord } from '../engine/engine.js'
import { ServiceConfigFile } from '../operator/settings/config-file.js'
import { disablePublicAccess } from '../operator/settings/options.js'
import { readStoredOperatorRestrictions } from '../engine/stored-stops.js'
import { assertDriverPresent, type DriverOptions } from '../plugins.js'
import { Journal } from '../storage/journal.js'

export interface PeerResetResult {
  readonly peer: string
  /** The folder to which the old state and the journal were moved. */
  readonly aside: string
  readonly moved: readonly string[]
  /** The path of the data folder that the peer had taken over with `--adopt`. The reset leaves the files there, but the peer stops using them. */
  readonly adopted: string | undefined
  /** The options for public access that the reset has removed, such as `--http-public`. */
  readonly closed: readonly string[]
  /** True if the peer knows other peers, and will join through one of them at its next start. If false, the peer starts alone with version 1. */
  readonly joinsAsNewcomer: boolean
}

export interface ResetPeerInit extends DriverOptions {
  readonly dataDirectory: string
  readonly now?: () => number
}

/**
 * Resets a stopped peer, so that it joins the network like a new one (§6). The service's state and the journal are moved to another folder,
 * and not deleted. The peer keeps its identity, trust documents, bundles and audit log. Versions that are stopped at this peer, for example
 * by `instar halt --local`, stay stopped. If this process is killed, the reset can be repeated.
 *
 * @throws InstarError BadInput if there is no peer, DataDirectoryInUse, DataDirectoryDamaged, KeyUnsafe, DiskFull, AccessDenied
 */
export async function resetPeer(init: ResetPeerInit): Promise<PeerResetResult> {
  const { dataDirectory, now = Date.now } = init
  assertDriverPresent(init, dataPaths(dataDirectory))
  const { identityKey } = dataPaths(dataDirectory)
  if (!(await pathExists(identityKey))) {
    throw new InstarError(
      'BadInput',
      `${dataDirectory} holds no peer that has ever started: there is nothing to reset.`
    )
  }

  return useAndClose(await openDataDirectory(dataDirectory, { now }), async ({ paths, store, audit, identity }) => {
    // Disable public access, because the reset also removes the service's user accounts. Otherwise the first visitor could take over the service.
    const closed = [
      ...(await disablePublicAccess(paths.config)),
      ...(await unbindExposedEndpoints(paths.serviceConfig))
    ]
    const adopted = findFolderBinding(paths.state)?.folder
    const at = new Date(now())
    const aside = join(paths.aside, at.toISOString().replaceAll(':', '-'))
    const moved: string[] = []
    const joinsAsNewcomer = (await store.readKnownPeers()).length > 0
    const present = await readStoredOperatorRestrictions(paths)
    const reset: JournalEntry = {
      type: 'reset',
      atMs: at.getTime(),
      ...omitUndefined({ ran: findLastRunVersion(present.journal) })
    }
    const kept = [
      ...(joinsAsNewcomer ? [reset] : []),
      ...carryOverOperatorRestrictions(present, { ...present, journal: [] })
    ]
    await translateDiskErrors(aside, async () => {
      await mkdir(aside, { recursive: true, mode: 0o700 })
      // Move the state away before the journal. A crash between the two moves leaves a journal without a state. That is safe, because the
      // peer then refuses to start.
      for (const path of [paths.databases, paths.state, paths.stateBinding, paths.volumes, paths.httpKeys])
        if (await moveInto(aside, path)) moved.push(basename(path))
      await syncPath(aside)
      if (await replaceJournal(paths.journal, kept, aside)) moved.push(basename(paths.journal))
      await syncPath(paths.root)
    })
    await audit.append({ event: 'reset', aside, moved })
    return { peer: peerIdFromPrivateKey(identity).toString(), aside, moved, adopted, closed, joinsAsNewcomer }
  })
}

/** Returns the version that the peer has run last. */
function findLastRunVersion(journal: readonly JournalEntry[]): number | undefined {
  const last = journal.findLast(each => each.type === 'joined' || each.type === 'running' || each.type === 'reset')
  return last?.type === 'reset' ? last.ran : last?.version
}

/**
 * Copies the journal to the folder `aside`, and then replaces the journal. Returns whether there was a journal. The replacement is atomic,
 * so a crash cannot lose the record of which versions are stopped at this peer, for example by `instar halt --local`.
 */
async function replaceJournal(path: string, entries: readonly JournalEntry[], aside: string): Promise<boolean> {
  const wasThere = await pathExists(path)
  if (wasThere) {
    const copy = join(aside, basename(path))
    await copyFile(path, copy)
    for (const each of [copy, aside]) await syncPath(each)
  }
  const next = `${path}.reset`
  await rm(next, { force: true })
  if (entries.length === 0) await rm(path, { force: true })
  else {
    await useAndClose(await Journal.open(next), journal => journal.append(entries.map(toJournalRecord)))
    await rename(next, path)
  }
  return wasThere
}

/** Removes the settings that expose a program's endpoints to other machines. Returns the names of those endpoints. */
async function unbindExposedEndpoints(path: string): Promise<string[]> {
  const file = await ServiceConfigFile.open(path)
  const unset = file
    .endpointBindings()
    .flatMap(({ name, host, isPublic }) => (isPublic || !isLoopbackHost(host) ? name : []))
  if (unset.length > 0) await file.write(file.previewChange({ unset }))
  return unset
}

/** Moves a file or folder into `folder`. @returns false if the path does not exist */
async function moveInto(folder: string, path: string): Promise<boolean> {
  try {
    await rename(path, join(folder, basename(path)))
    return true
  } catch (thrown) {
    if (errorCodeOf(thrown) === 'ENOENT') return false
    throw thrown
  }
}
