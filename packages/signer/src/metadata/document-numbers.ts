import type { MetadataRole } from './document.js'

/**
 * For each role, how much the limit on document numbers rises with each new root or targets document; see {@link documentNumberLimit}. The
 * step is larger for snapshots and timestamps, because they are signed often and by several signers.
 */
const numberLimitStepByRole: Readonly<Record<MetadataRole, number>> = {
  // Root numbers need no limit, because they must be consecutive.
  root: Infinity,
  targets: 10_000,
  halt: 10_000,
  admission: 10_000,
  snapshot: 100_000_000,
  timestamp: 100_000_000
}

/**
 * Returns the limit that a role's document numbers must stay below. The limit rises with each new version of the document that lists the
 * role's keys (the root or the targets document).
 *
 * An attacker with a stolen key can use up all numbers below the limit (a fast-forward attack). Replacing the stolen key also raises the
 * limit, so the new keys always have numbers available.
 */
export function documentNumberLimit(role: MetadataRole, delegatorVersion: number): number {
  return Math.min((delegatorVersion + 1) * numberLimitStepByRole[role], Number.MAX_SAFE_INTEGER)
}

/** Returns the first document number to use after a role's keys were replaced. It exceeds every number that the old keys could sign. */
export function firstDocumentNumberAfterKeyRotation(role: MetadataRole, delegatorVersion: number): number {
  return delegatorVersion <= 1 ? 1 : documentNumberLimit(role, delegatorVersion - 1)
}
