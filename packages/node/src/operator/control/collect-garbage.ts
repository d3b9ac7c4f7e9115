import { relative } from 'node:path'
import {
  type CoreEvent,
  effectivePolicy,
  findCleanUpBlocker,
  listPublishedUpdates,
  type PeerState,
  previewCleanUp,
  type RetainedData
} from '@instar/core'
import { formatCount, formatDuration, InstarError, listUpgradeBundles, toIsoTime, unlessAborted } from '@instar/formats'
import type { DataPaths, ScratchFolderManager } from '@instar/disk'
import type { Driver, PluggedDriver } from '@instar/driver'
import { snapshotStoreOf } from '@instar/driver/files'
import type { BundleStore } from '@instar/network/store'
import { listSetAsideData } from '@instar/simulator-runtime/peer'
import type { GarbageCollectionReport, GarbageItem } from '../schema/control-types.js'
import {
  convertOldStateToDiskItem,
  listMatchingPaths,
  measurePathBytes,
  type CleanupResult,
  type DiskCleaner,
  type UnneededDiskItem
} from '../../storage/cleaner.js'

export interface GarbageCollectorInit {
  readonly state: () => Readonly<PeerState>
  readonly input: (fact: CoreEvent) => void
  readonly cleaner: Pick<DiskCleaner, 'preview' | 'waitForManualCleanup'>
  readonly bundles: Pick<BundleStore, 'listIncludingPartial' | 'folderOf'>
  readonly driver: Pick<Driver, 'keepStates'>
  readonly paths: Pick<DataPaths, 'root' | 'aside' | 'databases' | 'state'>
  readonly programs: Pick<PluggedDriver, 'listSetAside'>
  readonly scratch: ScratchFolderManager
  readonly wallMs: () => number
  readonly monoMs: () => number
}

/** Cleans the data directory for an operator, and reports the result. */
export class GarbageCollector {
  readonly #init: GarbageCollectorInit

  constructor(init: GarbageCollectorInit) {
    this.#init = init
  }

  /**
   * Removes unused bundles, states and files now, and reports what was removed and what stays. With `dryRun`, it only reports.
   * @throws InstarError BadInput if a cleanup is not possible now; Stopped if `signal` aborts (the cleanup itself continues)
   */
  async collect({ dryRun }: { readonly dryRun: boolean }, signal: AbortSignal): Promise<GarbageCollectionReport> {
    const { state, wallMs, monoMs, cleaner, input } = this.#init
    const blocker = findCleanUpBlocker(state())
    if (blocker !== undefined)
      throw new InstarError('BadInput', `Cleanup is not possible now: ${blocker}. Try again when that has ended.`)
    const retained = previewCleanUp(state(), { wallMs: wallMs(), monoMs: monoMs() })
    const { bundles } = retained.bundles
    const keep = { bundles: bundles === 'all' ? bundles : [...bundles], states: retained.states, isAsked: true }
    if (dryRun) return buildGarbageReport(this.#init, retained, true, await cleaner.preview(keep))
    const cleaned = cleaner.waitForManualCleanup()
    input({ fact: 'clean' })
    const cancelled = () => new InstarError('Stopped', 'The request was cancelled; the cleanup itself continues.')
    return buildGarbageReport(this.#init, retained, false, await unlessAborted(cleaned, signal, cancelled))
  }
}

async function buildGarbageReport(
  init: GarbageCollectorInit,
  retained: RetainedData,
  dryRun: boolean,
  { removed, later, failed }: CleanupResult
): Promise<GarbageCollectionReport> {
  const state = init.state()
  const why = (each: UnneededDiskItem): GarbageItem => ({
    kind: each.kind,
    name: each.name,
    bytes: each.bytes,
    because: explainUnneeded(state, each)
  })
  const garbageNames = new Set([...removed, ...later, ...failed].map(each => each.name))
  return {
    dryRun,
    removed: removed.map(why),
    later: later.map(each => toDeferredGarbage(why(each), each.fromMs)),
    failed: failed.map(each => ({ ...why(each), because: each.cause })),
    kept: [
      ...(await listRetainedBundles(init, retained, garbageNames)),
      ...(await listRetainedStates(init, garbageNames)),
      ...(await listRetainedFiles(init))
    ]
  }
}

function toDeferredGarbage(garbage: GarbageItem, fromMs = 0): GarbageCollectionReport['later'][number] {
  const young =
    garbage.kind === 'bundle'
      ? 'but it arrived less than an hour ago, and a version that is being published may need it'
      : 'but it was written less than an hour ago'
  return { ...garbage, because: `${garbage.because}, ${young}`, from: new Date(fromMs).toISOString() }
}

function explainUnneeded(state: Readonly<PeerState>, { kind, name, isSetAside }: UnneededDiskItem): string {
  if (isSetAside === true)
    return 'it can no longer be restored, but its data is set aside, because a restore has undone its writes'
  if (kind === 'file') return 'it is left over from a process that has ended'
  if (kind === 'state')
    return `the policy keeps old states for ${formatDuration(effectivePolicy(state).oldStates.keepMs)}, up to its size limit`
  const named = [...state.log, ...state.trusted].flatMap(({ version, descriptor }) =>
    descriptor.classes
      .filter(each => listUpgradeBundles(each).includes(name))
      .map(({ newClass }) => `the ${newClass} of version ${version}`)
  )
  const update = listPublishedUpdates(state.log).find(({ files }) => Object.values(files).includes(name))
  const [first = update && `Instar ${update.release}`] = named
  return first === undefined ? 'no version known to this peer uses it' : `no admitted peer needs ${first} any more`
}

async function listRetainedBundles(
  init: GarbageCollectorInit,
  { bundles }: RetainedData,
  garbageNames: ReadonlySet<string>
): Promise<GarbageItem[]> {
  const kept = (await init.bundles.listIncludingPartial()).filter(each => !garbageNames.has(each))
  if (kept.length === 0) return []
  let bytes = 0
  for (const each of kept) bytes += await measurePathBytes(init.bundles.folderOf(each))
  const name = formatCount(kept.length, 'bundle')
  return [{ kind: 'bundle', name, bytes, because: bundles.because }]
}

async function listRetainedStates(
  { driver, state }: GarbageCollectorInit,
  garbageNames: ReadonlySet<string>
): Promise<GarbageItem[]> {
  const states = await driver.keepStates('all')
  if (states === undefined)
    return [
      { kind: 'state', name: 'old states', bytes: 0, because: 'the host is not running, so they cannot be listed' }
    ]
  const { keepMs } = effectivePolicy(state()).oldStates
  return states
    .map(each => ({
      ...convertOldStateToDiskItem(each),
      because: `the policy keeps it until ${toIsoTime(each.sinceMs + keepMs)}`
    }))
    .filter(({ name }) => !garbageNames.has(name))
}

async function listRetainedFiles({ paths, programs, scratch }: GarbageCollectorInit): Promise<GarbageItem[]> {
  const kept: GarbageItem[] = []
  const add = async (path: string, because: string): Promise<void> =>
    void kept.push({ kind: 'file', name: relative(paths.root, path), bytes: await measurePathBytes(path), because })
  for (const path of await listMatchingPaths(paths.aside, () => true))
    await add(
      path,
      '`instar peer reset` or a restore has moved it aside; delete it by hand if you do not need it any more'
    )
  const setAside = [paths.state, paths.databases].flatMap(each => listSetAsideData(snapshotStoreOf(each)))
  for (const { path, version } of [...setAside, ...programs.listSetAside()])
    await add(
      path,
      `it has writes of version ${version} that were set aside; delete it by hand if you do not need it any more`
    )
  for (const path of await listMatchingPaths(scratch.directory, name => scratch.isInUse(name)))
    await add(path, 'a rehearsal uses it')
  return kept
}
