import { defined } from '@instar/core'
import { trustedUpgrades, type TrustFact, type TrustState } from '@instar/signer'
import type { AuditEntry } from '../store/audit-line.js'

const prefixLength = 16

/** Returns the network's newest version and a prefix of its chain id, the hash of its history (R1). Empty before version 1. */
export function newestOf(state: TrustState): { readonly version?: number; readonly chainId?: string } {
  return versionOf(state, trustedUpgrades(state).length)
}

/** Returns the audit entries for a change in trust. New versions and timestamps get no entry, because their documents are already logged. */
export function auditOf(fact: TrustFact, state: TrustState): readonly AuditEntry[] {
  switch (fact.fact) {
    case 'forked':
      return [{ event: 'forked', ...versionOf(state, fact.version), hashes: [...fact.hashes] }]
    case 'rootRotated':
      return [{ event: 'rotated', root: fact.version }]
    case 'decided':
      return [{ event: 'decided', ...versionOf(state, fact.version), keep: fact.keep }]
    case 'halted':
      return [{ event: 'halted', ...versionOf(state, fact.version), unload: fact.unload, reason: fact.reason }]
    case 'resumed':
      return [{ event: 'resumed', ...versionOf(state, fact.version) }]
    case 'admissionChanged':
      return [{ event: 'admissionChanged' }]
    case 'versionTrusted':
    case 'freshUntil':
      return []
  }
}

function versionOf(state: TrustState, version: number): { readonly version?: number; readonly chainId?: string } {
  if (version === 0) return {}
  const chainId = state.named.run[version - 1]?.chainId
  return { version, ...defined({ chainId: chainId?.slice(0, prefixLength) }) }
}
