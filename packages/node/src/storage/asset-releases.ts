// A page can stay open after its release has ended, and the core does not remember which releases have run. So the peer lists them in a
// file beside the bundles. The file appears with the first release that has assets. Losing it only makes old pages need a reload.

import { hash } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import {
  assetIndexPath,
  classAt,
  isOfOtherChannel,
  maybeParseJson,
  messageOf,
  parseAssetIndex,
  type Manifest,
  type PeerState,
  type Routes
} from '@instar/core'
import { replaceFile } from '@instar/disk'
import type { AssetSet, ServedAssets } from '@instar/gateway/http'
import type { BundleStore } from '@instar/network/store'
import pLimit from 'p-limit'
import type { Logger } from 'pino'

/** How long a peer serves the assets of a release after it has stopped running that release. */
export const assetRetentionMs = 7 * 86_400_000
/** The maximum number of earlier releases whose assets a peer keeps for open pages. */
export const assetReleasesMax = 20

interface AssetReleasesInit {
  readonly state: () => Readonly<PeerState>
  /** Returns a new object whenever the state has changed. */
  readonly routes: () => Routes
  readonly bundles: Pick<BundleStore, 'has' | 'folderOf' | 'modulePath'>
  /** The folder of the bundles. */
  readonly directory: string
  readonly wallMs: () => number
  readonly log: Pick<Logger, 'warn'>
}

/** A release with assets. */
interface Release {
  /** The version that has brought the code. */
  readonly version: number
  readonly bundle: string
  /** When the peer stopped running the release. */
  readonly endedMs?: number
}

/** Decides which releases' assets this peer serves and keeps. */
export class AssetReleases {
  readonly #init: AssetReleasesInit
  readonly #file: string
  readonly #loaded = new Map<string, AssetSet>()
  readonly #verifying = new Set<string>()
  readonly #inTurn = pLimit(1)
  /** The releases that the peer has run, the latest first. */
  #ran: readonly Release[]
  #cached: { readonly routes: Routes; readonly assets: ServedAssets | undefined } | undefined

  constructor(init: AssetReleasesInit) {
    this.#init = init
    this.#file = join(init.directory, '.assets')
    this.#ran = loadReleases(this.#file)
  }

  /** Records which release runs. Call it after each change of the state. */
  recordRunning(): void {
    const { state, wallMs, log } = this.#init
    if (state().lineage === undefined) return
    const running = this.#releaseAt(state().running)
    const recorded = this.#ran.find(each => each.endedMs === undefined)
    if (isSameRelease(running, recorded)) return
    const earlier = this.#retained()
      .filter(each => !isSameRelease(each, running))
      .slice(0, assetReleasesMax)
      .map(each => ({ endedMs: wallMs(), ...each }))
    this.#ran = running === undefined ? earlier : [running, ...earlier]
    this.#cached = undefined
    this.#inTurn(() => replaceFile(this.#file, JSON.stringify(this.#ran), 0o600)).catch((thrown: unknown) =>
      log.warn(`${this.#file} cannot be written: ${messageOf(thrown)}`)
    )
  }

  /** Resolves when the list is on disk. */
  flush(): Promise<void> {
    return this.#inTurn(() => undefined)
  }

  /** Returns the bundles that the cleaner must keep for open pages. */
  neededBundles(): string[] {
    return this.#retained().map(each => each.bundle)
  }

  /** Returns the assets that the peer may serve now, or undefined if there are none. */
  served(): ServedAssets | undefined {
    const routes = this.#init.routes()
    if (this.#cached?.routes !== routes) this.#cached = { routes, assets: this.#collect(routes) }
    return this.#cached.assets
  }

  #collect(routes: Routes): ServedAssets | undefined {
    const { running } = this.#init.state()
    const byVersion = this.#servedReleases(routes)
    const all = (): Release[] => [...byVersion.values(), ...this.#retained()]
    const bundles = new Set(all().map(each => each.bundle))
    for (const bundle of this.#loaded.keys()) if (!bundles.has(bundle)) this.#loaded.delete(bundle)
    if (bundles.size === 0) return undefined
    const load = (release: Release | undefined): AssetSet | undefined => {
      // A peer goes on running a halted release that it has committed, and its users need the page.
      const isRunning = isSameRelease(release, byVersion.get(running))
      return release && (isRunning || !this.#init.state().halted.has(release.version)) ? this.#load(release) : undefined
    }
    return {
      at: (version = running) => load(byVersion.get(version)),
      withId: id => load(all().find(each => load(each)?.id === id)),
      recent: () => this.#retained().flatMap(each => load(each) ?? [])
    }
  }

  /** Returns the release of each served version. An old version gets the last patch of its contract, as its calls do. */
  #servedReleases({ entries }: Routes): Map<number, Release> {
    const state = this.#init.state()
    const own = entries.filter(
      each => each.version === state.running || (each.state === 'served' && !isOfOtherChannel(state, each.version))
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

  #releaseAt(version: number): Release | undefined {
    const { log, lineage } = this.#init.state()
    if (lineage === undefined || version < lineage.since || version > log.length) return undefined
    const { codeVersion, upgrade } = classAt(log, lineage, version)
    return upgrade.uses?.includes('assets') === true ? { version: codeVersion, bundle: upgrade.bundle } : undefined
  }

  #retained(): Release[] {
    const oldestMs = this.#init.wallMs() - assetRetentionMs
    return this.#ran.filter(({ endedMs = Infinity }) => endedMs > oldestMs)
  }

  #load({ version, bundle }: Release): AssetSet | undefined {
    const { state, bundles, log } = this.#init
    // After a fork, the number can belong to another release (§6).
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

  /** Lets the store verify a bundle. The store itself reports any damage, so its error needs no handling here. */
  #verify(bundle: string): void {
    if (this.#verifying.has(bundle)) return
    this.#verifying.add(bundle)
    const done = (): void => void this.#verifying.delete(bundle)
    this.#init.bundles.modulePath({ bundle, entry: assetIndexPath }).then(done, done)
  }
}

function isSameRelease(a: Release | undefined, b: Release | undefined): boolean {
  return a?.version === b?.version && a?.bundle === b?.bundle
}

/** Reads synchronously, because routing is synchronous. This happens once for each release. */
function loadAssetSet(bundleFolder: string, className: string, onDamaged: () => void): AssetSet {
  const manifest = JSON.parse(readFileSync(join(bundleFolder, 'manifest.json'), 'utf8')) as Manifest
  const bytes = readFileSync(join(bundleFolder, 'files', assetIndexPath))
  if (hash('sha256', bytes) !== manifest.files.find(each => each.path === assetIndexPath)?.sha256)
    throw new Error('their index does not match its digest')
  const index = parseAssetIndex(bytes)
  if (index.verdict !== 'accept') throw new Error(index.detail)
  const { id, files } = index.value
  return { id, className, files: new Map(files.map(file => [file.path, { ...file, bundleFolder, onDamaged }])) }
}

function loadReleases(file: string): Release[] {
  try {
    const listed = maybeParseJson(readFileSync(file, 'utf8')) as Release[]
    return listed.filter(each => typeof each.version === 'number' && typeof each.bundle === 'string')
  } catch {
    // Most peers have no such file, and a damaged one counts as empty.
    return []
  }
}
