import { InstarError, messageOf, omitUndefined } from '@instar/formats'
import pLimit from 'p-limit'
import { bundleLimits } from '../overlay/limits.js'
import type { Overlay } from '../overlay/overlay.js'
import type { RejectionCounter } from '../overlay/rejection-counter.js'
import { BandwidthLimiter } from '../overlay/bulk-transfer.js'
import { type BundleCopyStatus, bundleProtocol } from './bundle-messages.js'
import { BundleServer } from './bundle-server.js'
import type { BundleStore } from './bundle-store.js'
import {
  BundleDownload,
  type BundleFetchLimits,
  type BundleFetchOptions,
  type BundleFetchProgress,
  defaultBundleFetchLimits
} from './download.js'
import { BundleProvider } from './provider.js'
import { ProviderRanking } from './provider-ranking.js'

export interface BundleExchangeInit {
  readonly store: BundleStore
  readonly overlay: Pick<Overlay, 'handle' | 'openStream'>
  /** Whether a peer is admitted. When a download chooses its providers, strangers cannot displace admitted peers. */
  readonly isAdmitted: (peer: string) => boolean
  /**
   * Whether the given peer may download bundles from this peer. `pass` is optional: it is an author's signature, which proves that the
   * given peer belongs to that author.
   */
  readonly mayDownload: (peer: string, pass: string | undefined) => boolean
  /** Whether a signed version names the bundle. This peer downloads a bundle at another peer's request only if it is published. */
  readonly isPublished: (bundle: string) => boolean
  /**
   * Returns the author pass that this peer sends with its requests. The pass is an author's signature, which proves that this peer belongs
   * to that author.
   */
  readonly pass?: () => string | undefined
  /** The operator's limits for all transfers of bundles together, in megabits per second. */
  readonly mbits?: { readonly up?: number | undefined; readonly down?: number | undefined }
  readonly onProgress?: () => void
  /** Runs when a peer has sent wrong bytes. For some time, no more bundles are requested from that peer. */
  readonly onLiar?: (peer: string, bundle: string, detail: string) => void
  readonly limits?: Partial<BundleFetchLimits>
  readonly refusals?: RejectionCounter
  readonly now?: () => number
  readonly random?: () => number
}

/** A download that `keep` has started stops if the request is not repeated within this time. */
const copyRequestTtlMs = 60_000

/** Fetches bundles from other peers. Also sends complete and unfinished bundles to others. */
export class BundleExchange {
  readonly #init: BundleExchangeInit
  readonly #limits: BundleFetchLimits
  readonly #server: BundleServer
  readonly #providerRanking: ProviderRanking
  readonly #rate: BandwidthLimiter | undefined
  readonly #serialize = pLimit(1)
  readonly #downloads = new Map<string, { readonly download: BundleDownload; readonly ended: Promise<void> }>()
  readonly #requested = new Map<string, { timer: NodeJS.Timeout; from: readonly string[]; failure?: string }>()
  readonly #stopping = new AbortController()

  constructor(init: BundleExchangeInit) {
    const { up, down } = init.mbits ?? {}
    this.#init = init
    this.#limits = Object.freeze({ ...defaultBundleFetchLimits, ...init.limits })
    this.#providerRanking = new ProviderRanking(init.now ?? Date.now, init.random ?? Math.random)
    this.#rate = down === undefined ? undefined : new BandwidthLimiter(down)
    this.#server = new BundleServer({
      ...init,
      rate: up === undefined ? undefined : new BandwidthLimiter(up),
      offerWaitMs: this.#limits.slowMs,
      copy: (bundle, from) => (from === undefined ? this.#buildCopyStatus(bundle) : this.replicate(bundle, [from]))
    })
  }

  /** Registers the protocol. Call it before the overlay starts. */
  start(): Promise<void> {
    return this.#init.overlay.handle(bundleProtocol, (...request) => this.#server.serve(...request), {
      maxInboundStreams: 2 * bundleLimits.streamsPerPeerMax
    })
  }

  async stop(): Promise<void> {
    this.#stopping.abort()
    await Promise.allSettled([...this.#downloads.values()].map(each => each.ended))
    this.#server.close()
  }

  /** Returns the progress of each running download, by bundle. */
  progress(): ReadonlyMap<string, BundleFetchProgress> {
    return new Map([...this.#downloads].map(([bundle, { download }]) => [bundle, download.progress()]))
  }

  /**
   * Fetches a bundle, and resolves when it is verified and stored. If no peer can provide the bundle, retries with backoff. Callers that
   * want the same bundle share one download, which stops when the signals of all of them have aborted.
   *
   * @throws InstarError DiskFull, BundleInvalid (the manifest is inconsistent), Stopped
   */
  async fetch(bundle: string, options: BundleFetchOptions): Promise<void> {
    const signal = AbortSignal.any([options.signal, this.#stopping.signal])
    const { download, ended } = this.#downloads.get(bundle) ?? this.#startDownload(bundle)
    const leave = (): void => {
      download.callers.delete(options)
      if (download.callers.size === 0)
        download.stop(new InstarError('Stopped', `The fetch of the bundle ${bundle} was stopped.`))
    }
    download.callers.add(options)
    if (signal.aborted) leave()
    signal.addEventListener('abort', leave)
    await ended.finally(() => signal.removeEventListener('abort', leave))
  }

  /**
   * Downloads a published bundle in order to keep a replica, even if this peer will never run it. Returns the progress. Repeat the call
   * until the copy is complete.
   */
  replicate(bundle: string, from: readonly string[]): BundleCopyStatus {
    const { store, isPublished } = this.#init
    const known = this.#requested.get(bundle)
    if (known !== undefined) {
      known.from = from
      if (known.failure === undefined) known.timer.refresh()
    } else if (!store.has(bundle) && isPublished(bundle)) {
      const expired = new AbortController()
      const end = (): void => {
        clearTimeout(request.timer)
        if (this.#requested.get(bundle) === request) this.#requested.delete(bundle)
        expired.abort()
      }
      const request = { from, timer: setTimeout(end, copyRequestTtlMs).unref() }
      this.#requested.set(bundle, request)
      this.fetch(bundle, { providers: () => request.from, signal: expired.signal }).then(end, (thrown: unknown) =>
        Object.assign(request, { failure: messageOf(thrown).slice(0, 500) })
      )
    }
    return this.#buildCopyStatus(bundle)
  }

  /**
   * Queries a peer for how much of a bundle it has. If `keep` is true, that peer downloads the rest from this peer. Returns undefined if
   * the peer does not respond.
   */
  async requestCopyStatus(peer: string, bundle: string, keep: boolean): Promise<BundleCopyStatus | undefined> {
    const provider = this.#connect(peer)
    return provider.requestCopyStatus(bundle, keep).finally(() => provider.close())
  }

  #buildCopyStatus(bundle: string): BundleCopyStatus {
    const failure = omitUndefined({ reason: this.#requested.get(bundle)?.failure })
    const download = this.#downloads.get(bundle)?.download
    const { isStalled: _, ...progress } = download?.progress() ?? { done: 0, isStalled: false }
    return { complete: this.#init.store.has(bundle), ...progress, ...failure }
  }

  #connect(peer: string, onBytes?: (bytes: number) => void): BundleProvider {
    const { overlay, pass } = this.#init
    return new BundleProvider({ overlay, peer, stallMs: this.#limits.stallMs, pass: pass?.(), onBytes })
  }

  #startDownload(bundle: string) {
    const { store, isAdmitted, refusals, onLiar, onProgress } = this.#init
    const download = new BundleDownload({
      bundle,
      store,
      isAdmitted,
      limits: this.#limits,
      record: this.#providerRanking,
      rate: this.#rate,
      inTurn: this.#serialize,
      connect: (peer, onBytes) => this.#connect(peer, onBytes),
      onProgress: () => onProgress?.(),
      onLiar: (peer, detail) => {
        refusals?.count('bundle', 'Lied', peer, detail)
        onLiar?.(peer, bundle, detail)
      }
    })
    const running = { download, ended: download.run().finally(() => this.#downloads.delete(bundle)) }
    this.#downloads.set(bundle, running)
    return running
  }
}
