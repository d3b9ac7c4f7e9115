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
import { isNewerInstar } from '../descriptor/runtime.js'
import { omitUndefined } from '../primitives/defined.js'
import { announcedPeerRunSchema } from './duplicate-run.js'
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
export const waitKinds = ['time', 'peers', 'failures', 'load', 'approval', 'condition'] as const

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
export const announcedAwaitedPeersMax = 3

const waitSchema = z.object({
  kind: z.enum(waitKinds),
  /** When the wait ends, in milliseconds since 1970. Present only if the wait depends on time alone. */
  untilMs: z.int().min(0).optional(),
  /** The ids of the peers that are holding up the upgrade. A long list is truncated. */
  for: z.array(peerIdSchema).min(1).max(announcedAwaitedPeersMax).optional()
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
   * Set if the rehearsal (the test run before the upgrade) found a problem: the version responds much worse to replayed requests, or a
   * count of the data shows a loss. Other peers treat this result like an inconclusive trial.
   */
  isCaught: z.literal(true).optional(),
  /**
   * Only for a failure or an inconclusive result: the id of the newest resume order (a signed order to continue the roll-out) that the peer
   * had applied before this result. Other peers use it to decide whether a resume order covers the result (§1).
   */
  afterResume: z.string().max(80).optional(),
  /**
   * Set if this failure or inconclusive result happened before a resume order (a signed order to continue the roll-out). Other peers then
   * ignore the result.
   */
  isExcused: z.literal(true).optional()
})

const pendingSchema = progressSchema.extend({
  chainId: chainIdPrefixSchema,
  reason: z.string().max(300).optional(),
  /** The `ReasonCode` of `reason`, if it has one. A later release of Instar may send codes that this release does not know. */
  code: z.string().max(40).optional().catch(undefined),
  /** Set if the host process keeps crashing on this version, and the version is not committed. See `announcesCrashLoop`. */
  keepsCrashing: z.literal(true).optional(),
  /**
   * Set if a committed version has failed because its calls did not pass the health evaluation. The flag distinguishes this failure from a
   * crash loop.
   */
  failsCalls: z.literal(true).optional(),
  /**
   * Set if a local problem, such as a full disk or a hold (an operator's order not to upgrade), blocks the upgrade. Other peers do not wait
   * for this peer.
   */
  isBlocked: z.literal(true).optional(),
  /**
   * Set if the rehearsal (the test run before the upgrade) found that the version loses data. A signed order to resume the roll-out clears
   * `isCaught`. It does not clear this field, because such an order never accepts data loss.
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
export const announcedUpdatesMax = 4

/** An announcement lists at most this many failures of superseded versions. */
export const pastFailuresMax = 4

/**
 * A member grants at most this many requests for a slot (the group's permission to go down) at once. Further requests wait until earlier
 * ones have ended.
 */
export const slotGrantsMax = 16
/** A peer can be a member of at most this many of the groups that signed documents define. */
export const groupsPerPeerMax = 16

const shortHash = z.string().regex(/^[0-9a-f]{1,16}$/)

const slotSchema = z.object({
  /**
   * The member's availability. All values except `up` count against the group's limit on unavailable members.
   * - `down`: the member is upgrading, on trial or out of service.
   * - `recovering`: its service is starting, or has not passed its checks for long enough.
   * - `behind`: for a long time, its program has failed the `caughtUp` check, or its checks have been flapping.
   */
  standing: z.enum(['up', 'down', 'recovering', 'behind']),
  /** One hash for each group that the member belongs to. The hash covers the group's member list and its limit on unavailable members. */
  lists: z.array(shortHash).max(groupsPerPeerMax),
  /** The id of the member's request for a slot, which is the group's permission to go down. */
  request: shortHash.optional(),
  /**
   * The version for which this member lets another member upgrade first. The other member is down or behind, which keeps this member from
   * upgrading, and waits for the same version. Without this field, each would wait for the other.
   */
  cedes: versionNumberSchema.optional(),
  /** The ids of the requests for a slot (the group's permission to go down) that this member has granted to other members. */
  grants: z.array(shortHash).max(slotGrantsMax)
})

/** Unknown fields are dropped, so that a later release can add some (§16). */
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
  run: announcedPeerRunSchema.optional(),
  running: versionRef,
  /**
   * Which optional migration steps have run on this peer's data. The text has one digit for each step in the running version's `accepted`
   * list, and `1` means that the step has run. Required steps are not listed, because all of them have run.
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
   * The versions that this peer has neither committed nor retired, in ascending order. The list also contains the version `floor` if a
   * later version has superseded it, and a committed version that is failing. In each entry, `reason` explains a delay or a failure (R18).
   */
  versions: z.array(pendingSchema).max(16),
  /**
   * A committed version that has received too few calls to evaluate its health. It has a field of its own, because other peers would take a
   * committed version in `versions` as the sign of a crash loop.
   */
  untested: versionNumberSchema.optional(),
  /** The newest committed version that has passed the health evaluation with real calls at this peer. */
  tested: versionNumberSchema.optional(),
  /** How the old and the new release responded differently in the peer's last replay of recent requests. It is only for display. */
  differences: z.object({ version: versionNumberSchema, text: z.string().max(300) }).optional(),
  /** Which tests the peer ran before it switched to the running version, encoded as letters; see `coverageStatements`. It is only for display. */
  coverage: z.string().max(40).optional(),
  /**
   * Set if the policy setting `ask` is on, so that the peer's operator must approve each version. While a version waits for this approval,
   * the `code` of its entry is `approval`.
   */
  asks: z.literal(true).optional(),
  /**
   * Present if the peer accepts updates of Instar itself. `committed` is the peer's committed release of Instar, and `versions` is its
   * progress with later releases.
   */
  updates: z
    .object({ committed: z.string().max(40), versions: z.array(pendingSchema).max(announcedUpdatesMax) })
    .optional(),
  /**
   * The newest versions that failed at this peer and have since been superseded (replaced by a repair). A peer that has not received the
   * repair yet still needs these failure reports.
   */
  pastFailures: z
    .array(progressSchema.refine(({ phase }) => isFailurePhase(phase), 'not a failure'))
    .max(pastFailuresMax)
    .optional(),
  /**
   * The peer's timeline in its latest roll-out, such as `3 d1798478567000 w340 u1200 t45 c60000`. It is only for display. The version comes
   * first. Each step then consists of the first letter of its kind and a time in milliseconds. The first time counts from 1970, and each
   * later time counts from the previous step.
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
/** The machine-readable reason why a peer has not upgraded to a version yet. */
export type AnnouncedWait = Readonly<z.infer<typeof waitSchema>>
/** What a member announces to its groups, so that they can limit how many members are down at once (§3). */
export type AnnouncedSlot = Readonly<z.infer<typeof slotSchema>>
/** The phase of one version at another peer. */
export type AnnouncedProgress = Readonly<z.infer<typeof progressSchema>>
/** A version number with a prefix of its chain id, the hash that identifies the version's history (R1). */
export type VersionRef = Readonly<z.infer<typeof versionRef>>

/** Whether a peer reports that a version has failed there. The version may still run. */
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

/** If failures have paused the upgrade at the announcing peer, returns the first of the peers at which the version has failed. */
export function findFailedPeerPausingRollOut({ wait }: Announcement['versions'][number]): string | undefined {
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
    findFailedPeerPausingRollOut(progress),
    progress.needs,
    progress.isCaught,
    progress.losesData,
    progress.doubt !== undefined
  ]
}

/** The compiled schema validates several times as fast. Compiling takes some milliseconds, so it happens at the first use. */
let compiledSchema: typeof announcementSchema | undefined

/**
 * Parses an announcement, and merges in the fields that are sent outside its payload, such as the peer id. Verifies no signature, and never
 * throws.
 */
export function parseAnnouncement(payload: Uint8Array, extraFields: object = {}): Verdict<Announcement> {
  // The limits leave room for the fields that later releases of Instar may add, because a peer bans a sender that exceeds them.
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
  return ignore(isNewerInstar(instar) ? 'NeedsNewerInstar' : 'NotAnAnnouncement', problem)
}

const releaseSchema = z.object({ instar: z.string() })

/** Encodes an announcement as canonical JSON, for signing. */
export function encodeAnnouncement(announcement: Omit<Announcement, 'network' | 'peer'>): Uint8Array {
  return toCanonicalJson(announcement as unknown as Json)
}
