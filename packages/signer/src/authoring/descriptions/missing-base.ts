import type { DelegatedRole } from '../../metadata/document.js'
import type { TrustState } from '../../trust/state.js'
import { baseOf } from '../register.js'

/**
 * Warns that a proposal may omit existing content, because this peer never received the role's latest document. That happens if the peer
 * joined after the role's keys were replaced.
 */
export function missingBaseWarning(trusted: TrustState, role: DelegatedRole, content: string): readonly string[] {
  if (baseOf(trusted, role) !== undefined) return []
  return [
    `WARNING: this peer never saw the last ${role} document, so ${content} may be missing here. Sign at a peer that was in the network before the rotation`
  ]
}
