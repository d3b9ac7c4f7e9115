import { parseDescriptorOrOutline } from '@instar/core'
import { metadataRoles, type MetadataRole } from '../metadata/document.js'
import { privateRoot } from '../metadata/root.js'
import { matchesSnapshot } from './online-registers.js'
import type { HeldDescriptor, NamedUpgrade, TrustState } from './state.js'

/** A version listed in a trusted targets document, together with the version's descriptor. */
export interface TrustedUpgrade {
  readonly version: number
  readonly descriptorHash: string
  readonly descriptorBytes: Uint8Array
  /**
   * Whether two descriptors were signed for this version. If so, peers that already run it may continue, but no other peer starts it (R20).
   */
  readonly forked: boolean
}

/** Whether the network was created with `--private`. The first root says so, so it never changes. False while that root is unknown. */
export function isPrivateNetwork({ roots }: TrustState): boolean {
  return roots[0]?.signed['instar'] === privateRoot
}

/** Returns the trusted versions for which this peer has a descriptor, from version 1 up to the first gap. */
export function trustedUpgrades(state: TrustState): readonly TrustedUpgrade[] {
  const forked = new Set(state.named.forks.map(each => each.version))
  const upgrades: TrustedUpgrade[] = []
  for (const named of state.named.run) {
    const { version, hash } = named
    const held = state.descriptors.get(hash)
    // Recheck the stored descriptor: after a rotation of the authors' keys, a new targets document may list it under the wrong version.
    if (held === undefined || descriptorMismatch(state, named, held) !== undefined) break
    upgrades.push({ version, descriptorHash: hash, descriptorBytes: held.bytes, forked: forked.has(version) })
  }
  return upgrades
}

/** Checks a descriptor against its version's entry in the targets document. Returns the mismatch, or undefined if they match. */
export function descriptorMismatch(
  state: TrustState,
  { version, byteLength }: NamedUpgrade,
  { version: statedVersion, previous, bytes }: HeldDescriptor
): 'WrongVersion' | 'WrongLength' | 'WrongPredecessor' | undefined {
  if (statedVersion !== version) return 'WrongVersion'
  if (bytes.byteLength !== byteLength) return 'WrongLength'
  return previous === (state.named.run[version - 2]?.chainId ?? state.network) ? undefined : 'WrongPredecessor'
}

/** Returns the trusted versions whose descriptors this peer still lacks, in ascending order. */
export function missingDescriptors(state: TrustState): readonly NamedUpgrade[] {
  return state.named.run.filter(each => !state.descriptors.has(each.hash))
}

/**
 * Returns the roles whose newest document has expired or was invalidated by a key rotation. No upgrade starts until each of these roles
 * signs a new document.
 */
export function rolesToSign(state: TrustState, nowMs: number): readonly MetadataRole[] {
  const root = state.roots.at(-1)
  return metadataRoles.filter(role => {
    const held = role === 'root' ? root : state[role]
    return held === undefined ? root !== undefined && !isOnline(role) : held.expiresMs <= nowMs
  })
}

/** Whether peers sign this role's documents automatically. */
function isOnline(role: MetadataRole): boolean {
  return role === 'snapshot' || role === 'timestamp'
}

/**
 * Returns when the first of the peer's trust documents expires, in wall-clock milliseconds since 1970 (§5). Returns 0 if no timestamp
 * covers the documents. After that time no new upgrade starts, but trusted versions stay trusted.
 */
export function freshUntilMs(state: TrustState): number {
  const { roots, targets, snapshot, timestamp, halt, admission } = state
  const root = roots.at(-1)
  if (root === undefined || targets === undefined || snapshot === undefined || timestamp === undefined) return 0
  // The snapshot does not match this peer's documents: a listed document is missing, or the snapshot is outdated.
  if (!matchesSnapshot(snapshot, state)) return 0
  const all = [root, targets, snapshot, timestamp, halt, admission]
  return Math.min(...all.map(each => each?.expiresMs ?? Infinity))
}

export function titleOf({ descriptors }: TrustState, hash: string | undefined): string {
  const held = hash === undefined ? undefined : descriptors.get(hash)
  if (held === undefined) return ', which is not here'
  const parsed = parseDescriptorOrOutline(held.bytes)
  return parsed.verdict === 'accept' ? ` "${parsed.value.title}"` : ''
}
