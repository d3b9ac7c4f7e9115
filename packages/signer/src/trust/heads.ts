import { accept, omitUndefined, reject, type Verdict } from '@instar/formats'
import * as z from 'zod'
import { hashCanonicalJson } from '../metadata/canonical-json.js'
import type { TufDocument, VerifiedDocument } from '../metadata/document.js'
import { latestAllowedExpiryMs } from '../metadata/expiry.js'
import { sha256HexSchema } from '../metadata/target-entry.js'
import { admissionRulesWithoutPages, missingAdmissionPages } from './admission-pages.js'
import { activeRoleDocument, rolesListedInSnapshot } from './snapshot-selection.js'
import { earliestDocumentExpiryMs, listTrustedUpgrades } from './trust-queries.js'
import { listEvidenceDocuments } from './resolve-trust-state.js'
import type { TrustState } from './state.js'

const headSchema = z.strictObject({
  version: z.int().min(1),
  /** sha-256 of the canonical `signed` body. Copies of a document with different signatures have the same hash. */
  hash: sha256HexSchema
})

/** How many admission pages a peer requests at once. This many pages fill one sync response. */
const requestedPagesMax = 8

/** The schema of a peer's summary of its trust documents. It ignores unknown fields, because a later release may add some (§16). */
const headsSchema = z.object({
  format: z.literal(1),
  network: sha256HexSchema,
  root: headSchema.optional(),
  targets: headSchema.optional(),
  /** `halt` and `admission` are omitted if the peer has no targets document, which holds the keys for verifying those two documents. */
  halt: headSchema.optional(),
  admission: headSchema.optional(),
  snapshot: headSchema.optional(),
  timestamp: headSchema.optional(),
  /** When the peer's trust documents expire, in milliseconds since 1970. 0 if no signed timestamp covers the documents. */
  freshUntilMs: z.int().min(0),
  /** The number of descriptors that the peer has, counted from version 1 up to the first gap. */
  descriptors: z.int().min(0).max(1_000_000),
  /** One hash over all documents that the peer keeps as evidence of mistakes and attacks. Absent if there are none. */
  evidence: sha256HexSchema.optional(),
  /**
   * The hashes of the first few overflow pages of the admission document that the peer lacks. Absent if the admission document has no
   * pages.
   */
  missingPages: z.array(sha256HexSchema).max(requestedPagesMax).optional()
})

/** A summary of the trust documents that a peer holds: a few hundred bytes of JSON that the peer sends in its hello and gossip messages. */
export type TrustHeads = Readonly<z.infer<typeof headsSchema>>
/** The number and the hash of a role's newest document. */
type Head = Readonly<z.infer<typeof headSchema>>

/** Summarises the trust documents of this peer. */
export function summariseTrustHeads(state: TrustState): TrustHeads {
  return {
    format: 1,
    network: state.network,
    ...omitUndefined({
      root: headOf(state.roots.at(-1)),
      targets: headOf(state.targets),
      halt: headOf(activeRoleDocument(state, 'halt')),
      admission: headOf(activeRoleDocument(state, 'admission')),
      snapshot: headOf(state.snapshot),
      timestamp: headOf(state.timestamp ?? state.timestampAhead),
      missingPages: state.paged?.missing.slice(0, requestedPagesMax)
    }),
    freshUntilMs: earliestDocumentExpiryMs(state),
    descriptors: listTrustedUpgrades(state).length,
    ...hashEvidence(state)
  }
}

/**
 * Computes one hash over all conflicting documents that are kept as evidence. A single hash keeps the trust summary below 1 KiB. If two
 * peers' hashes differ, the peers exchange all of their evidence documents, of which there are only a few.
 */
function hashEvidence(state: TrustState): Pick<TrustHeads, 'evidence'> {
  const hashes = evidenceToShare(state).map(each => each.bodyHash)
  return hashes.length === 0 ? {} : { evidence: hashCanonicalJson(hashes.sort()) }
}

/**
 * Returns the conflicting documents to share with other peers as evidence. Empty if this peer has no targets document, because receivers
 * need that document to verify the evidence.
 */
function evidenceToShare(state: TrustState): readonly VerifiedDocument<unknown>[] {
  return state.targets === undefined ? [] : listEvidenceDocuments(state)
}

function headOf(document: TufDocument | undefined): Head | undefined {
  return document && { version: document.version, hash: document.bodyHash }
}

/** Checks the summary that another peer sent, after its JSON has been parsed. Never throws. */
export function parseTrustHeads(value: unknown): Verdict<TrustHeads> {
  const parsed = headsSchema.safeParse(value)
  if (parsed.success) return accept(parsed.data)
  return reject('NotHeads', z.prettifyError(parsed.error).replace(/\n/g, ' ').slice(0, 300))
}

/**
 * Returns the documents that another peer lacks, according to the summary that it sent. The documents are in the order in which
 * `verifyTrustDocument` accepts them: root chain, targets, halt, admission, evidence, snapshot, timestamp, pages, descriptors. The list can
 * be long, so the caller sends it in several responses.
 */
export function listDocumentsPeerLacks(state: TrustState, heads: TrustHeads, nowMs: number): readonly Uint8Array[] {
  if (heads.network !== state.network) return []
  const ahead: VerifiedDocument<unknown>[] = state.roots.slice(heads.root?.version ?? 0)
  // A new root or targets document may rotate keys, and so invalidate the receiver's other documents. Send this peer's documents as replacements,
  // even if the receiver has higher document numbers.
  const rotates = ahead.length > 0
  let delegatorChanges = rotates
  for (const role of rolesListedInSnapshot) {
    const [held, theirs] = [activeRoleDocument(state, role), heads[role]]
    if (held === undefined || held.bodyHash === theirs?.hash) continue
    if (!delegatorChanges && !isAhead(held, theirs)) continue
    ahead.push(held)
    if (role === 'targets') delegatorChanges = true
  }
  if (hashEvidence(state).evidence !== heads.evidence) ahead.push(...evidenceToShare(state))
  const { snapshot, timestamp, timestampAhead } = state
  // If the other peer's timestamp expires too far in the future, send this peer's snapshot and timestamp as replacements. Send them even if
  // their numbers are lower than those of the other peer's documents.
  const isMistaken = plausibleExpiryMs(heads.freshUntilMs, nowMs) !== heads.freshUntilMs
  if (snapshot !== undefined && isAhead(snapshot, rotates || isMistaken ? undefined : heads.snapshot))
    ahead.push(snapshot)
  const fresher =
    plausibleExpiryMs(earliestDocumentExpiryMs(state), nowMs) > plausibleExpiryMs(heads.freshUntilMs, nowMs)
  for (const each of [timestamp, timestampAhead]) {
    if (each === undefined || each.bodyHash === heads.timestamp?.hash) continue
    if (rotates || fresher || isAhead(each, heads.timestamp)) ahead.push(each)
  }
  const descriptors = listTrustedUpgrades(state).slice(heads.descriptors)
  // Send admission pages only to a peer that requests them. They are large, and most of them outlast a new document.
  const pages = state.paged?.listed.filter(each => heads.missingPages?.includes(each.hash)) ?? []
  return [...[...ahead, ...pages].map(each => each.bytes), ...descriptors.map(each => each.descriptorBytes)]
}

/**
 * Whether the other peer needs this document: its own document is older, or has the same number but different content. Conflicting
 * documents are exchanged so that all peers pick the same winner, or keep both as evidence.
 */
function isAhead(document: TufDocument, known: Head | undefined): boolean {
  if (known === undefined || document.version > known.version) return true
  return document.version === known.version && document.bodyHash !== known.hash
}

/** Returns the expiry time that a peer reports (`freshUntilMs`), or 0 if that time is too far ahead to come from a valid timestamp. */
function plausibleExpiryMs(freshUntilMs: number, nowMs: number): number {
  return freshUntilMs > latestAllowedExpiryMs('timestamp', nowMs) ? 0 : freshUntilMs
}

/** Whether the sender of this summary may have documents that this peer lacks. If so, the caller should fetch them. */
export function mayPeerHaveNewTrustDocuments(state: TrustState, heads: TrustHeads, nowMs: number): boolean {
  if (heads.network !== state.network) return false
  const mine = summariseTrustHeads(state)
  const behind = (role: 'root' | 'targets' | 'halt' | 'admission' | 'snapshot') => {
    const theirs = heads[role]
    const own = mine[role]
    if (theirs === undefined || theirs.hash === own?.hash) return false
    return own === undefined || theirs.version >= own.version
  }
  return (
    behind('root') ||
    rolesListedInSnapshot.some(behind) ||
    behind('snapshot') ||
    plausibleExpiryMs(heads.freshUntilMs, nowMs) > plausibleExpiryMs(mine.freshUntilMs, nowMs) ||
    heads.descriptors > mine.descriptors ||
    peerHasMissingPage(state, heads) ||
    (heads.evidence !== undefined && heads.evidence !== mine.evidence)
  )
}

/**
 * Whether the other peer seems to have an overflow page of the admission document that this peer lacks. If the other peer lacks the first
 * page, assume that it has no pages at all, because only the first page lists the other pages.
 */
function peerHasMissingPage(state: TrustState, { admission, missingPages: theirs }: TrustHeads): boolean {
  if (theirs === undefined || admission?.hash !== activeRoleDocument(state, 'admission')?.bodyHash) return false
  const { links = [] } = admissionRulesWithoutPages(state)
  return (
    links.some(({ hash }) => !theirs.includes(hash)) &&
    missingAdmissionPages(state)
      .slice(0, requestedPagesMax)
      .some(hash => !theirs.includes(hash))
  )
}
