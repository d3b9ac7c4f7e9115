// A browser tab can keep loading the assets of a release after the peer has stopped running that release. The core does not remember which
// releases have run, so the peer lists them in a file beside the bundles. The peer creates this file only when it first runs a release that
// has assets. If the file is lost, old tabs only need a reload.

import { hash } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { findOperatorRestriction, isVersionOfOtherChannel, type PeerState, type RoutingTable } from '@instar/core'
import {
  assetIndexPath,
  classAtVersion,
  maybeParseJson,
  messageOf,
  parseAssetIndex,
  type BundleManifest
} from '@instar/formats'
import { replaceFileAtomically } from '@instar/disk'
import type { AssetSet, ServedAssets } from '@instar/gateway/http'
import type { BundleStore } from '@instar/network/store'
import pLimit from 'p-limit'
import type { Logger } from 'pino'

/** How long a peer serves the assets of a release after it has stopped running that release. */
export const assetRetentionMs = 7 * 86_400_000
/** The maximum number of earlier releases whose web assets a peer keeps for browser tabs that are still open. */
export const releasesWithRetainedAssetsMax = 20

interface WebAssetTrackerInit {
  readonly state: () => Readonly<PeerState>
  /** Returns the routing table. It is a new object after each change of the state, so its identity can serve as a cache key. */
  readonly routes: () => RoutingTable
  readonly bundles: Pick<BundleStore, 'has' | 'folderOf' | 'modulePath'>
  /** The folder of the bundles. */
  readonly directory: string
  readonly wallMs: () => number
  readonly log: Pick<Logger, 'warn'>
}

/** A release with assets. */
interface AssetRelease {
  /** The version that introduced the code in this bundle. */
  readonly version: number
  readonly bundle: string
  /** When the peer stopped running the release. */
  readonly endedMs?: number
}

/** Decides for which releases this peer serves and keeps web assets, such as pages and scripts. */
export class WebAssetTracker {
  readonly #init: WebAssetTrackerInit
  readonly #file: string
  readonly #loaded = new Map<string, AssetSet>()
  readonly #verifying = new Set<string>()
  readonly #writeQueue = pLimit(1)
  /** The releases that the peer has run, the latest first. */
  #releaseHistory: readonly AssetRelease[]
  #cached: { readonly routes: RoutingTable; readonly assets: ServedAssets | undefined } | undefined

  constructor(init: WebAssetTrackerInit) {
    this.#init = init
    this.#file = join(init.directory, '.assets')
    this.#releaseHistory = loadReleases(this.#file)
  }

  /** Records which release is running now. Call it after each change of the peer's state. */
  recordRunning(): void {
    const { state, wallMs, log } = this.#init
    if (state().lineage === undefined) return
    const running = this.#releaseAt(state().running)
    const recorded = this.#releaseHistory.find(each => each.endedMs === undefined)
    if (isSameRelease(running, recorded)) return
    const earlier = this.#listRetainedReleases()
      .filter(each => !isSameRelease(each, running))
      .slice(0, releasesWithRetainedAssetsMax)
      .map(each => ({ endedMs: wallMs(), ...each }))
    this.#releaseHistory = running === undefined ? earlier : [running, ...earlier]
    this.#cached = undefined
    this.#writeQueue(() => replaceFileAtomically(this.#file, JSON.stringify(this.#releaseHistory), 0o600)).catch(
      (thrown: unknown) => log.warn(`${this.#file} cannot be written: ${messageOf(thrown)}`)
    )
  }

  /** Resolves when all pending writes of the release list are on disk. */
  flush(): Promise<void> {
    return this.#writeQueue(() => undefined)
  }

  /** Returns the bundles that the cleaner must keep, because open browser tabs may still load their assets. */
  neededBundles(): string[] {
    return this.#listRetainedReleases().map(each => each.bundle)
  }

  /** Returns the assets that the peer may serve now, or undefined if there are none. */
  servedAssets(): ServedAssets | undefined {
    const routes = this.#init.routes()
    if (this.#cached?.routes !== routes) this.#cached = { routes, assets: this.#collectServedAssets(routes) }
    return this.#cached.assets
  }

  #collectServedAssets(routes: RoutingTable): ServedAssets | undefined {
    const { running } = this.#init.state()
    const byVersion = this.#servedReleases(routes)
    const all = (): AssetRelease[] => [...byVersion.values(), ...this.#listRetainedReleases()]
    const bundles = new Set(all().map(each => each.bundle))
    for (const bundle of this.#loaded.keys()) if (!bundles.has(bundle)) this.#loaded.delete(bundle)
    if (bundles.size === 0) return undefined
    const load = (release: AssetRelease | undefined): AssetSet | undefined => {
      // Do not serve the assets of a halted release, unless the peer is running it. A peer keeps running a release if the halt came after the commit.
      const isRunning = isSameRelease(release, byVersion.get(running))
      return release && (isRunning || !isHalted(this.#init.state(), release.version)) ? this.#load(release) : undefined
    }
    return {
      forVersion: (version = running) => load(byVersion.get(version)),
      findById: id => load(all().find(each => load(each)?.id === id)),
      recent: () => this.#listRetainedReleases().flatMap(each => load(each) ?? [])
    }
  }

  /**
   * Maps each served version to the release that supplies its assets. An old version gets the assets of the newest installed release with
   * the same contract, just as its calls go to that release.
   */
  #servedReleases({ entries }: RoutingTable): Map<number, AssetRelease> {
    const state = this.#init.state()
    const own = entries.filter(
      each =>
        each.version === state.running || (each.state === 'served' && !isVersionOfOtherChannel(state, each.version))
    )
    const patches = new Map(
      own.filter(each => each.version <= state.running).map(each => [each.revision, each.version])
    )
    return new Map(
      own.flatMap(({ version, revision }) => {
        const release = this.#releaseAt(Math.max(version, patches.get(revision) ?? 0))
        return release === undefined ? [] : [[version, release]]
      })
    )
  }

  #releaseAt(version: number): AssetRelease | undefined {
    const { log, lineage } = this.#init.state()
    if (lineage === undefined || version < lineage.since || version > log.length) return undefined
    const { codeVersion, upgrade } = classAtVersion(log, lineage, version)
    return upgrade.uses?.includes('assets') === true ? { version: codeVersion, bundle: upgrade.bundle } : undefined
  }

  #listRetainedReleases(): AssetRelease[] {
    const oldestMs = this.#init.wallMs() - assetRetentionMs
    return this.#releaseHistory.filter(({ endedMs = Infinity }) => endedMs > oldestMs)
  }

  #load({ version, bundle }: AssetRelease): AssetSet | undefined {
    const { state, bundles, log } = this.#init
    // Look the upgrade up by its bundle too. After a fork is resolved, the number may belong to the other release (§6).
    const upgrade = state().log[version - 1]?.descriptor.classes.find(each => each.bundle === bundle)
    if (upgrade === undefined || !bundles.has(bundle)) return undefined
    if (this.#loaded.has(bundle)) return this.#loaded.get(bundle)
    try {
      const set = loadAssetSet(bundles.folderOf(bundle), upgrade.newClass, () => this.#verify(bundle))
      this.#loaded.set(bundle, set)
      return set
    } catch (thrown) {
      log.warn(`the assets of version ${version} cannot be read: ${messageOf(thrown)}`)
      this.#verify(bundle)
      return undefined
    }
  }

  /** Asks the bundle store to verify a bundle. The store reports any damage itself, so this method ignores the result. */
  #verify(bundle: string): void {
    if (this.#verifying.has(bundle)) return
    this.#verifying.add(bundle)
    const done = (): void => void this.#verifying.delete(bundle)
    this.#init.bundles.modulePath({ bundle, entry: assetIndexPath }).then(done, done)
  }
}

/** Whether the network or this peer's operator has halted a version. `instar halt --local` without a version halts all newer ones. */
function isHalted(state: Readonly<PeerState>, version: number): boolean {
  const local = findOperatorRestriction(state, version)
  return (
    state.halted.has(version) || local?.scope === 'version' || (version > state.running && local?.keepsCodeOut === true)
  )
}

function isSameRelease(a: AssetRelease | undefined, b: AssetRelease | undefined): boolean {
  return a?.version === b?.version && a?.bundle === b?.bundle
}

/** Reads and verifies the asset index of a bundle, once for each release. The reads are synchronous, because routing is synchronous. */
function loadAssetSet(bundleFolder: string, className: string, onDamaged: () => void): AssetSet {
  const manifest = JSON.parse(readFileSync(join(bundleFolder, 'manifest.json'), 'utf8')) as BundleManifest
  const bytes = readFileSync(join(bundleFolder, 'files', assetIndexPath))
  if (hash('sha256', bytes) !== manifest.files.find(each => each.path === assetIndexPath)?.sha256)
    throw new Error('their index does not match its digest')
  const index = parseAssetIndex(bytes)
  if (index.verdict !== 'accept') throw new Error(index.detail)
  const { id, files } = index.value
  return { id, className, files: new Map(files.map(file => [file.path, { ...file, bundleFolder, onDamaged }])) }
}

function loadReleases(file: string): AssetRelease[] {
  try {
    const listed = maybeParseJson(readFileSync(file, 'utf8')) as AssetRelease[]
    return listed.filter(each => typeof each.version === 'number' && typeof each.bundle === 'string')
  } catch {
    // Return an empty list if the file is missing, as it is at most peers, or if it is damaged.
    return []
  }
}
