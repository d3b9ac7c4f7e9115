import { compareDocuments, delegatedRoles, type Held } from '../metadata/document.js'
import { names, type SnapshotMetadata, type TimestampMetadata } from '../metadata/snapshot.js'
import type { TrustState } from './state.js'

type Snapshot = Held<SnapshotMetadata>
type Timestamp = Held<TimestampMetadata>

type OnlineRegisters = Pick<TrustState, 'snapshot' | 'timestamp' | 'timestampAhead'>

/** The three documents that a snapshot refers to: targets, halt and admission (§5). */
type NamedRegisters = Pick<TrustState, RegisterRole>

/**
 * Picks the active snapshot and timestamps (§5).
 *
 * A snapshot is outdated if it lists a document that this peer has already replaced with a newer one. An outdated snapshot is kept only so
 * that its number is not reused. Any up-to-date snapshot replaces it.
 */
export function settleOnline(
  registers: NamedRegisters,
  snapshots: readonly Snapshot[],
  timestamps: readonly Timestamp[]
): OnlineRegisters {
  const dominated = (each: Snapshot) => isDominated(each, registers)
  const snapshot = highest(
    snapshots,
    (a, b) =>
      Number(dominated(b)) - Number(dominated(a)) ||
      a.version - b.version ||
      a.model.targets.version - b.model.targets.version ||
      a.model.halt.version - b.model.halt.version ||
      a.model.admission.version - b.model.admission.version ||
      compareDocuments(a, b)
  )
  const vouching = timestamps.filter(each => snapshot !== undefined && names(each.model.snapshot, snapshot))
  const ahead = timestamps.filter(
    each => !vouching.includes(each) && each.model.snapshot.version >= (snapshot?.version ?? 0)
  )
  return {
    snapshot,
    // Prefer the timestamp that expires last, even if its number is lower, because it keeps the trust documents valid the longest.
    timestamp: highest(vouching, (a, b) => a.expiresMs - b.expiresMs || compareDocuments(a, b)),
    timestampAhead: highest(
      ahead,
      (a, b) => a.model.snapshot.version - b.model.snapshot.version || compareDocuments(a, b)
    )
  }
}

/** Whether the snapshot is outdated, meaning that this peer has already replaced one of the listed documents with a newer one. */
export function isDominated({ model }: Snapshot, registers: NamedRegisters): boolean {
  return registerRoles.some(role => model[role].version < (activeOf(registers, role)?.version ?? 0))
}

/** Returns the roles for which this peer still lacks the newer document that the snapshot lists. */
export function rolesBehindSnapshot({ model }: Snapshot, registers: NamedRegisters): readonly RegisterRole[] {
  return registerRoles.filter(role => model[role].version > (activeOf(registers, role)?.version ?? 0))
}

/** Whether the snapshot lists exactly the documents that this peer has. */
export function matchesSnapshot({ model }: Snapshot, registers: NamedRegisters): boolean {
  return registerRoles.every(role => {
    const held = activeOf(registers, role)
    return held !== undefined && names(model[role], held)
  })
}

/** The roles whose documents a snapshot lists, in verification order. Their documents can be replaced only by newer documents. */
export const registerRoles = ['targets', ...delegatedRoles] as const
type RegisterRole = (typeof registerRoles)[number]

/** Returns a role's active document. Halt and admission documents are active only while a targets document lists their keys. */
export function activeOf(registers: NamedRegisters, role: RegisterRole): TrustState[RegisterRole] {
  return registers.targets === undefined ? undefined : registers[role]
}

function highest<T>(list: readonly T[], compare: (a: T, b: T) => number): T | undefined {
  return list.reduce<T | undefined>(
    (best, each) => (best === undefined || compare(each, best) > 0 ? each : best),
    undefined
  )
}
