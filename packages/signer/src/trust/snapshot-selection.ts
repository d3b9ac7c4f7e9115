import { compareDocuments, delegatedRoles, type VerifiedDocument } from '../metadata/document.js'
import { refersToDocument, type SnapshotMetadata, type TimestampMetadata } from '../metadata/snapshot.js'
import type { TrustState } from './state.js'

type Snapshot = VerifiedDocument<SnapshotMetadata>
type Timestamp = VerifiedDocument<TimestampMetadata>

type OnlineDocuments = Pick<TrustState, 'snapshot' | 'timestamp' | 'timestampAhead'>

/** The three documents that a snapshot refers to: targets, halt and admission (§5). */
type SnapshottedDocuments = Pick<TrustState, SnapshottedRole>

/**
 * Picks the active snapshot and timestamps (§5).
 *
 * A snapshot is outdated if it lists a document that this peer has already replaced with a newer one. The peer keeps an outdated snapshot
 * only to avoid reusing the snapshot's number, and replaces it with any up-to-date snapshot.
 */
export function selectSnapshotAndTimestamps(
  documents: SnapshottedDocuments,
  snapshots: readonly Snapshot[],
  timestamps: readonly Timestamp[]
): OnlineDocuments {
  const isOutdated = (each: Snapshot) => isSnapshotOutdated(each, documents)
  const snapshot = findMax(
    snapshots,
    (a, b) =>
      Number(isOutdated(b)) - Number(isOutdated(a)) ||
      a.version - b.version ||
      a.model.targets.version - b.model.targets.version ||
      a.model.halt.version - b.model.halt.version ||
      a.model.admission.version - b.model.admission.version ||
      compareDocuments(a, b)
  )
  const vouching = timestamps.filter(each => snapshot !== undefined && refersToDocument(each.model.snapshot, snapshot))
  const ahead = timestamps.filter(
    each => !vouching.includes(each) && each.model.snapshot.version >= (snapshot?.version ?? 0)
  )
  return {
    snapshot,
    // Prefer the timestamp that expires last, even if its number is lower, because it keeps the trust documents valid the longest.
    timestamp: findMax(vouching, (a, b) => a.expiresMs - b.expiresMs || compareDocuments(a, b)),
    timestampAhead: findMax(
      ahead,
      (a, b) => a.model.snapshot.version - b.model.snapshot.version || compareDocuments(a, b)
    )
  }
}

/** Whether the snapshot is outdated, meaning that this peer has already replaced one of the listed documents with a newer one. */
export function isSnapshotOutdated({ model }: Snapshot, documents: SnapshottedDocuments): boolean {
  return rolesListedInSnapshot.some(role => model[role].version < (activeRoleDocument(documents, role)?.version ?? 0))
}

/** Returns the roles for which this peer still lacks the newer document that the snapshot lists. */
export function listRolesOlderThanSnapshot(
  { model }: Snapshot,
  documents: SnapshottedDocuments
): readonly SnapshottedRole[] {
  return rolesListedInSnapshot.filter(role => model[role].version > (activeRoleDocument(documents, role)?.version ?? 0))
}

/** Whether the snapshot lists exactly the documents that this peer has. */
export function matchesSnapshot({ model }: Snapshot, documents: SnapshottedDocuments): boolean {
  return rolesListedInSnapshot.every(role => {
    const held = activeRoleDocument(documents, role)
    return held !== undefined && refersToDocument(model[role], held)
  })
}

/** The roles whose documents a snapshot lists, in verification order. A document of these roles can be replaced only by a newer document. */
export const rolesListedInSnapshot = ['targets', ...delegatedRoles] as const
type SnapshottedRole = (typeof rolesListedInSnapshot)[number]

/** Returns a role's active document. Halt and admission documents are active only while a targets document lists their keys. */
export function activeRoleDocument(
  documents: SnapshottedDocuments,
  role: SnapshottedRole
): TrustState[SnapshottedRole] {
  return documents.targets === undefined ? undefined : documents[role]
}

function findMax<T>(list: readonly T[], compare: (a: T, b: T) => number): T | undefined {
  return list.reduce<T | undefined>(
    (best, each) => (best === undefined || compare(each, best) > 0 ? each : best),
    undefined
  )
}
