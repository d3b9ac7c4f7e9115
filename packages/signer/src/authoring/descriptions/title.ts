import { parseDescriptorOrOutline } from '@instar/core'
import type { TrustState } from '../../trust/state.js'

export function titleOf({ descriptors }: TrustState, hash: string | undefined): string {
  const held = hash === undefined ? undefined : descriptors.get(hash)
  if (held === undefined) return ', which is not here'
  const parsed = parseDescriptorOrOutline(held.bytes)
  return parsed.verdict === 'accept' ? ` "${parsed.value.title}"` : ''
}
