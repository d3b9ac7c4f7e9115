import {
  createPeerState,
  findRestoreBlocker,
  step,
  type CoreEvent,
  type JournalEntry,
  type PeerState
} from '@instar/core'
import {
  classAtVersion,
  describeSnapshotCoverage,
  InstarError,
  omitUndefined,
  useAndClose,
  type OldStateBackup
} from '@instar/formats'
import { loadStateVersion } from '@instar/driver'
import { TrustService } from '@instar/network'
import { openDataDirectory, type DataDirectory } from '@instar/network/store'
import { ServiceConfigFile } from '../operator/settings/config-file.js'
import { readStateMeta, restoreRetainedState } from '@instar/simulator-runtime/peer'
import { peerIdFromPrivateKey } from '@libp2p/peer-id'
import { dataPaths } from '@instar/disk'
import { TableVerifier } from '@instar/disk/level'
import { assertNotOverwrittenByOlderCopy } from '@instar/driver/files'
import { toJournalEntries, toJournalRecord } from '../engine/engine.js'
import { readGenesisSeed } from '../storage/genesis-seed.js'
import { assertDriverPresent, type DriverOptions, loadServiceFiles } from '../plugins.js'
import { Journal } from '../storage/journal.js'
import { distrustStoredResponses } from '../storage/stored-responses.js'
import { toCoreConfig } from './core-config.js'
import { openLog } from '../operator/control/log.js'
import { resolvePeerConfig } from '../operator/settings/options.js'
import type { PeerComponentsInit } from './foundation.js'

/** A preview of what a restore would change, for the operator to confirm. */
export interface RestorePreview {
  readonly peer: string
  readonly running: number
  readonly version: number
  /** The wall-clock time at which the peer stopped using the old state. Restoring that state loses the effects of all later calls. */
  readonly sinceMs: number
  /** A text that says which parts of a program's data the old state includes. */
  readonly coverage?: string
  readonly states: ReadonlyArray<Pick<OldStateBackup, 'version' | 'sinceMs'>>
}

export interface RestorePeerInit extends DriverOptions {
  readonly dataDirectory: string
  /** Restores the newest state of this version. Default: the newest state of all. */
  readonly version?: number | undefined
  /** Asks the operator to confirm the restore. If this callback is omitted, nothing is restored and only the preview is returned. */
  readonly confirm?: (offer: RestorePreview) => Promise<boolean>
  readonly now?: () => number
}

/**
 * Restores a stopped peer to the state of an earlier version (§8). The current state is kept, so a second restore can undo the first.
 *
 * The restore first writes a journal entry, and then switches the state database atomically. After a crash between these steps, the peer
 * starts with either the old or the new state.
 *
 * @returns the preview, and whether the restore was carried out
 * @throws InstarError BadInput if there is no such state or it cannot be restored now; DataDirectoryInUse, DataDirectoryDamaged,
 *   JournalDamaged, StateDamaged, DiskFull
 */
export async function restorePeer(
  init: RestorePeerInit
): Promise<{ readonly offer: RestorePreview; readonly done: boolean }> {
  const { dataDirectory, version, confirm, now = Date.now } = init
  assertDriverPresent(init, dataPaths(dataDirectory))
  assertNotOverwrittenByOlderCopy(dataPaths(dataDirectory).state)
  const seed = await readGenesisSeed(dataDirectory)
  const config = await resolvePeerConfig({ dataDirectory }, seed?.network)

  const tables = new TableVerifier()
  return useAndClose(await openDataDirectory(dataDirectory, { now }), async directory =>
    useAndClose(await Journal.open(directory.paths.journal), async journal => {
      const peer = peerIdFromPrivateKey(directory.identity).toString()
      const { state, entries } = await simulateStart({ peer, config, seed, directory, journal, tables, nowMs: now() })
      const states = await listOldStates(directory, tables)
      const chosen = selectOldState(state, states, version)
      const { lineage, running } = state
      const blocker = findRestoreBlocker(state, chosen)
      if (blocker !== undefined || lineage === undefined)
        throw new InstarError('BadInput', `The state of version ${chosen.version} cannot be restored here: ${blocker}.`)
      const { className, upgrade } = classAtVersion(state.log, lineage, chosen.version)
      if (upgrade.program !== undefined) await assertComplete(init, directory, chosen, tables)
      const coverage = omitUndefined({ coverage: upgrade.program && describeSnapshotCoverage(upgrade.program) })
      const offer: RestorePreview = {
        peer,
        running,
        version: chosen.version,
        sinceMs: chosen.sinceMs,
        states,
        ...coverage
      }
      if (confirm === undefined || !(await confirm(offer))) return { offer, done: false }
      // The restored version can be as high as the running one, so the HTTP listener would not take the restore for a rollback.
      await distrustStoredResponses(directory.paths)
      const { chainId } = chosen
      const intent: JournalEntry = { type: 'restore', version: chosen.version, chainId, atMs: now() }
      await journal.append([...entries, intent].map(toJournalRecord))
      const { state: path } = directory.paths
      await restoreRetainedState({ directory: path, generation: chosen.generation, className, nowMs: now(), tables })
      await directory.audit.append({
        event: 'restored',
        version: chosen.version,
        chainId,
        from: running,
        sinceMs: chosen.sinceMs
      })
      return { offer, done: true }
    })
  )
}

interface SimulatedStartInit extends Pick<PeerComponentsInit, 'config' | 'seed' | 'directory' | 'journal'> {
  readonly peer: string
  readonly tables: TableVerifier
  readonly nowMs: number
}

/**
 * Simulates a start of the peer, and returns the core's resulting state and journal entries. If an earlier restore was interrupted, the
 * simulated start also completes it.
 */
async function simulateStart({ peer, config, seed, directory, journal, tables, nowMs }: SimulatedStartInit) {
  const { paths, store, audit, bootEpoch: epoch } = directory
  const log = openLog(paths.log)
  let state: PeerState = createPeerState(toCoreConfig(peer, config, seed !== undefined))
  const entries: JournalEntry[] = []
  const take = (fact: CoreEvent): void => {
    const taken = step(state, { ...fact, now: { wallMs: nowMs, monoMs: 0 } })
    state = taken.state
    for (const effect of taken.effects) if (effect.effect === 'persist') entries.push(...effect.entries)
  }
  const trust = new TrustService({
    network: config.network,
    ...omitUndefined({ documents: seed && [...seed.documents, seed.descriptor] }),
    store,
    audit,
    now: () => nowMs,
    log,
    onFact: take
  })
  await trust.start()
  const found = await loadStateVersion(paths.state, tables)
  const journaled = toJournalEntries(journal.records, type =>
    log.warn({ type }, 'ignored a journal entry of another release')
  )
  take({ fact: 'start', epoch, entries: journaled, found, bundles: [], others: trust.otherDescriptors() })
  return { state, entries }
}

/** Throws if a part of a program's old state is missing. Call it before the journal records the restore. */
async function assertComplete(
  options: DriverOptions,
  { paths }: DataDirectory,
  { generation }: OldStateBackup,
  tables: TableVerifier
): Promise<void> {
  const kept = (await readStateMeta(paths.state, tables))?.kept?.find(each => each.generation === generation)
  const { values } = await ServiceConfigFile.open(paths.serviceConfig)
  if (kept !== undefined) (await loadServiceFiles(options, paths, values)).assertStateComplete(kept.spaces.object)
}

async function listOldStates({ paths }: DataDirectory, tables: TableVerifier): Promise<readonly OldStateBackup[]> {
  const meta = await readStateMeta(paths.state, tables)
  return (meta?.kept ?? [])
    .map(({ generation, current, chainId, sinceMs }) => ({ generation, version: current, chainId, sinceMs, bytes: 0 }))
    .reverse()
}

function selectOldState(
  { log, lineage }: PeerState,
  states: readonly OldStateBackup[],
  version: number | undefined
): OldStateBackup {
  const [newest] = states
  if (newest === undefined) throw new InstarError('BadInput', 'No state of an earlier version is kept here.')
  if (version === undefined) return newest
  const isKnown = lineage !== undefined && version >= lineage.since && version <= log.length
  const code = isKnown ? classAtVersion(log, lineage, version).codeVersion : version
  const chosen = states.find(each => each.version === code)
  if (chosen !== undefined) return chosen
  const kept = [...new Set(states.map(each => each.version))].join(', ')
  throw new InstarError('BadInput', `No state of version ${version} is kept here; there are states of version ${kept}.`)
}
