import { relative } from 'node:path'
import {
  bundlesOfUpgrade,
  durationWords,
  effectivePolicy,
  InstarError,
  previewCleanUp,
  toIsoTime,
  unlessAborted,
  whyNotCleaned,
  type Fact,
  type PeerState,
  type Staying,
  plural,
  publishedUpdates
} from '@instar/core'
import type { DataPaths, ScratchFolder } from '@instar/disk'
import type { Driver } from '@instar/driver'
import type { BundleStore } from '@instar/network/store'
import { storeOf, type FolderVolumes } from '@instar/program'
import { listSetAside } from '@instar/simulator-runtime/host'
import type { Garbage, GarbageReport } from '../schema/control-types.js'
import { bytesAt, pathsIn, toFound, type Cleaner, type Cleaning, type LeftOver } from '../../storage/cleaner.js'

export interface GarbageCollectionInit {
  readonly state: () => Readonly<PeerState>
  readonly input: (fact: Fact) => void
  readonly cleaner: Pick<Cleaner, 'preview' | 'nextAsked'>
  readonly bundles: Pick<BundleStore, 'onDisk' | 'folderOf'>
  readonly driver: Pick<Driver, 'keepStates'>
  readonly paths: Pick<DataPaths, 'root' | 'aside' | 'databases' | 'state'>
  readonly volumes: Pick<FolderVolumes, 'listSetAside'>
  readonly scratch: ScratchFolder
  readonly wallMs: () => number
  readonly monoMs: () => number
}

/** Cleans the data directory for an operator, and reports the result. */
export class GarbageCollection {
  readonly #init: GarbageCollectionInit

  constructor(init: GarbageCollectionInit) {
    this.#init = init
  }

  /**
   * Removes unused bundles, states and files now, and reports what was removed and what stays. With `dryRun`, it only reports.
   * @throws InstarError BadInput if a cleanup is not possible now; Stopped if `signal` aborts (the cleanup itself continues)
   */
  async collect({ dryRun }: { readonly dryRun: boolean }, signal: AbortSignal): Promise<GarbageReport> {
    const { state, wallMs, monoMs, cleaner, input } = this.#init
    const obstacle = whyNotCleaned(state())
    if (obstacle !== undefined)
      throw new InstarError('BadInput', `Cleanup is not possible now: ${obstacle}. Try again when that has ended.`)
    const stays = previewCleanUp(state(), { wallMs: wallMs(), monoMs: monoMs() })
    const { bundles } = stays.bundles
    const keep = { bundles: bundles === 'all' ? bundles : [...bundles], states: stays.states, isAsked: true }
    if (dryRun) return report(this.#init, stays, true, await cleaner.preview(keep))
    const cleaned = cleaner.nextAsked()
    input({ fact: 'clean' })
    const cancelled = () => new InstarError('Stopped', 'The request was cancelled; the cleanup itself continues.')
    return report(this.#init, stays, false, await unlessAborted(cleaned, signal, cancelled))
  }
}

async function report(
  init: GarbageCollectionInit,
  stays: Staying,
  dryRun: boolean,
  { removed, later, failed }: Cleaning
): Promise<GarbageReport> {
  const state = init.state()
  const why = (each: LeftOver): Garbage => ({
    kind: each.kind,
    name: each.name,
    bytes: each.bytes,
    because: whyUnneeded(state, each)
  })
  const going = new Set([...removed, ...later, ...failed].map(each => each.name))
  return {
    dryRun,
    removed: removed.map(why),
    later: later.map(each => toLater(why(each), each.fromMs)),
    failed: failed.map(each => ({ ...why(each), because: each.cause })),
    kept: [...(await keptBundles(init, stays, going)), ...(await keptStates(init, going)), ...(await keptFiles(init))]
  }
}

function toLater(garbage: Garbage, fromMs = 0): GarbageReport['later'][number] {
  const young =
    garbage.kind === 'bundle'
      ? 'but it arrived less than an hour ago, and a version that is being published may need it'
      : 'but it was written less than an hour ago'
  return { ...garbage, because: `${garbage.because}, ${young}`, from: new Date(fromMs).toISOString() }
}

function whyUnneeded(state: Readonly<PeerState>, { kind, name, isSetAside }: LeftOver): string {
  if (isSetAside === true)
    return 'it can no longer be restored, but its data is set aside, because a restore has undone its writes'
  if (kind === 'file') return 'it is left over from a process that has ended'
  if (kind === 'state')
    return `the policy keeps old states for ${durationWords(effectivePolicy(state).oldStates.keepMs)}, up to its size limit`
  const named = [...state.log, ...state.trusted].flatMap(({ version, descriptor }) =>
    descriptor.classes
      .filter(each => bundlesOfUpgrade(each).includes(name))
      .map(({ newClass }) => `the ${newClass} of version ${version}`)
  )
  const update = publishedUpdates(state.log).find(({ files }) => Object.values(files).includes(name))
  const [first = update && `Instar ${update.release}`] = named
  return first === undefined ? 'no version known to this peer uses it' : `no admitted peer needs ${first} any more`
}

async function keptBundles(
  init: GarbageCollectionInit,
  { bundles }: Staying,
  going: ReadonlySet<string>
): Promise<Garbage[]> {
  const kept = (await init.bundles.onDisk()).filter(each => !going.has(each))
  if (kept.length === 0) return []
  let bytes = 0
  for (const each of kept) bytes += await bytesAt(init.bundles.folderOf(each))
  const name = plural(kept.length, 'bundle')
  return [{ kind: 'bundle', name, bytes, because: bundles.because }]
}

async function keptStates({ driver, state }: GarbageCollectionInit, going: ReadonlySet<string>): Promise<Garbage[]> {
  const states = await driver.keepStates('all')
  if (states === undefined)
    return [
      { kind: 'state', name: 'old states', bytes: 0, because: 'the host is not running, so they cannot be listed' }
    ]
  const { keepMs } = effectivePolicy(state()).oldStates
  return states
    .map(each => ({ ...toFound(each), because: `the policy keeps it until ${toIsoTime(each.sinceMs + keepMs)}` }))
    .filter(({ name }) => !going.has(name))
}

async function keptFiles({ paths, volumes, scratch }: GarbageCollectionInit): Promise<Garbage[]> {
  const kept: Garbage[] = []
  const add = async (path: string, because: string): Promise<void> =>
    void kept.push({ kind: 'file', name: relative(paths.root, path), bytes: await bytesAt(path), because })
  for (const path of await pathsIn(paths.aside, () => true))
    await add(
      path,
      '`instar peer reset` or a restore has moved it aside; delete it by hand if you do not need it any more'
    )
  const setAside = [paths.state, paths.databases].flatMap(each => listSetAside(storeOf(each)))
  for (const { path, version } of [...setAside, ...volumes.listSetAside()])
    await add(
      path,
      `it has writes of version ${version} that were set aside; delete it by hand if you do not need it any more`
    )
  for (const path of await pathsIn(scratch.directory, name => scratch.isInUse(name)))
    await add(path, 'a rehearsal uses it')
  return kept
}
