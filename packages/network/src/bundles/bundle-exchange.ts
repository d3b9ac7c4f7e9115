import { setTimeout as wait } from 'node:timers/promises'
import { defined, InstarError, invariant } from '@instar/core'
import { bundleLimits } from '../overlay/limits.js'
import type { Overlay } from '../overlay/overlay.js'
import type { Refusals } from '../overlay/refusals.js'
import { sha256 } from './bundle-folder.js'
import { BundleServer, bundleProtocol } from './bundle-server.js'
import type { BundleStore } from './bundle-store.js'
import { ChunkScheduler } from './chunk-scheduler.js'
import type { PartialBundle } from './partial-bundle.js'
import { Provider } from './provider.js'
import { ProviderRecord } from './provider-record.js'

interface FetchOptions {
  /** Returns the ids of peers that may have the bundle. Called before each round of download attempts. */
  readonly providers: () => readonly string[]
  /** Looks for more peers that may have the bundle. After several download rounds without data, it runs after every round. */
  readonly search?: () => void
  readonly signal: AbortSignal
  /** Runs whenever the progress changes. If the fetch is stalled, `reason` says why (R18). */
  readonly onProgress?: (progress: FetchProgress) => void
  /** Runs when a peer has sent wrong bytes. For some time, no more bundles are requested from that peer. */
  readonly onLiar?: (peer: string, detail: string) => void
}

export interface FetchProgress {
  readonly bytes: number
  readonly bytesTotal?: number
  /** The number of peers that are sending parts of the bundle now. */
  readonly providers: number
  readonly reason?: string
}

export interface BundleExchangeInit {
  readonly store: BundleStore
  readonly overlay: Pick<Overlay, 'handle' | 'openStream'>
  /** Whether a peer is admitted. Strangers cannot crowd such peers out of a download. */
  readonly isAdmitted?: (peer: string) => boolean
  readonly limits?: Partial<FetchLimits>
  readonly refusals?: Refusals
  readonly now?: () => number
  readonly random?: () => number
}

export interface FetchLimits {
  readonly providersMax: number
  readonly window: number
  /** If a peer sends almost nothing for this long, its chunks are requested elsewhere, and it is skipped for the rest of the round. */
  readonly stallMs: number
  /** If a chunk has not arrived after this delay, it is also requested from an idle peer. */
  readonly slowMs: number
  readonly backoffMs: readonly [first: number, last: number]
}

const defaultFetchLimits: FetchLimits = Object.freeze({
  providersMax: 6,
  window: 4,
  stallMs: 20_000,
  slowMs: 2_000,
  backoffMs: Object.freeze([200, 5_000] as const)
})

/**
 * Fetches bundles, which contain the code of upgrades, from other peers. Also sends the stored bundles to others. Uses the protocol
 * `/instar/bundle/1`.
 */
export class BundleExchange {
  readonly #init: BundleExchangeInit
  readonly #limits: FetchLimits
  readonly #server: BundleServer
  readonly #record: ProviderRecord
  readonly #fetching = new Set<string>()
  readonly #stopping = new AbortController()

  constructor(init: BundleExchangeInit) {
    this.#init = init
    this.#limits = Object.freeze({ ...defaultFetchLimits, ...init.limits })
    this.#server = new BundleServer(init.store, init.refusals)
    this.#record = new ProviderRecord(init.now ?? Date.now, init.random ?? Math.random)
  }

  /** Registers the protocol. Call it before the overlay starts. */
  start(): Promise<void> {
    return this.#init.overlay.handle(bundleProtocol, (...request) => this.#server.serve(...request), {
      maxInboundStreams: 2 * bundleLimits.streamsPerPeerMax
    })
  }

  async stop(): Promise<void> {
    this.#stopping.abort()
    await this.#server.close()
  }

  /**
   * Fetches a bundle, and resolves when it is verified and stored.
   *
   * Downloads the manifest first, then the files in chunks from several peers in parallel. If no peer can provide the bundle, retries with
   * backoff. Gives up only if `signal` aborts or a local error occurs.
   *
   * @throws InstarError DiskFull, BundleInvalid (the manifest is inconsistent), Stopped
   */
  async fetch(bundle: string, options: FetchOptions): Promise<void> {
    const limits = this.#limits
    invariant(!this.#fetching.has(bundle), 'no two fetches of the same bundle run at once')
    const signal = AbortSignal.any([options.signal, this.#stopping.signal])
    this.#fetching.add(bundle)
    try {
      await fetchRounds({ ...this.#init, bundle, limits, signal, options, record: this.#record, liars: new Set() })
    } catch (thrown) {
      if (signal.aborted)
        throw new InstarError('Stopped', `The fetch of the bundle ${bundle} was stopped.`, { cause: thrown })
      throw thrown
    } finally {
      this.#fetching.delete(bundle)
    }
  }
}

interface Fetch extends Pick<BundleExchangeInit, 'store' | 'overlay' | 'refusals' | 'isAdmitted'> {
  readonly bundle: string
  readonly limits: FetchLimits
  readonly signal: AbortSignal
  readonly options: FetchOptions
  readonly record: ProviderRecord
  readonly liars: Set<string>
}

/** Fetches in rounds until the bundle is complete. Each round uses the peers that are known when it starts. */
async function fetchRounds(fetch: Fetch): Promise<void> {
  const { bundle, store, overlay, limits, signal, options, record, liars } = fetch
  const [firstMs, lastMs] = limits.backoffMs
  let partial = await openEarlier(fetch)
  let backoffMs = firstMs

  function report(providers: number, reason?: string): void {
    const total = partial?.bytesTotal
    const missing = partial?.missingBytes()
    options.onProgress?.({
      bytes: (total ?? 0) - (missing ?? 0),
      ...defined({ bytesTotal: total }),
      providers,
      ...defined({ reason })
    })
  }

  while (!store.has(bundle)) {
    signal.throwIfAborted()
    const known = options.providers().filter(peer => !liars.has(peer))
    const providers = record
      .choose(known, limits.providersMax, fetch.isAdmitted)
      .map(peer => new Provider({ overlay, peer, limits, signal }))
    try {
      partial ??= await firstManifest(fetch, providers)
      if (partial !== undefined) {
        const before = partial.missingBytes()
        await fetchChunks(fetch, partial, providers, report)
        if (partial.missingBytes() < before) backoffMs = firstMs
        if (partial.missingBytes() === 0) {
          await partial.finish()
          return
        }
      }
    } finally {
      for (const provider of providers) provider.close()
      for (const provider of providers) if (!provider.hasDelivered()) record.gaveNothing(provider.peer)
    }
    const reached = await Promise.all(providers.map(provider => provider.reached()))
    report(0, whyIncomplete(known.length, reached.filter(Boolean).length, liars.size))
    // Look for more peers. If all neighbours run on another platform, none of them will ever have this bundle.
    if (backoffMs === lastMs) options.search?.()
    await wait(backoffMs, undefined, { signal })
    backoffMs = Math.min(lastMs, backoffMs * 2)
  }
}

function whyIncomplete(known: number, reached: number, liars: number): string {
  const lied = liars === 0 ? '' : `; ${liars} sent bytes that do not belong to it`
  if (known === 0) return `this peer waits for a connection to an admitted peer that has the bundle${lied}`
  if (reached === 0) return `none of the ${known} peers that may have the bundle can be reached${lied}`
  return `none of the ${reached} peers that were asked sent the complete bundle${lied}`
}

/** Continues a download that was interrupted when the peer stopped. */
async function openEarlier({ bundle, store }: Fetch): Promise<PartialBundle | undefined> {
  const manifest = await store.partialManifest(bundle)
  // If the stored manifest is damaged, it is fetched again.
  return manifest && sha256(manifest) === bundle ? store.openPartial(manifest) : undefined
}

/**
 * Requests the manifest from all peers of this round, and uses the first valid answer. The id of a bundle is the hash of its manifest, so
 * each answer can be checked.
 */
async function firstManifest(fetch: Fetch, providers: readonly Provider[]): Promise<PartialBundle | undefined> {
  const answers = providers.map(async provider => {
    const bytes = await provider.manifest(fetch.bundle)
    if (bytes === undefined) throw new Error('not there')
    if (sha256(bytes) === fetch.bundle) return bytes
    dropLiar(fetch, provider, 'its manifest does not match the bundle id')
    throw new Error('wrong manifest')
  })
  const first = await Promise.any(answers).catch(() => undefined)
  return first && fetch.store.openPartial(first)
}

function dropLiar({ liars, options, record, refusals }: Fetch, provider: Provider, detail: string): void {
  if (liars.has(provider.peer)) return
  liars.add(provider.peer)
  record.lied(provider.peer)
  refusals?.count('bundle', 'Lied', provider.peer, detail)
  provider.close()
  options.onLiar?.(provider.peer, detail)
}

/** Requests missing chunks from each peer. Stops using a peer when no chunk is left, a request fails, or the peer sends wrong bytes. */
async function fetchChunks(
  fetch: Fetch,
  partial: PartialBundle,
  providers: readonly Provider[],
  report: (providers: number) => void
): Promise<void> {
  const { bundle, limits } = fetch
  const board = new ChunkScheduler(partial.missing(), limits.slowMs)
  let working = providers.length

  async function work(provider: Provider): Promise<void> {
    while (provider.open) {
      const ref = await board.take(provider.peer)
      if (ref === undefined) return
      const bytes = await provider.chunk(bundle, ref)
      // Verify each chunk before writing it (R19). An invalid chunk is requested again from another peer.
      if (bytes !== undefined && (await partial.write(ref, bytes))) {
        provider.noteDelivery()
        fetch.record.gave(provider.peer)
        board.done(ref)
        report(working)
        // Do not wait for slower peers that still send the same chunks.
        if (partial.missingBytes() === 0) for (const each of providers) each.close()
        continue
      }
      board.giveBack(ref, provider.peer)
      if (bytes !== undefined)
        dropLiar(fetch, provider, `chunk ${ref.chunk} of ${ref.path} does not match the manifest`)
      provider.close()
    }
  }

  await Promise.all(
    providers.map(async provider => {
      try {
        if (!(await provider.reached())) return
        await Promise.all(Array.from({ length: limits.window }, () => work(provider)))
      } catch (thrown) {
        // A local disk error ends the round, because downloading from another peer would fail too.
        board.end()
        throw thrown
      } finally {
        working--
        if (working === 0) board.end()
      }
    })
  )
}
