import type { Labels } from './descriptor/labels.js'
import type { MaintenanceWindow } from './descriptor/maintenance-window.js'

/** Identity and settings of one peer. They do not change after the start. */
export interface PeerConfig {
  readonly peer: string
  /**
   * The name of the class to run, at the version where this peer joins the network. Read only at the first start. Not needed if the network
   * has a single class.
   */
  readonly className: string | undefined
  readonly groups: readonly string[]
  /** The name under which operators see this peer. */
  readonly name?: string
  /** The labels that the operator has given to this peer. The schedule of any peer can read them. */
  readonly labels: Labels
  /** The channel that the peer's ticket prescribes. It overrides the channel in the policy. */
  readonly fixedChannel?: string | undefined
  /** The release of Instar that this peer runs and announces. */
  readonly instar: string
  /** Whether the peer runs without neighbours. If so, a new peer begins at version 1 without waiting for announcements. */
  readonly alone: boolean
  /** The peers listed in the operator's ticket or configuration. A new peer uses their announcements to find the version that the network runs. */
  readonly namedPeers: ReadonlySet<string>
  readonly timing: Timing
  /** The policy of the configuration file; see `effectivePolicy`. */
  readonly policy: LocalPolicy
  /** Whether this peer keeps all bundles, so that other peers can catch up from any version (§14). */
  readonly archive: boolean
  /**
   * Whether this is a temporary peer that only publishes an author's release. It never joins the network, so it runs no service and
   * announces nothing.
   */
  readonly isVisitor?: boolean
  /** How long the peer holds a call during an upgrade before the call fails. Default: no limit. */
  readonly holdMs?: number
  /** Present if the operator allows programs. `platform` selects their files, for example `linux-x64`. */
  readonly programs?: { readonly platform: string }
  /** Present if the operator has opted in to updates of Instar. `platform` selects their archives. */
  readonly updates?: { readonly platform: string }
}

/** A peer's timeouts, delays and intervals, in milliseconds. */
export type Timing = Readonly<Record<keyof typeof defaultTiming, number>>

/** The default timeouts, delays and limits. */
export const defaultTiming = Object.freeze({
  /**
   * Schedules stop waiting for a peer that has been silent for this long. With a lower value, a peer that only restarts can lose its
   * position in the roll-out order.
   */
  unreachableAfterMs: 2 * 60_000,
  /**
   * The time from a lost connection until the search for the member (the roll call) ends and reports it as silent (§13). Slow connections
   * need a higher value.
   */
  lostAfterMs: 30_000,
  /** A peer that is silent for longer than this is removed from the roster, if it is not a member, is revoked or was declared gone. */
  departedAfterMs: 30 * 86_400_000,
  /** An upgrade waits until the other peers serve the new version, but ignores peers that have been silent for longer than this (§1). */
  introduceGraceMs: 10 * 60_000,
  /**
   * The maximum interval between evaluations of the lifecycle rules. Polling is needed because some changes, such as another peer going
   * silent, produce no event.
   */
  lookEveryMs: 30_000,
  cleanEveryMs: 10 * 60_000,
  /** The delay before the first retry. It doubles with each further failure, up to `retryMaxMs`. */
  retryMinMs: 1_000,
  retryMaxMs: 5 * 60_000,
  /** A version fails after this many attempts in which its process was killed from outside, as Linux does when memory runs out. */
  upgradeAttemptsMax: 5,
  /** When a switch to a new host process begins, running calls get this much time to finish. */
  drainMs: 10_000,
  loadMs: 30_000,
  transformMs: 30 * 60_000,
  /** On a slow machine, this factor multiplies the time limits, both the built-in ones and those of a release; see time-limits.ts. */
  limitFactor: 1,
  heapMiB: 512,
  /**
   * A host process whose event loop is blocked for this long is killed and restarted. With a value below one second, a busy machine can be
   * mistaken for a blocked host.
   */
  stallMs: 10_000,
  /** A program that does not respond for this long is restarted. The peer runs its `ready` check twelve times in this period. */
  programSilenceMs: 60_000,
  /** An update of Instar fails if the new release hangs for this long, or reaches no other member in this time. */
  updateSilenceMs: 120_000,
  /** A host process that uses more memory than this, buffers included, is killed and restarted. */
  memoryMiB: 1536
})

/**
 * Returns the delay before the next attempt, after this many consecutive failures. The delay starts at `retryMinMs`, and doubles up to
 * `retryMaxMs`.
 */
export function computeBackoffMs(timing: Pick<Timing, 'retryMinMs' | 'retryMaxMs'>, attempt: number): number {
  return Math.min(timing.retryMaxMs, timing.retryMinMs * 2 ** Math.min(attempt - 1, 20))
}

/**
 * Whether a failed attempt to load code or convert the state makes the version fail. The peer retries only if the cause may be its machine,
 * such as a killed process.
 */
export function isFinalFailure(
  { upgradeAttemptsMax }: Timing,
  attempt: number,
  { transient, wasKilled }: { readonly transient?: boolean; readonly wasKilled?: boolean }
): boolean {
  return transient !== true && (wasKilled !== true || attempt >= upgradeAttemptsMax)
}

/**
 * The operator's limits on what a peer may do, set in the configuration file or at run time. The policy overrides schedules and their
 * deadlines, but cannot override a halt, the health check or the availability limit (§1). It does not stop an upgrade that has already
 * begun, and never prevents a rollback.
 */
export interface LocalPolicy {
  /** If true, the peer starts no upgrades. With `unload`, it also runs no code of a newer version, regardless of `keepOut`. */
  readonly hold: boolean | 'unload'
  /** Whether the peer loads and installs only versions that the operator has approved one by one; see `needsOperatorConsent`. */
  readonly ask: boolean
  /** Whether the operator approves every version in advance. Schedules such as `manual` wait for an approval. */
  readonly approve: boolean
  /** Whether the peer upgrades without waiting for schedules. `highestVersion` and `windows` still apply. */
  readonly goNow: boolean
  /** The channel whose releases the peer installs. Default: `stable`. */
  readonly channel?: string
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
  ask: false,
  approve: false,
  goNow: false,
  keepOut: false,
  oldStates: Object.freeze({ keepMs: 7 * 86_400_000, bytesMax: 10 * 2 ** 30 })
})
