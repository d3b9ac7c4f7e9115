import type { MaintenanceWindow } from '../../gates/maintenance-window.js'

/**
 * The operator's limits on what a peer may do, set in the configuration file or at run time. The policy overrides schedules and their
 * deadlines, but cannot override a halt, the health check or the availability limit (§1). It does not stop an upgrade that has already
 * begun, and never prevents a rollback.
 */
export interface LocalPolicy {
  /** If true, the peer starts no upgrades. */
  readonly hold: boolean
  /** Whether the operator approves every version in advance. Schedules such as `manual` wait for an approval. */
  readonly approve: boolean
  /** Whether the peer upgrades without waiting for schedules. `highestVersion` and `windows` still apply. */
  readonly goNow: boolean
  /** The highest version that the peer is allowed to upgrade to. Default: no limit. */
  readonly highestVersion?: number
  /**
   * Applies to versions that `hold` or `highestVersion` block. If true, the peer loads none of their code. If false, the peer still
   * rehearses them and serves them with simulation objects.
   */
  readonly keepOut: boolean
  /** The maintenance windows in which upgrades can begin. If omitted, upgrades can begin at any time. */
  readonly windows?: readonly MaintenanceWindow[]
  /** How long to keep the states of earlier versions, and their total size limit. */
  readonly oldStates: { readonly keepMs: number; readonly bytesMax: number }
  /**
   * After a committed version crashes this many times in a row, the host stays down until the operator resumes it. If omitted, the host is
   * always restarted.
   */
  readonly restartLimit?: number
}

/** The name of a setting of {@link LocalPolicy}. */
export type PolicyField = keyof LocalPolicy

/**
 * The policy settings that the operator has changed at run time. `null` selects the default. Absent settings come from the configuration
 * file.
 */
export type PolicyOverrides = { readonly [Field in PolicyField]?: LocalPolicy[Field] | null }

/** The policy of a peer without any settings. */
export const defaultPolicy: LocalPolicy = Object.freeze({
  hold: false,
  approve: false,
  goNow: false,
  keepOut: false,
  oldStates: Object.freeze({ keepMs: 7 * 86_400_000, bytesMax: 10 * 2 ** 30 })
})
