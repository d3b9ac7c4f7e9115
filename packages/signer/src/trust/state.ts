import type { AdmissionPage } from '../metadata/admission-page.js'
import type { AdmissionMetadata } from '../metadata/admission.js'
import type { HaltMetadata } from '../metadata/halt.js'
import type { ForkDecision, RootMetadata } from '../metadata/root.js'
import type { SnapshotMetadata, TimestampMetadata } from '../metadata/snapshot.js'
import type { TargetsMetadata } from '../metadata/targets.js'
import type { MetadataRole, VerifiedDocument } from '../metadata/document.js'

/**
 * Everything that a peer has verified for one network. The value is immutable. Read it with the functions of this package instead of
 * reading its fields.
 */
export interface TrustState {
  readonly network: string
  /** Root 1 to root n. Each root was verified with the keys of the one before it. Empty until root 1 is known. */
  readonly roots: readonly VerifiedDocument<RootMetadata>[]
  /** The newest targets document that is valid under the newest root. Only a newer targets document can replace it (§5). */
  readonly targets: VerifiedDocument<TargetsMetadata> | undefined
  /**
   * Valid targets documents that conflict with `targets`, kept as evidence (R20). A document conflicts if it has the same number as
   * `targets`, or lists a descriptor that `targets` does not list.
   */
  readonly targetsEvidence: readonly VerifiedDocument<TargetsMetadata>[]
  /** The newest halt document that is validly signed by the current halt keys. */
  readonly halt: VerifiedDocument<HaltMetadata> | undefined
  /**
   * The other halt documents that the peer keeps. Each one contains an order that is still in force, or conflicts with `halt` because it
   * has the same document number.
   */
  readonly haltEvidence: readonly VerifiedDocument<HaltMetadata>[]
  /** The newest admission document that is validly signed by the current admission keys. */
  readonly admission: VerifiedDocument<AdmissionMetadata> | undefined
  /** A conflicting admission document with the same number as `admission`, if any, kept as evidence. */
  readonly admissionEvidence: readonly VerifiedDocument<AdmissionMetadata>[]
  /**
   * The overflow pages of the newest admission document, even if a key rotation has invalidated that document. Undefined if the document
   * has no pages.
   */
  readonly paged: AdmissionRulesWithPages | undefined
  readonly snapshot: VerifiedDocument<SnapshotMetadata> | undefined
  /** The timestamp document that refers to `snapshot`. */
  readonly timestamp: VerifiedDocument<TimestampMetadata> | undefined
  /** A timestamp whose snapshot has not arrived yet. */
  readonly timestampAhead: VerifiedDocument<TimestampMetadata> | undefined
  readonly lapsed: LapsedDocuments
  /**
   * Upgrade descriptors by hash. A descriptor is trusted only while a trusted targets document lists it. Descriptors survive a rotation of
   * the authors' keys, because the next targets document will list them again.
   */
  readonly descriptors: ReadonlyMap<string, StoredDescriptor>
  /** All upgrades that are listed in `targets` or `targetsEvidence`; see `list-upgrades.ts`. */
  readonly named: ListedUpgrades
}

/**
 * Lapsed documents: those that have too few valid signatures left after a key rotation. The role's next document is based on the lapsed
 * one. The peer never falls back to an older document (R19).
 *
 * Until the next document is signed:
 * - Halts in a lapsed document stay in force (P1).
 * - A lapsed targets document still defines the halt and admission keys, but the versions that it lists are not trusted.
 *
 * A lapsed document is stored but never sent, because other peers could not verify it.
 */
export interface LapsedDocuments {
  /** The targets documents that a key rotation invalidated, newest first. */
  readonly targets: readonly VerifiedDocument<TargetsMetadata>[]
  readonly halts: readonly VerifiedDocument<HaltMetadata>[]
  readonly admissions: readonly VerifiedDocument<AdmissionMetadata>[]
}

/**
 * An admission document, merged with its overflow pages (§5). The pages hold the revocations and the members declared gone that do not fit
 * into the document.
 */
export interface AdmissionRulesWithPages {
  /** The admission document's overflow pages that this peer has received, in the order in which a peer accepts them. */
  readonly listed: readonly AdmissionPage[]
  readonly missing: readonly string[]
  /**
   * The overflow pages of earlier admission documents. Their revocations and exclusions stay in force while a page of the newest document
   * is missing. These earlier pages are never sent to other peers.
   */
  readonly earlier: readonly AdmissionPage[]
  /** The admission rules of the document, merged with the revocations and exclusions from the pages in `listed` and `earlier`. */
  readonly rules: AdmissionMetadata
}

export interface StoredDescriptor {
  readonly version: number
  /** The previous version's chain id, as stated in the descriptor. */
  readonly previous: string
  readonly hash: string
  readonly bytes: Uint8Array
}

export interface ListedUpgrades {
  /**
   * All versions from 1 up to the first gap. The length of this list is the network's latest version number (§6). If a version has two
   * conflicting descriptors, the list has the one that this peer saw first.
   */
  readonly run: readonly ListedUpgrade[]
  readonly forks: readonly Fork[]
  /** The newest root document's decisions between conflicting descriptors. The fields `run` and `forks` already reflect these decisions. */
  readonly decisions: ReadonlyMap<number, ForkDecision>
}

/** A version listed in a trusted targets document. This peer may not have the version's descriptor yet. */
export interface ListedUpgrade {
  readonly version: number
  readonly hash: string
  readonly byteLength: number
  readonly chainId: string
}

/** Two descriptors that authors signed for the same version. The root key holders have not yet decided which one is valid (R20). */
export interface Fork {
  readonly version: number
  /** The sha-256 hashes of the two descriptors, in ascending order. */
  readonly hashes: readonly [string, string]
}

/** A change of the trust state that the peer has to act on. */
export type TrustStateEvent =
  | {
      readonly fact: 'versionTrusted'
      readonly version: number
      readonly descriptorHash: string
      readonly descriptorBytes: Uint8Array
    }
  | { readonly fact: 'freshUntil'; readonly untilMs: number }
  | { readonly fact: 'forked'; readonly version: number; readonly hashes: readonly [string, string] }
  | { readonly fact: 'rootRotated'; readonly version: number }
  /** The root key holders have decided between a version's conflicting descriptors. `keep` is the hash of the winner, or `none` (§6). */
  | { readonly fact: 'decided'; readonly version: number; readonly keep: ForkDecision }
  /** A version was halted. The halt takes effect immediately, even if the trust documents have expired (§4). */
  | { readonly fact: 'halted'; readonly version: number; readonly unload: boolean; readonly reason: string }
  | { readonly fact: 'resumed'; readonly version: number }
  /**
   * The revocations, the groups or the admission keys have changed. The peer must check again which other peers are admitted.
   */
  | { readonly fact: 'admissionChanged' }

/** The kinds of documents that peers exchange. */
export type DocumentRole = MetadataRole | 'descriptor' | 'admission-page'

/** Identifies one trust document. */
export interface DocumentInfo {
  readonly role: DocumentRole
  /** The number of the document. For a descriptor, this is the version that it defines. */
  readonly version: number
  /** sha-256 of the document as it is stored and sent (see {@link listDocumentsToStore}). The store uses it as the key. */
  readonly hash: string
  /**
   * Why the peer keeps the document:
   * - `trusted`: it is in force.
   * - `evidence`: it contradicts a trusted document. The peer shares it with other peers, but it does not replace the trusted document
   *   (R20).
   * - `lapsed`: a key rotation invalidated it, but its halts and admission rules still apply.
   */
  readonly as: 'trusted' | 'evidence' | 'lapsed'
  /** Whether the document had already expired when it arrived. An expired document is still accepted (§5). */
  readonly expired: boolean
}

/** A newly accepted document, and the trust state that results from adding it. */
export interface AcceptedDocument {
  readonly info: DocumentInfo
  readonly next: TrustState
}

const noUpgrades: ListedUpgrades = Object.freeze({ run: [], forks: [], decisions: new Map() })

/**
 * The trust state of a peer that knows only the network id. The id is enough to verify root 1, and root 1 is enough to verify everything
 * else.
 */
export function createEmptyTrustState(network: string): TrustState {
  return Object.freeze({
    network,
    roots: [],
    targets: undefined,
    targetsEvidence: [],
    halt: undefined,
    haltEvidence: [],
    admission: undefined,
    admissionEvidence: [],
    paged: undefined,
    snapshot: undefined,
    timestamp: undefined,
    timestampAhead: undefined,
    lapsed: { targets: [], halts: [], admissions: [] },
    descriptors: new Map(),
    named: noUpgrades
  })
}
