import type { Labels } from './descriptor/labels.js'
import type { MaintenanceWindow } from './descriptor/maintenance-window.js'

/** Identity and settings of one peer. They do not change after the start. */
export interface PeerConfig {
  readonly peer: string
  /**
   * The name of the class that this peer runs. If the class was renamed, this is its name in the version at which the peer joins. The value
   * is read only when the peer starts for the first time. It is not needed if the network has a single class.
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
  /** The policy that the configuration file sets. Settings made at run time override it; see `effectivePolicy`. */
  readonly policy: LocalPolicy
  /** Whether this peer keeps all bundles, so that other peers can catch up from any version (§14). */
  readonly archive: boolean
  /**
   * Whether this is a temporary peer that only publishes an author's release. It never joins the network, so it runs no service and
   * announces nothing.
   */
  readonly isVisitor?: boolean
  /** How long the peer keeps a call waiting during an upgrade before the call fails. Default: no limit. */
  readonly holdMs?: number
  /** Present if the operator allows programs. `platform`, such as `linux-x64`, selects which files of a program the peer uses. */
  readonly programs?: { readonly platform: string }
  /** Present if the operator has opted in to updates of Instar itself. `platform` selects which archive of an update the peer uses. */
  readonly updates?: { readonly platform: string }
}

/** A peer's timeouts, delays and intervals in milliseconds, and a few other limits. */
export type Timing = Readonly<Record<keyof typeof defaultTiming, number>>

/** The default timeouts, delays and limits. */
export const defaultTiming = Object.freeze({
  /**
   * Schedules stop waiting for a peer that has been silent (stopped or unreachable) for this long. With a lower value, a peer that is
   * merely restarting can lose its position in the roll-out order.
   */
  unreachableAfterMs: 2 * 60_000,
  /**
   * After a connection is lost, peers search for the member (the roll call). If the search has not found the member after this time, the
   * member is reported as silent (§13). Slow connections need a higher value.
   */
  lostAfterMs: 30_000,
  /**
   * A silent (stopped or unreachable) peer is removed from the roster, the list of known peers, after this time. That applies only to
   * non-members, revoked members and members that were declared gone.
   */
  departedAfterMs: 30 * 86_400_000,
  /**
   * A peer upgrades only once the other peers serve the new version. It does not wait for peers that have been silent (stopped or
   * unreachable) for longer than this (§1).
   */
  introduceGraceMs: 10 * 60_000,
  /**
   * The maximum interval between evaluations of the lifecycle rules, which decide the peer's next upgrade step. Polling is needed because
   * some changes, such as another peer going silent, produce no event.
   */
  lookEveryMs: 30_000,
  cleanEveryMs: 10 * 60_000,
  /** The delay before the first retry. It doubles with each further failure, up to `retryMaxMs`. */
  retryMinMs: 1_000,
  retryMaxMs: 5 * 60_000,
  /** A version fails after this many attempts in which its process was killed from outside, for example by the out-of-memory killer of Linux. */
  upgradeAttemptsMax: 5,
  /** When a switch to a new host process begins, running calls get this much time to finish. */
  drainMs: 10_000,
  loadMs: 30_000,
  transformMs: 30 * 60_000,
  /** All time limits are multiplied by this factor, both the built-in ones and those of a release. Raise it on a slow machine; see time-limits.ts. */
  limitFactor: 1,
  heapMiB: 512,
  /**
   * A host process whose event loop is blocked for this long is killed and restarted. With a value below one second, a busy machine can be
   * mistaken for a blocked host.
   */
  stallMs: 10_000,
  /** A program that does not respond for this long is restarted. The peer runs its `ready` check twelve times in this period. */
  programSilenceMs: 60_000,
  /** An update of Instar fails if the new release hangs for this long, or if it reaches no other member within this time. */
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
 * Whether the peer gives up on a version after a failed attempt to load the code or to convert the state. The peer retries only if the
 * cause may lie in its own machine, for example if the process was killed.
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
  /**
   * If true, the peer starts no upgrades. The value `unload` has the same effect, and also keeps the peer from running any code of a newer
   * version, regardless of `keepOut`.
   */
  readonly hold: boolean | 'unload'
  /** Whether the peer loads and installs only versions that the operator has approved one by one; see `needsOperatorConsent`. */
  readonly ask: boolean
  /** Whether the operator approves every version in advance. Schedules that wait for an approval, such as `manual`, then proceed without asking. */
  readonly approve: boolean
  /** Whether the peer upgrades without waiting for schedules. `highestVersion` and `windows` still apply. */
  readonly goNow: boolean
  /** The channel whose releases the peer installs. Default: `stable`. */
  readonly channel?: string
  /** The highest version that the peer is allowed to upgrade to. Default: no limit. */
  readonly highestVersion?: number
  /**
   * Decides how the peer treats versions that the settings `hold` or `highestVersion` block. If true, the peer loads no code of these
   * versions. If false, the peer still rehearses these versions and serves them with simulation objects.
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
