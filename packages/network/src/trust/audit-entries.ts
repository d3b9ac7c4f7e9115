import { omitUndefined } from '@instar/formats'
import { listTrustedUpgrades, type TrustState, type TrustStateEvent } from '@instar/signer/internal'
import type { AuditEntry } from '../store/audit-line.js'

const chainIdPrefixLength = 16

/**
 * Returns the fields with which an audit entry names the network's newest version: its number, and a prefix of its chain id (R1). Returns
 * an empty object before version 1 exists.
 */
export function buildNewestVersionAuditFields(state: TrustState): {
  readonly version?: number
  readonly chainId?: string
} {
  return buildVersionFields(state, listTrustedUpgrades(state).length)
}

/**
 * Returns the audit entries for a change in trust. A new version or timestamp needs no entry here, because the document that introduced it
 * is logged separately.
 */
export function toAuditEntries(fact: TrustStateEvent, state: TrustState): readonly AuditEntry[] {
  switch (fact.fact) {
    case 'forked':
      return [{ event: 'forked', ...buildVersionFields(state, fact.version), hashes: [...fact.hashes] }]
    case 'rootRotated':
      return [{ event: 'rotated', root: fact.version }]
    case 'decided':
      return [{ event: 'decided', ...buildVersionFields(state, fact.version), keep: fact.keep }]
    case 'halted':
      return [{ event: 'halted', ...buildVersionFields(state, fact.version), unload: fact.unload, reason: fact.reason }]
    case 'resumed':
      return [{ event: 'resumed', ...buildVersionFields(state, fact.version) }]
    case 'admissionChanged':
      return [{ event: 'admissionChanged' }]
    case 'versionTrusted':
    case 'freshUntil':
      return []
  }
}

function buildVersionFields(
  state: TrustState,
  version: number
): { readonly version?: number; readonly chainId?: string } {
  if (version === 0) return {}
  const chainId = state.named.run[version - 1]?.chainId
  return { version, ...omitUndefined({ chainId: chainId?.slice(0, chainIdPrefixLength) }) }
}
