import type { Json } from '@instar/formats'
import type { ServedContract } from '@instar/simulator-runtime/codec'
import type { ControlApiBody } from './components.js'

export interface PeerListPageQuery {
  /** Returns only peers whose id comes after this text in alphabetical order. */
  readonly after?: string | undefined
  readonly limit: number
}

/** The result of a cleanup. `later` lists data that will be removed automatically once it is old enough. */
export type GarbageCollectionReport = ControlApiBody<'Garbage'>

export type GarbageItem = GarbageCollectionReport['removed'][number]

export type HoldTarget = number | 'all'

export interface TrustDocumentSubmission {
  readonly documents: readonly Uint8Array[]
  readonly descriptor?: Uint8Array
}

/** A signed announcement. `ageMs` is the time since the announcing peer was last known to be up. It is 0 if that peer is up now (§13). */
export interface ExportedAnnouncement {
  readonly envelope: Uint8Array
  readonly ageMs: number
}

/** Whether a submitted document or announcement was accepted. Results are listed in submission order, but descriptors come last. */
export type DocumentVerdict = ControlApiBody<'Verdicts'>['verdicts'][number]

/** The versions and hashes of a connected peer's newest trust documents. */
export type NeighbourTrustDocumentVersions = ControlApiBody<'CaughtUp'>['peers'][number]

export interface TrustDocuments {
  /** All documents except descriptors, in verification order, starting with the root documents. */
  readonly documents: readonly Uint8Array[]
  /** The trusted descriptors of all versions, from version 1 on. */
  readonly descriptors: readonly Uint8Array[]
}

export type CertificateResponse = ControlApiBody<'CertificateAnswer'>

export type BundleUploadStatus = ControlApiBody<'BundleState'>
/** How much of a bundle one peer has. */
export type PeerBundleAvailability = ControlApiBody<'BundleCopies'>['copies'][number]

export interface OperatorCallRequest {
  /** The peer to call. Default: any reachable peer that runs `class`. If `class` is omitted too, this peer is called. */
  readonly peer?: string | undefined
  /** The class to call. Defaults to the class that the called peer runs. */
  readonly class?: string | undefined
  /** The version to call. Defaults to the version that this peer runs. */
  readonly version?: number | undefined
  readonly method: string
  readonly args: readonly Json[]
  readonly timeoutMs: number
}

export type ContractRequest = Omit<OperatorCallRequest, 'method' | 'args'>

export interface PeerContractResponse extends ServedContract {
  readonly peer: string
}

export type OperatorCallResponse = ControlApiBody<'CallAnswer'>

/** A query to watch. `timeoutMs` limits the wait for the first result. */
export interface WatchQuery extends OperatorCallRequest {
  /** When a subscription is resumed, the `id` of the last result that the earlier subscription delivered. */
  readonly lastEventId?: string | undefined
}

/** One result of a watched query. */
export type WatchedResult = ControlApiBody<'WatchedResult'>
