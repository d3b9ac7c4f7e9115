import * as z from 'zod'
import { parseBoundedJson, toCanonicalJson, type Json } from '../codec/json.js'
import {
  chainIdPrefixSchema,
  channelNameSchema,
  classNameSchema,
  groupNameSchema,
  hexDigestSchema,
  peerIdSchema,
  versionNumberSchema
} from '../descriptor/fields.js'
import { isFailurePhase, versionPhases } from '../phase.js'
import { accept, ignore, reject, type Verdict } from '../verdict.js'
import { labelsSchema, peerNamePattern } from '../descriptor/labels.js'
import { isNewerThanThisInstar } from '../descriptor/runtime.js'
import { omitUndefined } from '../primitives/defined.js'
import { announcedProcessInfoSchema } from './duplicate-run.js'
import { reasonCodeOf, type ReasonOrText } from '../reason.js'

/**
 * What a schedule is waiting for, in machine-readable form.
 *
 * - `time`: a specific time has not come yet.
 * - `peers`: other peers must act first.
 * - `failures`: the version has failed at other peers, or is inconclusive there.
 * - `load`: this peer is too busy.
 * - `approval`: the operator has not approved the version.
 * - `condition`: any other reason.
 */
export const waitReasonKinds = ['time', 'peers', 'failures', 'load', 'approval', 'condition'] as const

/** The size limit of an announcement. */
export const announcementBytesMax = 16 * 1024
/** The size limit of an admission certificate (§5). */
export const certificateBytesMax = 4 * 1024
const certificateCharactersMax = Math.ceil(certificateBytesMax / 3) * 4

/** The upper bound of `epoch`, a peer's restart counter. The bound is too high to reach in practice. */
export const epochMax = 1_000_000_000_000

/** The upper bound of `load`, the number of calls per second that a peer announces. */
export const announcedLoadMax = 1_000_000

const versionRef = z.object({ version: versionNumberSchema, chainId: chainIdPrefixSchema })

/** When an upgrade is waiting for other peers, the announcement lists at most this many of those peers. */
export const awaitedPeersPerVersionMax = 3

const waitSchema = z.object({
  kind: z.enum(waitReasonKinds),
  /** When the wait ends, in milliseconds since 1970. Present only if the wait depends on time alone. */
  untilMs: z.int().min(0).optional(),
  /** The ids of the peers that are holding up the upgrade. A long list is truncated. */
  for: z.array(peerIdSchema).min(1).max(awaitedPeersPerVersionMax).optional()
})

const progressSchema = z.object({
  version: versionNumberSchema,
  phase: z.enum(versionPhases),
  /**
   * Set if the version has failed although `phase` does not show a failure. That happens while the peer still runs the version, or keeps
   * trying to start it.
   */
  hasFailed: z.literal(true).optional(),
  /**
   * Set if the rehearsal found a problem. Either the version responded much worse to replayed requests, or rows, files or entries were
   * missing after the migration. Other peers treat this result like an inconclusive trial.
   */
  isCaught: z.literal(true).optional(),
  /**
   * The id of the newest signed order to resume the roll-out that the peer had applied when this result occurred. Present only for a
   * failure or an inconclusive result. Other peers use the id to tell whether the result is older than an order, and can therefore be
   * ignored (§1).
   */
  afterResume: z.string().max(80).optional(),
  /** Set if a signed order to resume the roll-out came after this failure or inconclusive result. Other peers then ignore the result. */
  isExcused: z.literal(true).optional()
})

const pendingSchema = progressSchema.extend({
  chainId: chainIdPrefixSchema,
  reason: z.string().max(300).optional(),
  /** The `ReasonCode` of `reason`, if it has one. A later release of Instar may send codes that this release does not know. */
  code: z.string().max(40).optional().catch(undefined),
  /**
   * Set if the host process keeps crashing while it runs this version. Only an uncommitted version uses this flag. `announcesCrashLoop`
   * explains how a peer reports the crashes of a committed version.
   */
  keepsCrashing: z.literal(true).optional(),
  /**
   * Set if a committed version has failed because its calls did not pass the health evaluation. The flag distinguishes this failure from a
   * crash loop.
   */
  failsCalls: z.literal(true).optional(),
  /**
   * Set if something at this peer blocks the upgrade, such as a full disk or the operator's order not to upgrade. Other peers do not wait
   * for this peer.
   */
  isBlocked: z.literal(true).optional(),
  /**
   * Set if the rehearsal found that the version loses data. Unlike `isCaught`, this flag stays set after a signed order to resume the
   * roll-out, because such an order never permits data loss.
   */
  losesData: z.literal(true).optional(),
  /** Set if the peer has skipped the rehearsal. It is only for display. */
  isUnrehearsed: z.literal(true).optional(),
  /** Set if the upgrade waits until a person acts. The value is the `ProblemCode` that identifies the problem. */
  needs: z.string().max(40).optional(),
  /** Why the rehearsal or the trial is inconclusive, if it is. */
  doubt: z.string().max(300).optional(),
  /** The machine-readable reason why the upgrade is delayed. */
  wait: waitSchema.optional()
})

/** An announcement lists at most this many updates of Instar. */
export const updatesPerAnnouncementMax = 4

/** An announcement lists at most this many failures of superseded versions. */
export const pastFailuresPerAnnouncementMax = 4

/** A member can have granted at most this many slot requests of other members. Further requests wait until earlier ones have ended. */
export const slotGrantsPerMemberMax = 16
/** A peer can be a member of at most this many of the groups that signed documents define. */
export const groupsPerPeerMax = 16

const shortHash = z.string().regex(/^[0-9a-f]{1,16}$/)

const slotSchema = z.object({
  /**
   * The member's availability. A group limits how many of its members may be unavailable, and every value except `up` counts as
   * unavailable.
   * - `down`: the member is upgrading, on trial or out of service.
   * - `recovering`: its service is starting, or has only recently begun to pass its checks.
   * - `behind`: its program has been failing the `caughtUp` check for a long time, or its checks keep alternating between success and
   *   failure.
   */
  standing: z.enum(['up', 'down', 'recovering', 'behind']),
  /**
   * One hash for each group that the member belongs to. It is computed from the group's member list and from the number of members that may
   * be unavailable at once.
   */
  lists: z.array(shortHash).max(groupsPerPeerMax),
  /** The id of this member's request for a slot. */
  request: shortHash.optional(),
  /**
   * Set if this member lets another member upgrade first to this version. That happens if both wait for the version, and the other member
   * is `down` or `behind`. This member cannot upgrade while the other is unavailable. So if the other member also waited for this one, the
   * two would deadlock.
   */
  cedes: versionNumberSchema.optional(),
  /** The ids of other members' slot requests that this member has granted. */
  grants: z.array(shortHash).max(slotGrantsPerMemberMax)
})

/** The schema of an announcement. It drops unknown fields instead of rejecting them, so that a later release of Instar can add fields (§16). */
const announcementSchema = z.object({
  format: z.literal(1),
  network: hexDigestSchema,
  peer: peerIdSchema,
  /** The name that the operator has given to the peer. It is only for display: any peer can announce any name. */
  name: z.string().regex(peerNamePattern).optional(),
  class: classNameSchema,
  /** The channel that the peer follows. Absent for the stable channel. */
  channel: channelNameSchema.optional(),
  groups: z.array(groupNameSchema).max(16),
  /** Present if the peer belongs to a group that limits how many members may be down at once (§3). */
  slot: slotSchema.optional(),
  /** The labels that the operator has given to the peer, if any. */
  labels: labelsSchema.optional(),
  /** The approximate number of calls to the object per second. Absent if the rate is below one call per second. */
  load: z.int().min(1).max(announcedLoadMax).optional(),
  /** The number of times that the peer has started. Announcements are ordered by `epoch` first and by `seq` second; higher means newer (§13). */
  epoch: z.int().min(1).max(epochMax),
  seq: z.int().min(1),
  /** Set in the last announcement before a clean stop. */
  hasStopped: z.literal(true).optional(),
  /** Identifies the process that made the announcement, so that peers can detect two running copies of one peer, which use the same key. */
  run: announcedProcessInfoSchema.optional(),
  running: versionRef,
  /**
   * Which optional migration steps have run on this peer's data. The running version lists its optional steps in `accepted`. This string
   * has one digit for each of them, and `1` means that the step has run. Required steps need no digit, because all of them have run.
   */
  accepted: z
    .string()
    .regex(/^[01]{1,1000}$/)
    .optional(),
  /** The lowest version that the peer can still run. During a trial, this is the version that the peer would roll back to. */
  floor: versionNumberSchema,
  /** The lowest and highest version that the peer serves now. Absent if it serves no version. */
  served: z.tuple([versionNumberSchema, versionNumberSchema]).optional(),
  /**
   * The versions that this peer has neither committed nor retired, in ascending order. In each entry, `reason` explains a delay or a
   * failure (R18).
   *
   * The list also includes:
   * - a committed version that is failing
   * - the lowest version that the peer can still run (`floor`), if a later version has superseded it
   */
  versions: z.array(pendingSchema).max(16),
  /**
   * A committed version whose health is unknown, because it has received too few calls. It is not listed in `versions`, because other peers
   * read a committed version in that list as a report that the host process keeps crashing.
   */
  untested: versionNumberSchema.optional(),
  /** The newest committed version that has passed the health evaluation with real calls at this peer. */
  tested: versionNumberSchema.optional(),
  /** How the old and the new release responded differently in the peer's last replay of recent requests. It is only for display. */
  differences: z.object({ version: versionNumberSchema, text: z.string().max(300) }).optional(),
  /** The tests that the peer ran before it switched to the running version, encoded as letters; see `coverageStatements`. It is only for display. */
  coverage: z.string().max(40).optional(),
  /**
   * Set if the policy setting `ask` is on, so that the peer's operator must approve each version. While a version waits for this approval,
   * the `code` of its entry is `approval`.
   */
  asks: z.literal(true).optional(),
  /**
   * Present if the peer accepts updates of Instar itself. `committed` is the newest release of Instar that the peer has committed.
   * `versions` lists the peer's progress with each later release.
   */
  updates: z
    .object({ committed: z.string().max(40), versions: z.array(pendingSchema).max(updatesPerAnnouncementMax) })
    .optional(),
  /**
   * The newest versions that failed at this peer and that a later version has since superseded. Peers that have not received the later
   * version yet still need to know about these failures.
   */
  pastFailures: z
    .array(progressSchema.refine(({ phase }) => isFailurePhase(phase), 'not a failure'))
    .max(pastFailuresPerAnnouncementMax)
    .optional(),
  /**
   * The times of the steps in the peer's latest roll-out, such as `3 d1798478567000 w340 u1200 t45 c60000`. It is only for display. The
   * first number is the version. Each further item is one step: the first letter of the step's kind, and a time in milliseconds. The first
   * step's time is a Unix timestamp, and each later time is the delay since the previous step.
   */
  steps: z
    .string()
    .regex(/^\d{1,7}( [a-z]\d{1,14}){1,12}$/)
    .optional(),
  /** The newest version whose descriptor the peer trusts. Neighbours use it to notice and fetch descriptors that they lack (R3). */
  newest: versionNumberSchema,
  instar: z.string().max(40),
  /** The admission certificate of the peer in base64, if it has one (§5). It is verified separately. */
  certificate: z
    .string()
    .regex(/^[A-Za-z0-9+/]+={0,2}$/)
    .max(certificateCharactersMax)
    .optional()
})

/** A peer's description of its own state. Each announcement is complete, so it replaces the peer's previous one. */
export type Announcement = Readonly<z.infer<typeof announcementSchema>>
/**
 * The part of an announcement that `@instar/core` builds. The code that sends the announcement adds the other fields, such as the peer id
 * and the sequence number.
 */
export type AnnouncementContent = Omit<
  Announcement,
  'format' | 'network' | 'peer' | 'epoch' | 'seq' | 'hasStopped' | 'run' | 'certificate'
>
/** What a member announces to its groups, so that they can limit how many members are down at once (§3). */
export type AnnouncedSlotState = Readonly<z.infer<typeof slotSchema>>
/** The phase of one version at another peer. */
export type AnnouncedProgress = Readonly<z.infer<typeof progressSchema>>
/** A version number with a prefix of its chain id (R1). */
export type VersionRef = Readonly<z.infer<typeof versionRef>>

/** Whether a peer reports that a version has failed at that peer. The peer may still be running the version. */
export function reportsFailure({ phase, hasFailed }: Pick<AnnouncedProgress, 'phase' | 'hasFailed'>): boolean {
  return isFailurePhase(phase) || phase === 'rollingBack' || hasFailed === true
}

/**
 * Whether a peer reports a failure or an inconclusive result. Both can pause a roll-out, until a signed order to resume makes peers ignore
 * the result.
 */
export function isFailedOrInconclusive(
  progress: Pick<AnnouncedProgress, 'phase' | 'hasFailed' | 'isCaught'> & { doubt?: unknown }
): boolean {
  return (
    reportsFailure(progress) ||
    progress.isCaught === true ||
    (progress.phase === 'trial' && progress.doubt !== undefined)
  )
}

/**
 * Returns the entries of an announcement that report a failure or an inconclusive result. It searches the pending versions, the superseded
 * versions and the updates of Instar.
 */
export function listFailedOrInconclusiveVersions({
  pastFailures = [],
  versions,
  updates
}: Pick<Announcement, 'pastFailures' | 'versions' | 'updates'>): AnnouncedProgress[] {
  return [...pastFailures, ...versions, ...(updates?.versions ?? [])].filter(isFailedOrInconclusive)
}

/** The length limit of an announced `reason` or `doubt`. */
export const reasonCharactersMax = 300

/** Formats a reason as text. Use `publicTextOf` for text that other peers see, and `fullTextOf` for text that only the operator sees. */
export type ReasonFormatter = (words: ReasonOrText) => string

/** Builds the fields `reason`, `code` and `doubt` of an announced version, and truncates the texts to their length limit. */
export function buildAnnouncedReasonFields(
  format: ReasonFormatter,
  reason: ReasonOrText | undefined,
  doubt?: ReasonOrText
) {
  const text = (words: ReasonOrText | undefined) =>
    words === undefined ? undefined : format(words).slice(0, reasonCharactersMax)
  return omitUndefined({ reason: text(reason), code: reasonCodeOf(reason), doubt: text(doubt) })
}

/** If the announcing peer is waiting because the version has failed at other peers, returns the first of those peers. */
export function findPeerWhoseFailurePausesRollOut({ wait }: Announcement['versions'][number]): string | undefined {
  return wait?.kind === 'failures' ? wait.for?.[0] : undefined
}

/** Returns the fields of an announced version that affect the decisions of other peers and of authors. The other fields are only for display. */
export function selectDecisionRelevantFields(progress: Announcement['versions'][number]): readonly unknown[] {
  const { version, chainId, phase, hasFailed, afterResume, isExcused, isBlocked } = progress
  return [
    version,
    chainId,
    phase,
    hasFailed,
    afterResume,
    isExcused,
    isBlocked,
    findPeerWhoseFailurePausesRollOut(progress),
    progress.needs,
    progress.isCaught,
    progress.losesData,
    progress.doubt !== undefined
  ]
}

/**
 * A cache for the compiled schema, which validates several times as fast as the plain one. Compiling takes some milliseconds, so it is
 * delayed until the first use.
 */
let compiledSchema: typeof announcementSchema | undefined

/**
 * Parses an announcement, and merges in the fields that are sent outside its payload, such as the peer id. Verifies no signature, and never
 * throws.
 */
export function parseAnnouncement(payload: Uint8Array, extraFields: object = {}): Verdict<Announcement> {
  // The limits are generous, so that later releases of Instar can add fields. Otherwise this peer would ban a newer peer for exceeding the limits.
  const json = parseBoundedJson(payload, { bytesMax: announcementBytesMax, depthMax: 8, itemsMax: 800 })
  if (json.verdict !== 'accept') return json
  compiledSchema ??= z.compile(announcementSchema)
  const parsed = compiledSchema.safeParse(
    typeof json.value === 'object' ? { ...(json.value as object), ...extraFields } : json.value
  )
  if (parsed.success) return accept(parsed.data)
  const problem = z.prettifyError(parsed.error).replace(/\n/g, ' ').slice(0, 500)
  const instar = releaseSchema.safeParse(json.value).data?.instar
  if (instar === undefined) return reject('NotAnAnnouncement', problem)
  // Ignore the announcement instead of rejecting it, because a rejection gets the sender banned. A neighbour with another release of Instar
  // may consider the announcement valid, and must not be banned for relaying it.
  return ignore(isNewerThanThisInstar(instar) ? 'NeedsNewerInstar' : 'NotAnAnnouncement', problem)
}

const releaseSchema = z.object({ instar: z.string() })

/** Encodes an announcement as canonical JSON, for signing. */
export function encodeAnnouncement(announcement: Omit<Announcement, 'network' | 'peer'>): Uint8Array {
  return toCanonicalJson(announcement as unknown as Json)
}
