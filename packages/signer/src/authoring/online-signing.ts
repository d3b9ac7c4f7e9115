import { InstarError, invariant } from '@instar/formats'
import type { Signer } from '../keys/signer.js'
import type { VerifiedDocument } from '../metadata/document.js'
import { defaultDocumentLifetimes, exceedsMaxLifetime, type DocumentLifetimes } from '../metadata/expiry.js'
import { documentNumberLimit, firstDocumentNumberAfterKeyRotation } from '../metadata/document-numbers.js'
import { refersToDocument, type SnapshotMetadata } from '../metadata/snapshot.js'
import {
  activeRoleDocument,
  isSnapshotOutdated,
  listRolesOlderThanSnapshot,
  matchesSnapshot,
  rolesListedInSnapshot
} from '../trust/snapshot-selection.js'
import { authorizedKeyIds } from '../trust/trust-queries.js'
import type { TrustState } from '../trust/state.js'
import { verifyTrustDocument } from '../trust/trust.js'
import {
  buildSnapshotBody,
  buildTimestampBody,
  formatTufTime,
  signDocument,
  type SnapshotDocumentNumbers
} from './document-bodies.js'
import { highestSeenDocumentNumber } from './proposal-rules.js'

/**
 * The keys with which a peer signs snapshots and timestamps automatically.
 *
 * Two signing peers must never use the same document number (§5), so each uses only numbers where `number % signers === index`. The
 * defaults are `index` 0 and `signers` 1.
 */
export interface OnlineKeys {
  readonly snapshot: Signer
  readonly timestamp: Signer
  readonly index?: number
  readonly signers?: number
}

/**
 * Signs a new timestamp. Also signs a new snapshot if the current snapshot is outdated or past half its lifetime. If several peers sign
 * concurrently, the timestamp that expires last wins.
 *
 * @returns documents in the order in which peers accept them
 * @throws InstarError KeyNotAuthorized if the root does not list these keys, NotTrusted if this peer lacks a document that the snapshot
 * must list
 */
export async function refreshTimestamp(
  trusted: TrustState,
  onlineKeys: OnlineKeys,
  nowMs: number,
  expiry: Partial<DocumentLifetimes> = {}
): Promise<{ readonly documents: readonly Uint8Array[] }> {
  const { snapshotMs, timestampMs } = { ...defaultDocumentLifetimes, ...expiry }
  assertOnlineKeysAuthorized(trusted, onlineKeys)
  const numbers = collectSnapshotDocumentNumbers(trusted)
  if (numbers === undefined) {
    throw new InstarError(
      'NotTrusted',
      'This peer lacks the current targets, halt or admission document, and a snapshot must name all three: let the peer catch up with the network first.'
    )
  }
  const documents: Uint8Array[] = []
  let state = trusted
  const { snapshot } = trusted
  if (
    snapshot === undefined ||
    !listsLatestDocuments(snapshot, numbers, trusted) ||
    snapshot.expiresMs - nowMs < snapshotMs / 2 ||
    exceedsMaxLifetime(snapshot, nowMs)
  ) {
    const version = nextOnlineDocumentNumber(trusted, 'snapshot', onlineKeys)
    const body = buildSnapshotBody(version, numbers, formatTufTime(nowMs + snapshotMs))
    const document = await signDocument(body, [onlineKeys.snapshot])
    documents.push(document)
    state = applyLocallySignedDocument(state, document, nowMs)
  }
  invariant(state.snapshot !== undefined, 'a snapshot is held that names the targets')
  const version = nextOnlineDocumentNumber(trusted, 'timestamp', onlineKeys)
  const body = buildTimestampBody(version, state.snapshot.version, formatTufTime(nowMs + timestampMs))
  return { documents: [...documents, await signDocument(body, [onlineKeys.timestamp])] }
}

/**
 * Returns the numbers of the newest targets, halt and admission documents, for the next snapshot (§5). Returns undefined if this peer lacks
 * any of the three.
 *
 * Halt and admission documents are included even if a key rotation has invalidated them. TUF clients would reject a snapshot that drops a
 * document or lowers its number.
 */
export function collectSnapshotDocumentNumbers(trusted: TrustState): SnapshotDocumentNumbers | undefined {
  const { targets } = trusted
  const [halt, admission] = [
    highestSeenDocumentNumber(trusted, 'halt'),
    highestSeenDocumentNumber(trusted, 'admission')
  ]
  return targets === undefined || halt === 0 || admission === 0
    ? undefined
    : { targets: targets.version, halt, admission }
}

function listsLatestDocuments(
  { model }: VerifiedDocument<SnapshotMetadata>,
  numbers: SnapshotDocumentNumbers,
  trusted: TrustState
): boolean {
  return rolesListedInSnapshot.every(role => {
    const held = activeRoleDocument(trusted, role)
    return held?.version === numbers[role] ? refersToDocument(model[role], held) : model[role].version === numbers[role]
  })
}

/** Checks that the root document authorizes the online keys. @throws InstarError KeyNotAuthorized */
export function assertOnlineKeysAuthorized(trusted: TrustState, onlineKeys: OnlineKeys): void {
  for (const role of ['snapshot', 'timestamp'] as const) {
    const { keyId } = onlineKeys[role].key
    if (!authorizedKeyIds(trusted, role).includes(keyId)) {
      throw new InstarError(
        'KeyNotAuthorized',
        `The root of this network does not name key ${keyId.slice(0, 8)} for ${role}.`,
        {
          detail: { role, keyId }
        }
      )
    }
  }
}

/**
 * Returns the number of the next snapshot or timestamp. After a key rotation, skips all numbers that the old keys could have signed.
 * Otherwise TUF clients that read a mirror of the trust documents could see the number decrease, and report a rollback attack.
 */
function nextOnlineDocumentNumber(trusted: TrustState, role: 'snapshot' | 'timestamp', onlineKeys: OnlineKeys): number {
  const { roots, snapshot, timestamp, timestampAhead } = trusted
  const used = role === 'snapshot' ? [snapshot] : [timestamp, timestampAhead]
  const last = Math.max(
    firstDocumentNumberAfterKeyRotation(role, findRootThatIntroducedKeys(roots, role)) - 1,
    ...used.map(each => each?.version ?? 0)
  )
  const number = nextDocumentNumberForSigner(last, onlineKeys)
  if (number < documentNumberLimit(role, roots.length)) return number
  throw new InstarError(
    'ProposalConflict',
    `The newest ${role} has the highest number that is currently allowed. If a key of ${role} was stolen, rotate it; the next root allows higher numbers (instar network renew --role root).`
  )
}

/** Returns this signer's next document number: the lowest number above `after` for which `number % signers === index`. */
export function nextDocumentNumberForSigner(
  after: number,
  { index = 0, signers = 1 }: Pick<OnlineKeys, 'index' | 'signers'>
): number {
  invariant(index >= 0 && index < signers, 'a signer has an index below their number')
  const next = after + 1
  return next + ((((index - next) % signers) + signers) % signers)
}

/** Returns the number of the root document that introduced the role's current keys. */
function findRootThatIntroducedKeys(roots: TrustState['roots'], role: 'snapshot' | 'timestamp'): number {
  const holders = roots.map(({ model }) => JSON.stringify(model.roles[role]))
  return holders.findLastIndex((each, i) => each !== holders[i - 1]) + 1
}

/** Accepts a document that this process has just signed. It must pass the same checks as a document from another peer. */
export function applyLocallySignedDocument(state: TrustState, document: Uint8Array, nowMs: number): TrustState {
  const { verdict, state: next } = verifyTrustDocument(state, document, nowMs)
  invariant(verdict.verdict === 'accept', `our own document was refused: ${JSON.stringify(verdict)}`)
  return next
}

/** When and why a peer that has the online keys must sign the next snapshot or timestamp. */
export interface TimestampRenewal {
  /**
   * The reason for the new signature:
   * - `join`: the snapshot is outdated, or the snapshot or timestamp is missing or is one that peers refuse. This peer must sign
   *   immediately.
   * - `halfLife`: the timestamp or the snapshot has reached half its lifetime.
   */
  readonly why: 'join' | 'halfLife'
  /** When the renewal is due, in wall-clock milliseconds since 1970. */
  readonly atMs: number
}

/**
 * Returns the time at which {@link refreshTimestamp} must be called next (§5). Returns undefined if this peer is too far behind to sign a
 * snapshot. That is the case if a required document is missing, or if the peer lacks the targets document listed in the current snapshot.
 */
export function computeNextTimestampRenewal(state: TrustState, nowMs: number): TimestampRenewal | undefined {
  const { timestampMs, snapshotMs } = defaultDocumentLifetimes
  const { snapshot, timestamp } = state
  if (collectSnapshotDocumentNumbers(state) === undefined) return undefined
  const absent = snapshot === undefined ? [] : listRolesOlderThanSnapshot(snapshot, state)
  if (absent.includes('targets')) return undefined
  if (snapshot === undefined || timestamp === undefined) return { why: 'join', atMs: 0 }
  // Renew a timestamp or snapshot whose lifetime exceeds the maximum. The peer may have accepted such a document while the peer's clock was
  // wrong, or while it ran an older Instar release.
  if (exceedsMaxLifetime(timestamp, nowMs) || exceedsMaxLifetime(snapshot, nowMs)) return { why: 'join', atMs: 0 }
  if (isSnapshotOutdated(snapshot, state) || (absent.length === 0 && !matchesSnapshot(snapshot, state)))
    return { why: 'join', atMs: 0 }
  return {
    why: 'halfLife',
    atMs: Math.min(timestamp.expiresMs - timestampMs / 2, snapshot.expiresMs - snapshotMs / 2)
  }
}
