import { parseDescriptorOrOutline } from '@instar/formats'
import { emptyAdmissionMetadata, type AdmissionMetadata } from '../metadata/admission.js'
import { metadataRoles, type MetadataRole } from '../metadata/document.js'
import type { PublicKey } from '../metadata/public-key.js'
import { privateNetworkMarker, type ForkDecision } from '../metadata/root.js'
import { admissionRulesWithoutPages, mayBeMissingRevocations } from './admission-pages.js'
import { matchesSnapshot } from './snapshot-selection.js'
import { findDelegatingDocument } from './resolve-trust-state.js'
import type { Fork, ListedUpgrade, StoredDescriptor, TrustState } from './state.js'

/** A version listed in a trusted targets document, together with the version's descriptor. */
export interface TrustedUpgrade {
  readonly version: number
  readonly descriptorHash: string
  readonly descriptorBytes: Uint8Array
  /**
   * Whether two descriptors were signed for this version. If so, peers that already run the version may continue, but no other peer starts
   * the version (R20).
   */
  readonly forked: boolean
}

/**
 * Whether the network was created with `--private`. The setting is part of the first root document, so it never changes. Returns false
 * until that document has arrived.
 */
export function isPrivateNetwork({ roots }: TrustState): boolean {
  return roots[0]?.signed['instar'] === privateNetworkMarker
}

/** Returns the trusted versions for which this peer has a descriptor, from version 1 up to the first gap. */
export function listTrustedUpgrades(state: TrustState): readonly TrustedUpgrade[] {
  const forked = new Set(state.named.forks.map(each => each.version))
  const upgrades: TrustedUpgrade[] = []
  for (const named of state.named.run) {
    const { version, hash } = named
    const held = state.descriptors.get(hash)
    // Recheck the stored descriptor: after a rotation of the authors' keys, a new targets document may list it under the wrong version.
    if (held === undefined || findDescriptorMismatch(state, named, held) !== undefined) break
    upgrades.push({ version, descriptorHash: hash, descriptorBytes: held.bytes, forked: forked.has(version) })
  }
  return upgrades
}

/** Checks a descriptor against its version's entry in the targets document. Returns the mismatch, or undefined if they match. */
export function findDescriptorMismatch(
  state: TrustState,
  { version, byteLength }: ListedUpgrade,
  { version: statedVersion, previous, bytes }: StoredDescriptor
): 'WrongVersion' | 'WrongLength' | 'WrongPredecessor' | undefined {
  if (statedVersion !== version) return 'WrongVersion'
  if (bytes.byteLength !== byteLength) return 'WrongLength'
  return previous === (state.named.run[version - 2]?.chainId ?? state.network) ? undefined : 'WrongPredecessor'
}

/** Returns the trusted versions whose descriptors this peer still lacks, in ascending order. */
export function listMissingDescriptors(state: TrustState): readonly ListedUpgrade[] {
  return state.named.run.filter(each => !state.descriptors.has(each.hash))
}

/**
 * Returns the roles whose newest document has expired or was invalidated by a key rotation. No upgrade starts until each of these roles
 * signs a new document.
 */
export function listRolesNeedingRenewal(state: TrustState, nowMs: number): readonly MetadataRole[] {
  const root = state.roots.at(-1)
  return metadataRoles.filter(role => {
    const held = role === 'root' ? root : state[role]
    return held === undefined ? root !== undefined && !isOnlineRole(role) : held.expiresMs <= nowMs
  })
}

/** Whether peers sign this role's documents automatically. */
function isOnlineRole(role: MetadataRole): boolean {
  return role === 'snapshot' || role === 'timestamp'
}

/**
 * Returns the earliest expiry time of the peer's trust documents, in wall-clock milliseconds since 1970 (§5). After that time no new
 * upgrade starts, but trusted versions stay trusted. Returns 0 if no signed timestamp covers the documents, or if the peer lacks an
 * admission page that may contain revocations.
 */
export function trustFreshUntilMs(state: TrustState): number {
  return mayBeMissingRevocations(state) ? 0 : earliestDocumentExpiryMs(state)
}

/**
 * Like {@link trustFreshUntilMs}, but ignores missing admission pages. Two peers compare their results to find out which peer has the newer
 * signed timestamp.
 */
export function earliestDocumentExpiryMs(state: TrustState): number {
  const { roots, targets, snapshot, timestamp, halt, admission } = state
  const root = roots.at(-1)
  if (root === undefined || targets === undefined || snapshot === undefined || timestamp === undefined) return 0
  // The snapshot does not match this peer's documents: a listed document is missing, or the snapshot is outdated.
  if (!matchesSnapshot(snapshot, state)) return 0
  const all = [root, targets, snapshot, timestamp, halt, admission]
  return Math.min(...all.map(each => each?.expiresMs ?? Infinity))
}

export function formatVersionTitleSuffix({ descriptors }: TrustState, hash: string | undefined): string {
  const held = hash === undefined ? undefined : descriptors.get(hash)
  if (held === undefined) return ', which is not here'
  const parsed = parseDescriptorOrOutline(held.bytes)
  return parsed.verdict === 'accept' ? ` "${parsed.value.title}"` : ''
}

/** Returns the ids of the keys that are allowed to sign for a role, according to the newest root or targets document. Empty if there are none. */
export function authorizedKeyIds(state: TrustState, role: MetadataRole): readonly string[] {
  return findDelegatingDocument(state, role)?.model.roles[role]?.keyIds ?? []
}

/**
 * Returns the key with this id, if it is allowed to sign for the role. Undefined if it is not allowed, or if its algorithm is unknown here.
 */
export function findAuthorizedKey(state: TrustState, role: MetadataRole, keyId: string): PublicKey | undefined {
  return authorizedKeyIds(state, role).includes(keyId)
    ? findDelegatingDocument(state, role)?.model.keys.get(keyId)
    : undefined
}

/** Returns how many keys of a role must sign. Infinite if the role has no keys. */
export function signatureThresholdOf(state: TrustState, role: MetadataRole): number {
  return findDelegatingDocument(state, role)?.model.roles[role]?.threshold ?? Infinity
}

/** Two descriptors that were signed for one version, and the keys that signed each (R20). */
export interface ForkEvidence extends Fork {
  readonly sides: readonly ForkSide[]
}

/**
 * One of the two descriptors of a fork. `revision` is the number of the newest targets document that lists the descriptor. `signedBy` holds
 * the ids of that document's signing keys.
 */
interface ForkSide {
  readonly hash: string
  readonly revision: number
  readonly signedBy: readonly string[]
}

/** Returns, in ascending order, the versions that have two conflicting descriptors and await a decision by the root key holders. */
export function listUnresolvedForks(state: TrustState): readonly ForkEvidence[] {
  return state.named.forks.map(fork => ({
    ...fork,
    sides: fork.hashes.map(hash => toForkSide(state, fork.version, hash))
  }))
}

function toForkSide({ targets, targetsEvidence }: TrustState, version: number, hash: string): ForkSide {
  const revision = [targets, ...targetsEvidence].find(each => each?.model.upgrades.get(version)?.hash === hash)
  return { hash, revision: revision?.version ?? 0, signedBy: revision?.signatures.map(each => each.keyId) ?? [] }
}

/**
 * Returns the newest root's decisions between conflicting descriptors, by version. A decision is the hash of the winner, or `none` (§6).
 */
export function forkDecisionsOf({ named }: TrustState): ReadonlyMap<number, ForkDecision> {
  return named.decisions
}

/**
 * Returns the current admission rules (§5). Revocations stay in force even if a key rotation has invalidated the document that lists them.
 * But the client tokens and the support members that an invalidated document lists are dropped, because an attacker who stole the old keys
 * may have added them.
 */
export function effectiveAdmissionRules(state: TrustState): AdmissionMetadata {
  const { tokens, support } = emptyAdmissionMetadata
  return state.admission === undefined
    ? { ...latestAdmissionRules(state), tokens, support }
    : latestAdmissionRules(state)
}

/**
 * Returns the content of the newest admission document, merged with its overflow pages. The document is used even if a key rotation has
 * invalidated it.
 */
export function latestAdmissionRules(state: TrustState): AdmissionMetadata {
  return state.paged?.rules ?? admissionRulesWithoutPages(state)
}

/** Whether both trust states admit the same peers. */
export function hasSameAdmissionRules(a: TrustState, b: TrustState): boolean {
  if (a.admission !== b.admission || a.paged !== b.paged || a.lapsed.admissions[0] !== b.lapsed.admissions[0])
    return false
  return a.targets === b.targets || admissionRoleJson(a) === admissionRoleJson(b)
}

/** Serializes the admission role for comparison. Comparing key ids is enough, because each id is the hash of its key. */
function admissionRoleJson(state: TrustState): string {
  return JSON.stringify(findDelegatingDocument(state, 'admission')?.model.roles.admission ?? {})
}
