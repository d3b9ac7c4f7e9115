import type { MetadataRole } from './document.js'

export interface QuorumSize {
  readonly keys: number
  readonly threshold: number
}

/** How many of a role's key holders can be dishonest or absent before the role becomes insecure or unable to sign. */
export interface RoleFaultTolerance {
  /** How many dishonest key holders the role tolerates. A dishonest holder may sign conflicting documents or refuse to sign. */
  readonly dishonest: number
  /** How many key holders can be unavailable while the remaining holders still meet the threshold. */
  readonly absent: number
}

/**
 * Computes the fault tolerance of a role with n keys and threshold t. With f dishonest key holders, two rules must hold:
 * - Safety, **2t > n + f**: two conflicting documents cannot both reach the threshold. Any two groups of t signers share at least 2t − n
 * members, and only dishonest holders sign both documents.
 * - Liveness, **n − f ≥ t**: the honest holders can reach the threshold alone.
 *
 * The safety rule applies only to root and targets, where a conflict splits the network or forks a version. For other roles, t > f is
 * enough, because all peers resolve a conflict identically (§5).
 */
export function computeFaultTolerance(role: MetadataRole, { keys, threshold }: QuorumSize): RoleFaultTolerance {
  const absent = keys - threshold
  const isHarmedByTwoBodies = role === 'root' || role === 'targets'
  const signing = isHarmedByTwoBodies ? 2 * threshold - keys - 1 : threshold - 1
  return { dishonest: Math.max(0, Math.min(signing, absent)), absent }
}

/** The smallest number of keys with which the root or targets role tolerates one dishonest key holder. */
const keysMin = 4

/**
 * Returns the lowest root or targets threshold that tolerates one dishonest key holder. Fewer than four keys cannot tolerate one, so the
 * result assumes at least four keys.
 */
export function smallestFaultTolerantQuorum(keys: number): QuorumSize {
  const enough = Math.max(keys, keysMin)
  return { keys: enough, threshold: Math.floor((enough + 1) / 2) + 1 }
}
