import type { MetadataRole } from './document.js'

/**
 * The step by which each role's highest allowed document number rises; see {@link documentNumberLimit}. Snapshots and timestamps have a larger
 * step, because they are signed often and by several signers.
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
 * Returns the limit that a role's document numbers must stay below. A root or targets document lists the role's keys, and each new version
 * of that document raises the limit.
 *
 * An attacker with a stolen key can use up all numbers below the limit (a fast-forward attack). Replacing the stolen key also raises the
 * limit, so the new keys always have numbers available.
 */
export function documentNumberLimit(role: MetadataRole, delegatorVersion: number): number {
  return Math.min((delegatorVersion + 1) * numberLimitStepByRole[role], Number.MAX_SAFE_INTEGER)
}

/** Returns the first document number to use after a role's keys were replaced. It exceeds every number that the old keys could sign. */
export function firstNumberAfterRotation(role: MetadataRole, delegatorVersion: number): number {
  return delegatorVersion <= 1 ? 1 : documentNumberLimit(role, delegatorVersion - 1)
}
