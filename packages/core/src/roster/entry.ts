import {
  type AnnouncedProgress,
  type Announcement,
  findClassLineage,
  type PeerWithRollOutPosition,
  type Phase,
  toIsoTime,
  type VersionLog
} from '@instar/formats'
import type { Now } from '../now.js'

/** This peer's record of another peer: its newest announcement, its liveness and its admission. */
export interface RosterEntry {
  readonly announcement: Announcement
  /** When the newest announcement arrived, by this peer's monotonic clock (§13). */
  readonly heardMonoMs: number
  /** The monotonic time since which the peer has been silent. Undefined while the peer is live, even if its announcement is old. */
  readonly silentMonoMs?: number | undefined
  readonly admission: PeerAdmission
  /** For each version that the other peer reports as failed or inconclusive, the monotonic time at which this peer first received the report (§1). */
  readonly troubleMonoMs: ReadonlyMap<number, number>
  /** The peer's cached position in the most recently evaluated roll-out. The cache avoids computing a hash for each announcement. */
  placed?: PeerWithRollOutPosition | undefined
}

/** The part of a peer's state that determines which other peers are admitted. */
interface AdmissionContext {
  readonly log: VersionLog
}

/** Whether `a` is newer than `b`. A later epoch is always newer. */
export function isNewerAnnouncement(a: Announcement, b: Announcement): boolean {
  return a.epoch > b.epoch || (a.epoch === b.epoch && a.seq > b.seq)
}

/**
 * Explains why decisions ignore a peer's announcements, or returns undefined if the peer is admitted (R21). A silent peer stays admitted
 * until it is revoked or declared gone, or its certificate expires (§14).
 */
export function explainWhyNotAdmitted({ log }: AdmissionContext, entry: RosterEntry, now: Now): string | undefined {
  const { admission, announcement } = entry
  return admission.by === 'nothing'
    ? admission.reason
    : validateCertificateForPeer(log, announcement, admission, now.wallMs)
}

/** Whether a peer is admitted, so that its announcements affect decisions (R21). */
export function isAdmitted(context: AdmissionContext, entry: RosterEntry, now: Now): boolean {
  return explainWhyNotAdmitted(context, entry, now) === undefined
}

/** Returns the groups that a peer announces, without those that its certificate does not allow. */
export function listPermittedGroups({ announcement, admission }: RosterEntry): readonly string[] {
  const { groups } = announcement
  if (admission.by !== 'certificate') return groups
  const allowed = groups.filter(group => admission.groups.includes(group))
  // If nothing was filtered out, return the original array. Many peers share that array, which saves memory.
  return allowed.length === groups.length ? groups : allowed
}

/** Whether a peer is up, as far as this peer knows (§13). */
export function isLive({ silentMonoMs }: RosterEntry): boolean {
  return silentMonoMs === undefined
}

/** Returns how long a peer has been silent, or 0 if it is live. */
export function silenceDurationMs(entry: RosterEntry, monoMs: number): number {
  return isLive(entry) ? 0 : Math.max(1, Math.round(monoMs - silentSinceMonoMs(entry)))
}

/** Whether decisions still treat a peer as reachable: it is live, or has been silent for at most `timeoutMs`. */
export function isReachable(entry: RosterEntry, monoMs: number, timeoutMs: number): boolean {
  return monoMs - silentSinceMonoMs(entry) <= timeoutMs
}

/** Returns the time from which all timeouts for a silent peer are counted, or Infinity for a live peer. */
export function silentSinceMonoMs({ silentMonoMs = Infinity }: RosterEntry): number {
  return silentMonoMs
}

/** Returns the admitted peers, sorted by id. This scans all peers, so code that runs often should use the queries of gates/peer-queries.ts instead. */
export function listAdmittedPeers(
  context: AdmissionContext & { readonly roster: { values(): Iterable<RosterEntry> } },
  now: Now
): RosterEntry[] {
  return [...context.roster.values()].filter(entry => isAdmitted(context, entry, now)).sort(compareByPeerId)
}

/**
 * Returns the member with the lowest `floor`, which is the oldest version that a peer can still run. Members that are unreachable or have
 * an expired certificate are included. The lowest peer id breaks a tie.
 */
export function findMemberFurthestBehind(state: {
  readonly roster: { values(): Iterable<RosterEntry> }
}): RosterEntry | undefined {
  let lowest: RosterEntry | undefined
  for (const entry of state.roster.values()) {
    const order =
      lowest === undefined ? -1 : entry.announcement.floor - lowest.announcement.floor || compareByPeerId(entry, lowest)
    if (order < 0 && entry.admission.by !== 'nothing' && hasService(entry.announcement)) lowest = entry
  }
  return lowest
}

/** Sorts entries by peer id. */
export function compareByPeerId(a: RosterEntry, b: RosterEntry): number {
  return a.announcement.peer < b.announcement.peer ? -1 : a.announcement.peer > b.announcement.peer ? 1 : 0
}

/** Returns the progress that a peer announces for a version. If the version failed there and was superseded later, the result is that failure. */
export function findAnnouncedProgress(
  { pastFailures, versions }: Pick<Announcement, 'pastFailures' | 'versions'>,
  version: number
): AnnouncedProgress | undefined {
  return pastFailures?.find(each => each.version === version) ?? versions.find(each => each.version === version)
}

/**
 * Returns a version's phase at another peer, or undefined if that peer has not announced one. A version that the announcement does not list
 * is treated as committed if it is at most `floor`.
 *
 * By default, `floor` is the lowest version that the other peer can still run. But that version may never have passed its trial. So if the
 * result can cause this peer to upgrade, pass `AdmittedPeerSnapshot.committed` as `floor`.
 */
export function findAnnouncedPhase(
  announcement: Announcement,
  version: number,
  floor = announcement.floor
): Phase | undefined {
  const announced = findAnnouncedProgress(announcement, version)
  if (announced !== undefined) return announced.phase
  return version <= floor ? 'committed' : undefined
}

/**
 * Whether a peer announces that its host process keeps crashing. A peer signals this in one of two ways:
 * - If its running version is committed, it lists that version with the phase `committed`. Healthy peers never do so.
 * - Otherwise, it sets the flag `keepsCrashing` on the entry of its running version.
 */
export function announcesCrashLoop({ running, versions }: Announcement): boolean {
  return versions.some(
    ({ version, phase, keepsCrashing, failsCalls }) =>
      version === running.version && !failsCalls && (phase === 'committed' || keepsCrashing)
  )
}

/** Whether a peer announces that it skips a version, or has skipped it (R4). */
export function announcesVersionSkip({ versions }: Pick<Announcement, 'versions'>, version: number): boolean {
  return versions.some(each => each.version === version && each.code === 'skipped')
}

/** Whether the peer serves calls at this version now. */
export function isServingVersion(announcement: Announcement, version: number): boolean {
  const served = announcement.served
  return served !== undefined && served[0] <= version && version <= served[1]
}

/**
 * Whether the peer announces that a local cause, such as a full disk, keeps it from upgrading to this version. A peer whose Instar is too
 * old for a version does not set `isBlocked`. It announces the problem `machine` there, which also blocks all later versions.
 */
export function announcesBlockedUpgrade({ versions }: Announcement, version: number): boolean {
  return versions.some(
    each =>
      (each.version === version && each.isBlocked === true) || (each.version <= version && each.needs === 'machine')
  )
}

/** Whether a peer's announcements affect decisions, and why (R21). The calling code derives this from the signed admission documents. */
export type PeerAdmission =
  /** The peer has a valid certificate. It is admitted from `fromMs` to `untilMs` (wall clock), even while it is stopped or unreachable (§14). */
  | {
      readonly by: 'certificate'
      readonly fromMs: number
      /** The end of the admission. Infinity if the membership lasts until it is revoked. */
      readonly untilMs: number
      /** The name of the class for which the certificate is valid. It can be a former name, because upgrades can rename a class. */
      readonly class: string
      readonly groups: readonly string[]
      readonly serial: string
      /** The serial number of the invitation with which the peer obtained its certificate. */
      readonly invitation?: string
      /**
       * The peer that has confirmed that the invitation was used before its expiry. Without such a witness, the certificate expires when
       * the invitation does.
       */
      readonly witness?: string
      /** The duration of the membership, if it is limited. */
      readonly memberMs?: number
    }
  /** The peer is not admitted. It can connect and sync, but cannot call, and its announcements have no effect on decisions. */
  | { readonly by: 'nothing'; readonly code: string; readonly reason: string }

/**
 * The class name of a member that runs no service. No release may define a class with this name, so such a member takes no part in the
 * waves of any class.
 */
export const noServiceClassName = 'none'

/** Whether a peer runs a service, according to its announcement, its status or its certificate. */
export function hasService(peer: { readonly class: string }): boolean {
  return peer.class !== noServiceClassName
}

/** The class and version that a peer announces. */
interface RunningClass {
  readonly class: string
  readonly running: { readonly version: number }
}

/** Explains why a certificate is not currently valid for a peer of this class. Returns undefined if the certificate is valid. */
export function validateCertificateForPeer(
  log: VersionLog,
  runs: RunningClass,
  certificate: Extract<PeerAdmission, { by: 'certificate' }>,
  wallMs: number
): string | undefined {
  if (wallMs < certificate.fromMs) return `its certificate is not valid before ${toIsoTime(certificate.fromMs)}`
  if (wallMs >= certificate.untilMs) return `its certificate expired at ${toIsoTime(certificate.untilMs)}`
  return matchesClassInCertificate(log, runs, certificate.class)
    ? undefined
    : `its certificate is for class ${certificate.class}, and it runs ${runs.class}`
}

/**
 * Whether the class that a peer announces can be the class that its certificate names, perhaps after a rename. Also true if a name is
 * unknown, because the name may come from a version that this peer has not received yet.
 */
export function matchesClassInCertificate(
  log: VersionLog,
  { class: name, running }: RunningClass,
  certified: string
): boolean {
  if (name === certified) return true
  if (name === noServiceClassName || certified === noServiceClassName) return false
  const runs = findClassLineage(log, name, running.version)
  const may = findClassLineage(log, certified)
  return runs === undefined || may === undefined || (runs.since === may.since && runs.className === may.className)
}
