import type { JsonLimits } from '@instar/core'

/** The four roles that every TUF repository has. */
export const topLevelRoles = ['root', 'timestamp', 'snapshot', 'targets'] as const
export type TopLevelRole = (typeof topLevelRoles)[number]

/**
 * The maximum size of a repository document for each role, in bytes, as in TUF's reference clients. Documents from peers have much lower
 * limits (§5), because any peer can send them without being asked.
 */
export const repositoryBytesMax: Readonly<Record<TopLevelRole, number>> = {
  root: 512_000,
  timestamp: 16_384,
  snapshot: 2_000_000,
  targets: 5_000_000
}

/** How many roots one refresh fetches. Without a limit, an endless chain of roots would keep a client busy forever. */
export const rootsPerRefreshMax = 256
/** The maximum number of delegated roles that one search visits, as in TUF's reference clients. */
export const delegationsMax = 32
export const signaturesMax = 256
export const keysMax = 1024
/** The maximum length of a role's name. The name is also used as a file name. */
export const roleNameCharactersMax = 200

export function jsonLimitsOf(role: TopLevelRole): JsonLimits {
  const bytesMax = repositoryBytesMax[role]
  return { bytesMax, depthMax: 32, itemsMax: bytesMax / 4 }
}
