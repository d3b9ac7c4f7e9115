import type { MetadataRole } from './document.js'

/**
 * How much the limit on each role's document numbers rises with each new root or targets document; see {@link numberLimit}. Snapshots and
 * timestamps need more numbers, because they are signed often and by several signers.
 */
const numbersPerDelegator: Readonly<Record<MetadataRole, number>> = {
  // Root numbers need no limit, because they must be consecutive.
  root: Infinity,
  targets: 10_000,
  halt: 10_000,
  admission: 10_000,
  snapshot: 100_000_000,
  timestamp: 100_000_000
}

/**
 * Returns the upper limit for a role's document numbers. The limit rises with each new version of the document that lists the role's keys
 * (root or targets).
 *
 * An attacker with a stolen key can use up all numbers below the limit (a fast-forward attack). Replacing the stolen key also raises the
 * limit, so the new keys always have numbers available.
 */
export function numberLimit(role: MetadataRole, delegatorVersion: number): number {
  return Math.min((delegatorVersion + 1) * numbersPerDelegator[role], Number.MAX_SAFE_INTEGER)
}

/** Returns the first document number for new keys of a role. It is above every number that the earlier keys could sign. */
export function firstNumber(role: MetadataRole, delegatorVersion: number): number {
  return delegatorVersion <= 1 ? 1 : numberLimit(role, delegatorVersion - 1)
}
