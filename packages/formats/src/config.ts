import type { Labels } from './descriptor/labels.js'
import type { MaintenanceWindow } from './descriptor/maintenance-window.js'

/** Identity and settings of one peer. They do not change after the start. */
export interface PeerConfig {
  readonly peer: string
  /**
   * The name of the class that this peer runs. It is needed only if the network has several classes, and is read only at the peer's very
   * first start. If a release has renamed the class, use the name from the version at which the peer joins.
   */
  readonly className: string | undefined
  readonly groups: readonly string[]
  /** The name under which operators see this peer. */
  readonly name?: string
  /** The labels that the operator has given to this peer. The schedule of any peer can read them. */
  readonly labels: Labels
  /** The release channel, such as `beta`, that is set in the ticket with which the peer joined. It overrides the channel in the operator's policy. */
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
   * Schedules stop waiting for a peer that has been stopped or unreachable for this long. If the value is too low, a peer that is merely
   * restarting can lose its position in the roll-out order.
   */
  unreachableAfterMs: 2 * 60_000,
  /**
   * When the connection to a member is lost, the other peers search for that member in a roll call. If they have not found it after this
   * time, they report it as silent (§13). Slow connections need a higher value.
   */
  lostAfterMs: 30_000,
  /**
   * A peer that has been stopped or unreachable for this long is removed from the roster. Only non-members, revoked members and members
   * that were declared gone are ever removed.
   */
  departedAfterMs: 30 * 86_400_000,
  /**
   * Before a peer upgrades, it waits until the other peers serve the new version. It stops waiting for a peer that has been stopped or
   * unreachable for longer than this (§1).
   */
  introduceGraceMs: 10 * 60_000,
  /**
   * The longest time between two evaluations of the rules that decide the peer's next upgrade step. The peer must poll, because some
   * changes produce no event, such as another peer staying unreachable for too long.
   */
  lookEveryMs: 30_000,
  cleanEveryMs: 10 * 60_000,
  /** The delay before the first retry. It doubles with each further failure, up to `retryMaxMs`. */
  retryMinMs: 1_000,
  retryMaxMs: 5 * 60_000,
  /**
   * If a version's process is killed from outside, for example by the Linux out-of-memory killer, the peer tries again. After this many
   * such attempts, the version fails.
   */
  upgradeAttemptsMax: 5,
  /** When a switch to a new host process begins, running calls get this much time to finish. */
  drainMs: 10_000,
  loadMs: 30_000,
  transformMs: 30 * 60_000,
  /**
   * All time limits are multiplied by this factor: Instar's built-in limits, and the limits that a release sets. Raise it on a slow
   * machine; see time-limits.ts.
   */
  limitFactor: 1,
  heapMiB: 512,
  /**
   * A host process whose event loop is blocked for this long is killed and restarted. With a value below one second, a busy machine can be
   * mistaken for a blocked host.
   */
  stallMs: 10_000,
  /** A program that does not respond for this long is restarted. The peer runs its `ready` check twelve times in this period. */
  programSilenceMs: 60_000,
  /**
   * An update of Instar fails if the new release hangs for this long. It also fails if the new release cannot reach any other member within
   * this time.
   */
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
 * Whether a failed attempt to load a version's code or to convert the state is final, so that the peer does not retry. The peer retries
 * only failures that its own machine may have caused, such as a killed process.
 */
export function isUpgradeFailurePermanent(
  { upgradeAttemptsMax }: Timing,
  attempt: number,
  { transient, wasKilled }: { readonly transient?: boolean; readonly wasKilled?: boolean }
): boolean {
  return transient !== true && (wasKilled !== true || attempt >= upgradeAttemptsMax)
}

/**
 * The operator's limits on what a peer may do. They are set in the configuration file or at run time.
 *
 * The policy takes priority over schedules and their deadlines. It cannot bypass a halt, the health gate, or a group's limit on unavailable
 * members (§1). It does not stop an upgrade that has already begun, and never prevents a rollback.
 */
export interface LocalPolicy {
  /**
   * If true, the peer starts no upgrades. If `unload`, the peer additionally runs no code of any newer version, not even a simulation
   * object. `unload` overrides `keepOut: false`.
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
   * Whether a version that is blocked by `hold` or `highestVersion` is also kept from running any code. If false, the peer still tests such
   * a version in a rehearsal, and serves it with simulation objects.
   */
  readonly keepOut: boolean
  /** The maintenance windows in which upgrades can begin. If omitted, upgrades can begin at any time. */
  readonly windows?: readonly MaintenanceWindow[]
  /** The retention limits for the saved states of earlier versions: how long each is kept, and their maximum total size. */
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
