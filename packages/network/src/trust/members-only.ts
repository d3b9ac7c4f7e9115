import { defined, parseDescriptorOrOutline } from '@instar/core'
import type { Heads, TrustState } from '@instar/signer'

/** Whether a trust document is, or may be, the descriptor of a program. It contains command lines, which strangers must not get. */
export function isForMembersOnly(document: Uint8Array): boolean {
  let isPrivate = known.get(document)
  if (isPrivate === undefined) {
    const parsed = parseDescriptorOrOutline(document)
    isPrivate =
      parsed.verdict === 'accept' &&
      (parsed.value.outlineOf !== undefined || parsed.value.classes.some(each => each.program !== undefined))
    known.set(document, isPrivate)
  }
  return isPrivate
}

/** Without this cache, each request of a stranger would make the peer parse all descriptors. */
const known = new WeakMap<Uint8Array, boolean>()

/**
 * Whether a private network gives a document to strangers. The roots and the targets document name no member, and a peer needs their keys
 * to check any certificate.
 */
export function isPublicInPrivate({ roots, targets }: TrustState, document: Uint8Array): boolean {
  return [...roots, targets].some(held => held?.bytes === document)
}

/** Reduces heads to the documents of {@link isPublicInPrivate}. */
export function headsForStrangers({ format, network, root, targets }: Heads): Heads {
  return { format, network, ...defined({ root, targets }), freshUntilMs: 0, descriptors: 0 }
}
