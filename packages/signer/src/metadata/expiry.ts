import type { MetadataRole, TufEnvelope } from './document.js'

const dayMs = 86_400_000

/** How long the documents of each role are valid after they are signed. */
export type DocumentLifetimes = Readonly<Record<`${MetadataRole}Ms`, number>>

/**
 * The default lifetime of each role's documents.
 *
 * The timestamp has the shortest lifetime, because an expired timestamp warns a peer that an attacker may be withholding newer documents. A
 * shorter lifetime would reveal such an attack sooner, but would require more frequent renewals. A timestamp is renewed halfway through its
 * lifetime.
 *
 * The other documents last longer, because they are signed by hand or with keys that should rarely be used.
 */
export const defaultDocumentLifetimes: DocumentLifetimes = Object.freeze({
  rootMs: 5 * 365 * dayMs,
  targetsMs: 2 * 365 * dayMs,
  snapshotMs: 365 * dayMs,
  timestampMs: 7 * dayMs,
  haltMs: 2 * 365 * dayMs,
  admissionMs: 2 * 365 * dayMs
})

/** The tolerated clock skew. One day is enough to cover a clock that is set to the wrong time zone. */
const clockToleranceMs = dayMs

/**
 * Returns the latest acceptable expiry for a document that is signed now. This bounds how long an attacker can withhold newer documents
 * unnoticed (a freeze attack). Manually signed documents have no limit.
 */
export function latestAllowedExpiryMs(role: MetadataRole, nowMs: number): number {
  if (role !== 'snapshot' && role !== 'timestamp') return Infinity
  return nowMs + defaultDocumentLifetimes[`${role}Ms`] + clockToleranceMs
}

/** Whether a document expires later than {@link latestAllowedExpiryMs} allows. */
export function exceedsMaxLifetime(
  { role, expiresMs }: Pick<TufEnvelope, 'role' | 'expiresMs'>,
  nowMs: number
): boolean {
  return expiresMs > latestAllowedExpiryMs(role, nowMs)
}
