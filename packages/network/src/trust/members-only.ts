import { omitUndefined, parseDescriptorOrOutline } from '@instar/formats'
import type { TrustHeads, TrustState } from '@instar/signer/internal'

/**
 * Whether a trust document is, or may be, the descriptor of an upgrade to a program. Such a descriptor contains the program's command
 * lines, which only members may see.
 */
export function isMembersOnlyDocument(document: Uint8Array): boolean {
  let isPrivate = membersOnlyCache.get(document)
  if (isPrivate === undefined) {
    const parsed = parseDescriptorOrOutline(document)
    isPrivate =
      parsed.verdict === 'accept' &&
      (parsed.value.outlineOf !== undefined || parsed.value.classes.some(each => each.program !== undefined))
    membersOnlyCache.set(document, isPrivate)
  }
  return isPrivate
}

/** Without this cache, each request of a stranger would make the peer parse all descriptors. */
const membersOnlyCache = new WeakMap<Uint8Array, boolean>()

/**
 * Whether strangers may get a trust document of a private network. They may get the roots and the targets document, which name no member
 * and hold the keys needed to check any certificate. A lapsed member also gets the halts (P1), but other strangers do not, because a halt's
 * reason could name a member.
 */
export function isVisibleToStrangers(
  { roots, targets, halt }: TrustState,
  document: Uint8Array,
  isLapsed: boolean
): boolean {
  return [...roots, targets, isLapsed ? halt : undefined].some(held => held?.bytes === document)
}

/** Reduces the list of this peer's newest trust documents to those that strangers may see ({@link isVisibleToStrangers}). */
export function filterTrustHeadsForStrangers(
  { format, network, root, targets, halt }: TrustHeads,
  isLapsed: boolean
): TrustHeads {
  return {
    format,
    network,
    ...omitUndefined({ root, targets, halt: isLapsed ? halt : undefined }),
    freshUntilMs: 0,
    descriptors: 0
  }
}
