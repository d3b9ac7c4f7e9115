import { parseDescriptorOrOutline } from '@instar/core'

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
