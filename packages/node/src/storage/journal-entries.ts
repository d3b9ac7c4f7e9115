import type { Json, JournalEntry } from '@instar/core'
import type { AuditEntry } from '@instar/network/store'

/** Selects the journal entries that also go to the audit log: operators' decisions, and events that need an operator's decision. */
export function auditOfJournal(entries: readonly JournalEntry[]): readonly AuditEntry[] {
  return entries.flatMap((entry): AuditEntry[] => {
    if (entry.type === 'policy') return [{ event: 'policyChanged', set: entry.set as unknown as Json }]
    if (entry.type === 'hostKeptDown')
      return [{ event: 'hostKeptDown', crashes: entry.crashes, cause: entry.cause.slice(0, 500) }]
    return entry.type === 'hostReleased' ? [{ event: 'hostReleased' }] : []
  })
}
