import type { Json } from '@instar/core'
import type { ServedContract } from '@instar/simulator-runtime/codec'
import type { StateRehearsalReport } from '../host/state-rehearsal-report.js'
import type { CertificateStatus } from './schema/status.js'

export interface PeerQuery {
  /** Returns only peers whose id comes after this text in alphabetical order. */
  readonly after?: string | undefined
  readonly limit: number
}

/** The result of a rehearsal. */
export type RehearsalReport = StateRehearsalReport & { readonly version: number }

/** The result of a cleanup. `later` lists data that will be removed automatically once it is old enough. */
export interface GarbageReport {
  readonly dryRun: boolean
  readonly removed: readonly Garbage[]
  readonly later: ReadonlyArray<Garbage & { readonly from: string }>
  readonly kept: readonly Garbage[]
  readonly failed: readonly Garbage[]
}

export interface Garbage {
  readonly kind: 'bundle' | 'state' | 'file'
  /** One of these: the id of a bundle, the version and date of an old state, a path within the data directory, or a number of files. */
  readonly name: string
  readonly bytes: number
  /** The human-readable reason, without a final full stop. */
  readonly because: string
}

export type HoldTarget = number | 'all'

export interface Submission {
  readonly documents: readonly Uint8Array[]
  readonly descriptor?: Uint8Array
}

/** A signed announcement and its age. The age (`ageMs`) is reported by the peer that relayed the announcement (§13). */
export interface CarriedAnnouncement {
  readonly envelope: Uint8Array
  readonly ageMs: number
}

/** Whether a submitted document or announcement was accepted. Results are in submission order, except that a descriptor's result comes last. */
export interface DocumentVerdict {
  /**
   * A display name, such as `targets 3` or `descriptor of version 2`. An unreadable document is named by its position, such as `document
   * 1`.
   */
  readonly document: string
  readonly verdict: 'accept' | 'ignore' | 'reject'
  readonly code?: string | undefined
  readonly detail?: string | undefined
}

/** The versions and hashes of a connected peer's newest trust documents. */
export interface NeighbourHeads {
  readonly peer: string
  /** The newest document of each role, with the hash of its canonical body. Absent if the peer did not answer. */
  readonly heads?: Readonly<Record<string, { readonly version: number; readonly hash: string }>>
  readonly failure?: string
}

export interface TrustDocuments {
  /** All documents except descriptors, in verification order, starting with the root documents. */
  readonly documents: readonly Uint8Array[]
  /** The trusted descriptors of all versions, from version 1 on. */
  readonly descriptors: readonly Uint8Array[]
}

export interface CertificateAnswer {
  readonly peer: string
  readonly certificate: CertificateStatus
  /**
   * What happened to the certificate:
   *
   * - `kept`: it is for this peer, which now uses it.
   * - `handedOver`: it was sent to the peer that it admits.
   * - `waits`: it will be sent when that peer connects.
   */
  readonly outcome: 'kept' | 'handedOver' | 'waits'
}

export interface BundleState {
  readonly id: string
  readonly complete: boolean
  /** The paths of missing files. If this is empty and `complete` is false, the manifest is missing. */
  readonly missing: readonly string[]
}

export interface CallRequest {
  /** The peer to call. Default: any reachable peer of `class`, or this peer if `class` is absent too. */
  readonly peer?: string | undefined
  /** The class to call. Defaults to the class that the called peer runs. */
  readonly class?: string | undefined
  /** The version to call. Defaults to the version that this peer runs. */
  readonly version?: number | undefined
  readonly method: string
  readonly args: readonly Json[]
  readonly timeoutMs: number
}

export type ContractRequest = Omit<CallRequest, 'method' | 'args'>

export interface DescribedContract extends ServedContract {
  readonly peer: string
}

export interface CallAnswer {
  readonly result: Json
  readonly peer: string
  readonly version: number
  readonly durationMs: number
}
