// A download fetches from several peers (providers) in parallel. It sends each provider the list of missing chunks, gets an offer, claims
// the offered chunks, and fetches them as one compressed piece. A provider that has no more missing chunks is replaced by another one. Each
// piece is verified and written when it arrives. So this peer can serve it to others immediately, and a killed download loses only the
// pieces in transit.

import { setTimeout as wait } from 'node:timers/promises'
import { formatDuration, omitUndefined } from '@instar/formats'
import type { BandwidthLimiter } from '../overlay/bulk-transfer.js'
import { bundleLimits } from '../overlay/limits.js'
import { hashBundleBytes, sumChunkBytes } from './bundle-folder.js'
import type { BundleCopyStatus, PieceOffer } from './bundle-messages.js'
import type { BundleStore } from './bundle-store.js'
import type { PartialBundle } from './partial-bundle.js'
import { decodePiece, decompressPieceIntoChunks, freeLargeBuffer } from './piece.js'
import type { BundleProvider } from './provider.js'
import type { ProviderRanking } from './provider-ranking.js'

export interface BundleFetchOptions {
  /** Returns the ids of peers that may have the bundle. */
  readonly providers: () => readonly string[]
  /** Looks for more peers that may have the bundle. It runs regularly while no data arrives. */
  readonly search?: () => void
  readonly signal: AbortSignal
}

/** The limits of each download, unless a test lowers them. */
export const defaultBundleFetchLimits = {
  providersMax: 6,
  /** If a provider sends almost nothing for this long, the download replaces it with another peer. */
  stallMs: 20_000,
  /** If a provider sends nothing for this long, the download also requests its claimed chunks from an idle provider. */
  slowMs: 2_000,
  backoffMs: [200, 5_000] as readonly [first: number, last: number]
}

export type BundleFetchLimits = Readonly<typeof defaultBundleFetchLimits>

/** The progress of a download. `isStalled` means that no data has arrived for so long that an operator should investigate. */
export type BundleFetchProgress = Omit<BundleCopyStatus, 'complete'> & { readonly isStalled: boolean }

export interface BundleDownloadInit {
  readonly bundle: string
  readonly store: BundleStore
  readonly limits: BundleFetchLimits
  readonly record: ProviderRanking
  readonly rate: BandwidthLimiter | undefined
  /** Runs tasks sequentially. All downloads unpack their pieces through it, which bounds their memory use. */
  readonly inTurn: <T>(task: () => Promise<T>) => Promise<T>
  readonly connect: (peer: string, onBytes: (bytes: number) => void) => BundleProvider
  readonly isAdmitted: (peer: string) => boolean
  readonly onLiar: (peer: string, detail: string) => void
  readonly onProgress: () => void
}

/** The chunks that the download has assigned to one provider, so that it does not also request them from others. */
interface ChunkClaim {
  readonly provider: BundleProvider
  readonly chunks: readonly number[]
  askedMs: number
}

/** The rate and the remaining time are averages over this period. */
const averagingWindowMs = 60_000
const pollIntervalMs = 50
const concurrentPiecesMax = 3

/** The download of one bundle. */
export class BundleDownload {
  /** The callers that wait for the bundle. The download uses the providers of all of them. */
  readonly callers = new Set<BundleFetchOptions>()
  readonly #init: BundleDownloadInit
  readonly #ended = new AbortController()
  readonly #working = new Map<BundleProvider, Promise<void>>()
  readonly #claims = new Set<ChunkClaim>()
  /**
   * The providers that may still send a delta, each with a deadline. The download fetches no ordinary pieces until all deadlines have
   * passed, because a delta would be far smaller.
   */
  readonly #deltaDeadlines = new Map<BundleProvider, number>()
  readonly #dishonestPeers = new Set<string>()
  #partial: PartialBundle | undefined
  /** The providers whose deltas this peer could not apply. */
  readonly #withoutDeltas = new Set<string>()
  /** The chunks that were missing at the last check. */
  #missing: readonly number[] | undefined
  #receivedBytes = 0
  #samples: { atMs: number; received: number; missing: number }[] = []
  #advancedMs = performance.now()
  #reachedMs = -Infinity
  #reason: string | undefined

  constructor(init: BundleDownloadInit) {
    this.#init = init
  }

  /** Resolves when the bundle is verified and stored. Rejects after {@link stop} or a local error. */
  async run(): Promise<void> {
    const { bundle, store, limits, onProgress } = this.#init
    const { signal } = this.#ended
    const [firstMs, lastMs] = limits.backoffMs
    const manifest = await store.readPartialManifest(bundle)
    // If the manifest of an interrupted download is damaged, it is fetched again.
    if (manifest !== undefined && hashBundleBytes(manifest) === bundle) await this.#open(manifest)
    for (let backoffMs = firstMs; !signal.aborted && !store.has(bundle);) {
      const known = [...new Set([...this.callers].flatMap(each => each.providers()))]
      const beganMs = performance.now()
      this.#addProviders(known)
      // Ignore the rejection after an abort, because the loop's condition checks the signal.
      await wait(backoffMs, undefined, { signal }).catch(() => undefined)
      const isAdvancing = this.#ended.signal.aborted || this.#claims.size > 0 || this.#advancedMs > beganMs
      this.#reason = isAdvancing ? undefined : this.#describeStall(known)
      this.#sample()
      onProgress()
      // Search for more providers, because the neighbours may never download this bundle: they may all run on another platform.
      if (backoffMs === lastMs) for (const each of this.callers) each.search?.()
      backoffMs = Math.min(2 * backoffMs, isAdvancing ? lastMs / 5 : lastMs)
    }
    this.stop()
    await Promise.all(this.#working.values())
    if (store.has(bundle)) return
    if (this.#partial?.missingBytes() !== 0) throw signal.reason
    await this.#partial.finish()
  }

  /** Ends all requests. If chunks are missing, {@link run} rejects with the reason. */
  stop(reason?: unknown): void {
    this.#ended.abort(reason)
    for (const provider of this.#working.keys()) provider.close()
  }

  progress(): BundleFetchProgress {
    const nowMs = performance.now()
    const isStalled = this.#reason !== undefined && nowMs - this.#advancedMs > this.#init.limits.stallMs
    const waiting = { isStalled, ...omitUndefined({ reason: this.#reason }) }
    const [first] = this.#samples
    if (this.#partial === undefined || first === undefined) return { done: 0, bytesPerSecond: 0, ...waiting }
    const [total, missing, spanMs] = [this.#partial.bytesTotal, this.#partial.missingBytes(), nowMs - first.atMs + 1]
    const speed = omitUndefined({
      bytesPerSecond: Math.round((1000 * (this.#receivedBytes - first.received)) / spanMs),
      leftMs:
        missing < first.missing ? 1000 * Math.ceil((missing * spanMs) / (first.missing - missing) / 1000) : undefined
    })
    return { done: total - missing, total, ...waiting, ...(this.#reason === undefined && speed) }
  }

  #sample(): void {
    if (this.#partial === undefined) return
    const atMs = performance.now()
    this.#samples = this.#samples.filter(each => this.#reason === undefined && atMs - each.atMs < averagingWindowMs)
    this.#samples.push({ atMs, received: this.#receivedBytes, missing: this.#partial.missingBytes() })
  }

  #describeStall(providers: readonly string[]): string {
    const known = providers.length
    const lied =
      this.#dishonestPeers.size === 0 ? '' : `; ${this.#dishonestPeers.size} sent bytes that do not belong to it`
    if (known === 0) return `this peer waits for a connection to an admitted peer that has the bundle${lied}`
    // An honest peer sends wrong bytes too, if it has not yet noticed that its own copy is damaged.
    if (providers.every(peer => this.#init.record.isSkipped(peer)))
      return `each of the ${known} peers that may have the bundle has sent bytes that do not belong to it, and is asked again after ${formatDuration(bundleLimits.liarMs)}`
    return performance.now() - this.#reachedMs > this.#init.limits.stallMs
      ? `none of the ${known} peers that may have the bundle can be reached${lied}`
      : `none of the ${known} peers that were asked sent the complete bundle${lied}`
  }

  #addProviders(known: readonly string[]): void {
    const { record, limits, connect, isAdmitted } = this.#init
    const busy = new Set([...this.#working.keys()].map(each => each.peer))
    const unused = known.filter(peer => !busy.has(peer))
    for (const peer of record.selectProviders(unused, limits.providersMax - busy.size, isAdmitted)) {
      const provider = connect(peer, bytes => (this.#receivedBytes += bytes))
      const work = this.#downloadFrom(provider).catch((thrown: unknown) => this.stop(thrown))
      this.#working.set(provider, work)
      void work.then(() => {
        provider.close()
        if (!provider.hasDelivered) record.recordFailure(peer)
        this.#working.delete(provider)
        this.#deltaDeadlines.delete(provider)
      })
    }
  }

  /**
   * Downloads from one provider until it has no more missing chunks. Rejects after a local error, such as a full disk, which another
   * provider would not fix.
   */
  async #downloadFrom(provider: BundleProvider): Promise<void> {
    if (!(await provider.awaitConnection())) return
    this.#reachedMs = performance.now()
    const partial = await this.#fetchManifest(provider)
    if (partial === undefined) return
    const lanes = new Set<Promise<void>>()
    const addLane = (): void => {
      const lane = this.#fetchPieces(provider, partial, shouldContinue).catch((thrown: unknown) => this.stop(thrown))
      lanes.add(lane)
      void lane.then(() => lanes.delete(lane))
    }
    // Run parallel request loops (lanes) only for a fast provider, so that it can pack the next pieces while one is in transit. At a busy
    // provider, parallel requests would only queue, although other providers could serve them.
    const shouldContinue = (): boolean => {
      const lanesMax = provider.pieceMs < this.#init.limits.slowMs / 2 ? concurrentPiecesMax : 1
      if (lanes.size < lanesMax) addLane()
      return lanes.size <= lanesMax
    }
    addLane()
    for (const lane of lanes) await lane
  }

  async #fetchManifest(provider: BundleProvider): Promise<PartialBundle | undefined> {
    const { bundle, limits } = this.#init
    // Request the manifest from only one provider at a time, because it can be larger than a whole delta.
    const isTaken = (): boolean => [...this.#claims].some(claim => !isSlow(claim, limits.slowMs / 4))
    while (this.#partial === undefined && provider.isOpen && isTaken()) await wait(pollIntervalMs / 10)
    if (this.#partial !== undefined) return this.#partial
    const claim = { provider, chunks: [], askedMs: performance.now() }
    this.#claims.add(claim)
    try {
      const bytes = await provider.fetchManifest(bundle)
      claim.askedMs = Infinity
      if (bytes === undefined) return undefined
      if (hashBundleBytes(bytes) === bundle) return await this.#open(bytes)
      this.#dropDishonestProvider(provider, 'its manifest does not match the bundle id')
      return undefined
    } finally {
      this.#claims.delete(claim)
    }
  }

  async #open(manifest: Uint8Array): Promise<PartialBundle | undefined> {
    const { store, bundle, limits } = this.#init
    if (this.#partial !== undefined || store.has(bundle)) return this.#partial
    this.#partial = await store.openPartial(manifest)
    for (const provider of this.#working.keys())
      this.#deltaDeadlines.set(provider, performance.now() + limits.slowMs / 4)
    this.#sample()
    this.#recordProgress()
    return this.#partial
  }

  #recordProgress(): void {
    this.#advancedMs = performance.now()
    this.#reason = undefined
    if (this.#partial?.missingBytes() === 0) this.stop()
    this.#init.onProgress()
  }

  async #fetchPieces(provider: BundleProvider, partial: PartialBundle, shouldContinue: () => boolean): Promise<void> {
    const { bundle, store, isAdmitted } = this.#init
    while (provider.isOpen) {
      const wanted = this.#selectChunksToRequest(provider, partial)
      if (wanted.length === 0) {
        this.#deltaDeadlines.delete(provider)
        await wait(4 * pollIntervalMs, undefined, { signal: this.#ended.signal }).catch(() => undefined)
        continue
      }
      const takesDelta = this.#acceptsDeltasFrom(provider)
      const offer = await provider.requestOffer(bundle, wanted, takesDelta)
      this.#deltaDeadlines.delete(provider)
      const offered = new Set(offer?.chunks)
      if (offer === undefined || !wanted.some(chunk => offered.has(chunk)) || (offer.base !== undefined && !takesDelta))
        return
      if (offer.base === undefined) await this.#awaitDeltas(provider)
      else if (!store.has(offer.base)) this.#withoutDeltas.add(provider.peer)
      // Wait for a provider's deltas only if the provider is admitted. A stranger could block all other providers by sending its deltas very slowly.
      else if (isAdmitted(provider.peer)) this.#deltaDeadlines.set(provider, Infinity)
      if (offer.base === undefined || this.#acceptsDeltasFrom(provider))
        await this.#fetchOfferedPiece(offer, provider, partial)
      if (shouldContinue()) continue
      // This lane (one of the parallel request loops for the provider) ends, so stop waiting for a delta from the provider. Otherwise the
      // other lanes could wait for that delta for ever.
      this.#deltaDeadlines.delete(provider)
      return
    }
  }

  /**
   * Whether this peer still accepts deltas from a provider. Once a delta from any member has failed to apply, this peer accepts no more
   * deltas, because its own base bundle is probably missing or damaged. A failed delta from a stranger excludes only that stranger.
   */
  #acceptsDeltasFrom({ peer }: BundleProvider): boolean {
    return ![...this.#withoutDeltas].some(each => each === peer || this.#init.isAdmitted(each))
  }

  async #awaitDeltas(provider: BundleProvider): Promise<void> {
    const isAwaited = (): boolean => [...this.#deltaDeadlines.values()].some(untilMs => untilMs > performance.now())
    while (provider.isOpen && isAwaited()) await wait(pollIntervalMs)
  }

  /**
   * Returns the missing chunks that are not assigned to any provider. If there are none, returns the missing chunks that are assigned only
   * to slow peers or strangers.
   */
  #selectChunksToRequest(provider: BundleProvider, partial: PartialBundle): readonly number[] {
    const missing = (this.#missing ?? [...partial.chunks.keys()]).filter(chunk => !partial.hasChunk(chunk))
    this.#missing = missing
    const without = (claims: readonly ChunkClaim[]): number[] => {
      const claimed = new Set(claims.flatMap(each => each.chunks))
      return missing.filter(chunk => !claimed.has(chunk))
    }
    const unclaimed = without([...this.#claims])
    if (unclaimed.length > 0) return unclaimed
    // A chunk that is assigned to a stranger may still be requested from a member. Otherwise several strangers could take turns to keep all
    // chunks assigned to themselves.
    const { isAdmitted, limits } = this.#init
    const isRespected = (claim: ChunkClaim): boolean =>
      !isSlow(claim, limits.slowMs) && (isAdmitted(claim.provider.peer) || !isAdmitted(provider.peer))
    return without([...this.#claims].filter(each => each.provider === provider || isRespected(each)))
  }

  async #fetchOfferedPiece(offer: PieceOffer, provider: BundleProvider, partial: PartialBundle): Promise<void> {
    const { bundle, rate, record, inTurn } = this.#init
    // Another peer may have offered the same chunks in the meantime.
    const offered = new Set(offer.chunks)
    const chunks = this.#selectChunksToRequest(provider, partial).filter(chunk => offered.has(chunk))
    const claim = { provider, chunks, askedMs: Infinity }
    if (claim.chunks.length === 0) return
    this.#claims.add(claim)
    try {
      if (rate !== undefined) await wait(rate.reserve(offer.bytes), undefined, { signal: this.#ended.signal })
      claim.askedMs = performance.now()
      const isDelta = offer.base !== undefined
      const bytes = await (isDelta ? provider.fetchDelta(bundle, offer) : provider.fetchPiece(bundle, claim.chunks))
      provider.pieceMs = performance.now() - claim.askedMs
      claim.askedMs = Infinity
      rate?.reserve((bytes?.byteLength ?? 0) - offer.bytes)
      const isWritten = bytes !== undefined && (await inTurn(() => this.#write(bytes, claim, partial)))
      freeLargeBuffer(bytes)
      if (isWritten) {
        provider.hasDelivered = true
        record.recordDelivery(provider.peer)
        this.#recordProgress()
      } else if (isDelta && provider.isOpen) {
        // Do not ban the provider for a failed delta, because this peer's base bundle may be the damaged part.
        this.#withoutDeltas.add(provider.peer)
      } else if (bytes === undefined) provider.close()
      else if (!isDelta) this.#dropDishonestProvider(provider, 'its piece does not match the manifest')
    } finally {
      this.#claims.delete(claim)
    }
  }

  /**
   * Verifies a piece, and then writes its chunks (R19). Returns false if the piece is invalid, or if it lacks the first requested chunk.
   */
  async #write(bytes: Uint8Array, { chunks: [first = 0] }: ChunkClaim, partial: PartialBundle): Promise<boolean> {
    const piece = decodePiece(bytes)
    if (piece?.chunks.includes(first) !== true) return false
    const base = piece.base && (await this.#init.store.findServableBundle(piece.base.bundle).catch(() => undefined))
    const chunks = await decompressPieceIntoChunks(piece, partial, base)
    if (chunks === undefined) return false
    // Store the delta before writing the chunks that it produced. Otherwise this peer could offer those chunks to others as an ordinary
    // piece, which is larger than the delta.
    if (base !== undefined && bytes.byteLength < sumChunkBytes([...chunks.keys()])) await partial.deltas.add(bytes)
    for (const [ref, plain] of chunks) await partial.writeVerified(ref, plain)
    const [plain] = chunks.values()
    freeLargeBuffer(plain && new Uint8Array(plain.buffer))
    return true
  }

  #dropDishonestProvider(provider: BundleProvider, detail: string): void {
    if (!provider.isOpen) return
    provider.close()
    this.#dishonestPeers.add(provider.peer)
    this.#init.record.recordInvalidData(provider.peer)
    this.#init.onLiar(provider.peer, detail)
  }
}

/**
 * Whether a provider is overdue with the chunks that were assigned to it, so that they may be requested from another provider. A provider
 * that keeps sending is allowed much more time, because a second request would only compete for this peer's slow link.
 */
function isSlow({ provider, askedMs }: ChunkClaim, slowMs: number): boolean {
  const nowMs = performance.now()
  return nowMs - Math.max(askedMs, provider.heardMs) > slowMs || nowMs - askedMs > 30 * slowMs
}
