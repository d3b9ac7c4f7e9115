import { versionPhases } from '@instar/formats'
import { trialReportSchema } from './trial.js'
import {
  programRehearsalFields,
  rehearsalDataCountSchema,
  rehearsalReplaySchema,
  releaseOverlapFields
} from './rehearsal.js'
import { awaitedApprovalSchema } from './approval.js'
import * as z from 'zod'
import { sourceCommitSchema } from './roll-out.js'
import { programLimitsSchema } from './program-limits.js'
import { problemSchema } from './problem.js'

const version = z.int().min(1)
const count = z.int().min(0)
const isoTime = z.iso.datetime()

const trustStatusSchema = z.object({
  root: count,
  targets: count,
  timestamp: count,
  freshUntil: isoTime.optional().describe('The latest expiry among verified timestamps.'),
  expired: z
    .array(z.string())
    .describe(
      'Roles whose newest document has expired or is invalid after a key rotation. The owners of their keys must sign new ones.'
    ),
  renewal: z
    .object({
      signer: count,
      signers: z
        .int()
        .min(1)
        .describe(
          'How many peers sign in rotation. This peer signs a document if its number modulo `signers` equals `signer`.'
        ),
      next: isoTime.optional().describe('When this peer signs next, unless another signer does so before.')
    })
    .optional()
    .describe('Absent if the peer has no online keys.'),
  fresh: z
    .boolean()
    .describe('Whether the metadata are valid. With expired metadata, no upgrade begins, but running ones continue.'),
  forks: z.array(version).describe('Versions with two valid descriptors. Peers do not upgrade to them.'),
  forkSides: z
    .array(z.object({ version, descriptor: z.string(), revision: count, signedBy: z.array(z.string()) }))
    .describe('The descriptors of these versions, and the keys and revisions of targets that signed them.'),
  halts: z
    .array(z.object({ version, unload: z.boolean(), reason: z.string(), at: isoTime, signedBy: z.array(z.string()) }))
    .describe('Halted versions, since when they are halted, and the keys that signed the order.'),
  decisions: z
    .array(z.object({ version, keep: z.string() }))
    .describe('Decisions of the root role on forked versions: the valid descriptor, or `none`.')
})

const doubt = z
  .string()
  .optional()
  .describe('The evidence, if the rehearsal or trial is inconclusive and the peer asks its operator.')

/** The flags that a peer announces about a version, in addition to its phase and reason. */
const versionFlagFields = {
  hasFailed: z
    .literal(true)
    .optional()
    .describe('Set if the version has failed, but the peer keeps running or trying it.'),
  isCaught: z
    .literal(true)
    .optional()
    .describe('Set if a replay has found worse responses, or a count has found lost data. Later waves then wait.'),
  losesData: z
    .literal(true)
    .optional()
    .describe('Set if the count has found a loss of data. A resume does not override that.'),
  isExcused: z
    .literal(true)
    .optional()
    .describe('Set if a signed resume covers the failure or the inconclusive result.'),
  isUnrehearsed: z.literal(true).optional().describe('Set if the peer has skipped the rehearsal.'),
  needs: z
    .string()
    .optional()
    .describe('The kind of the wait, such as `config`, if only an operator or author can end it.')
}

const versionStatusSchema = z.object({
  ...versionFlagFields,
  version,
  title: z.string(),
  source: sourceCommitSchema,
  phase: z.enum(versionPhases),
  reason: z.string().optional().describe('Why the version waits or has failed.'),
  code: z.string().optional().describe('The kind of `reason`, such as `migration`. Most waits have none.'),
  doubt,
  since: isoTime.describe('When the phase began at this peer.'),
  instar: z
    .string()
    .optional()
    .describe('For an update of Instar: its release. The phase then describes its installation.'),
  held: z.boolean().describe('Whether the operator holds the version.'),
  stop: z
    .string()
    .optional()
    .describe('The hold or rule of this peer that stops the version, and the command that ends it.'),
  approval: awaitedApprovalSchema.optional(),
  progress: z
    .object({
      stage: z.string(),
      done: z.number().optional(),
      total: z.number().optional(),
      bytes: z.number().optional().describe('Bytes of the finished entries.'),
      bytesPerSecond: z.number().optional().describe('The compressed bytes that a download receives per second.'),
      share: z.number().min(0).max(1).optional().describe('The finished share, estimated from sizes on disk.'),
      leftMs: z.number().optional().describe('The remaining time, estimated from the speed so far.')
    })
    .optional()
    .describe('The progress of the phase, in bytes, entries or stages of the switch.'),
  trial: trialReportSchema.optional().describe('Present while the version is on trial.'),
  rehearsed: z
    .object({
      at: isoTime,
      onVersion: version.describe('The version whose state was copied.'),
      pauseMs: z.number().describe('An estimate of how long calls will wait.'),
      transformMs: z.number(),
      entries: count,
      files: count,
      bytesBefore: count,
      bytesAfter: count,
      ...programRehearsalFields,
      ...releaseOverlapFields,
      diskBytes: count.describe('The disk space that the upgrade needs in addition to the current state.')
    })
    .optional()
    .describe('The result of the rehearsal on a copy of the state. Absent if there was none.'),
  lastPauseMs: z.number().optional().describe('How long calls waited during the last switch to the version.'),
  spread: z
    .object({
      known: count.describe('Peers that run the version or have announced a phase of it.'),
      running: count.describe('Peers that run this version or a later one.'),
      failing: count.describe('Peers at which the version has failed.')
    })
    .describe('How many other peers have the version. Only admitted and reachable peers are counted.')
})

const neededVersionSchema = z.object({
  version,
  reason: z.string().describe('Why the version is still served, and when it will be retired.'),
  hasRunningContract: z.boolean().optional().describe('Whether the running version has the same contract.'),
  peersCount: count,
  peers: z
    .array(
      z.object({ peer: z.string(), class: z.string().optional(), floor: version, countsUntil: isoTime.optional() })
    )
    .describe(
      'Some of the admitted peers that may still run the version. A silent peer is included until its certificate expires or until it is declared gone.'
    ),
  callersCount: count.describe('The number of known callers, at most 64.'),
  callers: z
    .array(z.object({ peer: z.string(), class: z.string().optional(), calls: z.int().min(1), last: isoTime }))
    .describe(
      'Callers of the version since the start of this peer, the most recent first. Refused calls do not count. `class` is absent for clients.'
    ),
  lastUse: isoTime.optional().describe('The time of the last call, possibly before the start of this peer.'),
  quietUntil: isoTime.optional().describe('When the version can be retired, if it is not called before.'),
  retiredBy: isoTime
    .optional()
    .describe(
      'The retirement date in the descriptor. After it, the version is served only if this peer itself still needs it.'
    )
})

const hostStatusSchema = z.object({
  pid: z.int().optional().describe('Absent while no host process runs.'),
  isIdle: z
    .literal(true)
    .optional()
    .describe('Set while a program serves without a host process. Only translators need one.'),
  plan: count.describe('The number of the current host plan, which lists the code that the host process runs.'),
  uptimeMs: z.number(),
  restarts: count,
  heldCalls: count.describe('Calls that wait for the host now.'),
  stateBytes: count
    .optional()
    .describe('The disk space of the state, including files of the object. It is measured about once a minute.'),
  outbox: z
    .object({
      waiting: count,
      delivered: count,
      refused: count.describe('Calls that failed with a final error.'),
      givenUp: count.describe('Calls that have expired, that the operator has removed, or whose result is unknown.'),
      fullest: z
        .string()
        .optional()
        .describe('The receiver with the most waiting calls, if the outbox is almost full.'),
      bannedBy: z
        .string()
        .optional()
        .describe('A receiver whose first waiting call may have caused a ban of its method.'),
      stalled: z
        .array(
          z.object({
            id: z.string(),
            peer: z.string(),
            method: z.string(),
            queuedMs: z.number(),
            lastError: z.string(),
            reason: z.string(),
            waiting: count.describe('The calls that wait for this receiver.')
          })
        )
        .optional()
        .describe('The oldest calls that are disallowed or keep failing, one for each of up to five receivers.')
    })
    .optional()
    .describe('Calls to other peers that commands of the object have queued, since the start of the host.'),
  deadLetters: z
    .object({
      undelivered: count.describe('Dead letters that need an operator.'),
      deliberate: count.describe('Dead letters that a receiver has declined, or that the operator has removed.'),
      discarded: count.describe('Undelivered calls that are lost, because the dead-letter queue was full.')
    })
    .optional(),
  conversions: z
    .array(
      z.object({
        version,
        collections: z.array(z.string()).readonly(),
        phase: z
          .enum(['sweeping', 'reverting', 'trial', 'retained', 'disk', 'queued'])
          .describe(
            'The sweep runs forward or back, or it waits: for the trial, for the previous state to expire, for disk space, or for other work.'
          ),
        share: z.number().min(0).max(1).describe('The estimated share of the data that has its new form.')
      })
    )
    .readonly()
    .optional()
    .describe('The derived upgrades whose entries are still converted at each read and write, oldest first.'),
  timers: count.optional().describe('The number of timers that the object has set.'),
  isInFirstStart: z
    .literal(true)
    .optional()
    .describe('A service without a check may be migrating its data. The commit, backups and restarts wait.'),
  crashLoop: z.string().optional().describe('Present while the running version keeps crashing: how often, and why.'),
  unready: z.string().optional().describe('Present while the running program fails its `ready` check: why.'),
  lastError: z.string().optional()
})

const endpointSchema = z.object({
  name: z.string(),
  kind: z.enum(['http', 'grpc', 'tcp', 'direct', 'udp']),
  port: count.describe('The port on which the program listens.'),
  host: z
    .string()
    .optional()
    .describe('The IP address at which it listens. Absent if the program chooses that itself.'),
  listeners: z.array(z.string()).describe('The URLs at which the peer accepts callers for this endpoint.')
})

const expirySchema = z.object({
  kind: z.enum(['document', 'timestamp', 'token', 'member']),
  name: z.string().describe('The role of the document, the name of the token, or the id of the member.'),
  what: z.string().describe('A readable description of the item that expires.'),
  expires: isoTime,
  isDue: z.boolean().describe('Whether a person must renew it now. `problems` then says so too.'),
  renew: z.string().describe('The command that renews it.')
})

/** A trust document, token or membership that expires, and the command that renews it. */
export type ExpiryStatus = z.infer<typeof expirySchema>

export const certificateStatusSchema = z.object({
  serial: z.string(),
  class: z.string(),
  groups: z.array(z.string()),
  notBefore: isoTime,
  expires: isoTime.optional().describe('Absent if the peer is a member until it is revoked.'),
  memberMs: count.optional().describe('The length of a limited membership. A renewal grants it again.'),
  witness: z.string().optional().describe('The peer that has confirmed that the invitation was used in time.'),
  invitation: z.string().optional().describe('The serial of the invitation that the peer joined with.')
})

/** The number of other peers in each category. The status uses counts, because a full list would be huge in a large network. */
const peerCountsSchema = z.object({
  known: count.describe('All peers whose announcements this peer has, admitted or not.'),
  admitted: count.describe('Admitted peers, which take part in upgrade decisions.'),
  silent: count.describe('Admitted peers that are unreachable.'),
  failing: count.describe('Admitted peers with a failed version or a crashing host.'),
  inOtherChannels: count
    .optional()
    .describe('Live members that follow another channel than this peer. Absent if there is none.'),
  connected: count.describe('Known peers that are connected to this one now.'),
  withoutService: count.optional().describe('Live members of the class `none`. Absent if there is none.')
})

const name = z
  .string()
  .optional()
  .describe('The name that the peer has given itself. Several peers can have the same name.')

const labels = z
  .record(z.string(), z.string())
  .describe('Labels that the operator has set for the peer. Schedules can read them.')

const channel = z.string().optional().describe('The channel that the peer follows. Absent for `stable`.')

const extraSteps = z
  .array(z.string())
  .optional()
  .describe('The steps that have run on the data, although the running version does not need them.')

const untested = version
  .optional()
  .describe(
    'A committed version that has had no calls, or too few for a verdict. The peer keeps monitoring its health.'
  )

const differences = z
  .object({ version, text: z.string() })
  .optional()
  .describe('What the last replay has found, in one clause. Other peers announce only the kinds.')

const coverage = z
  .string()
  .optional()
  .describe(
    'One letter for each statement about the tests before the switch to the running version. `why` has the details.'
  )

const updateFields = {
  selfUpdate: z.literal(true).optional().describe('Set if the peer has opted in to updates of Instar.'),
  asks: z.literal(true).optional().describe('Set if the peer has the rule `ask`.'),
  runs: z
    .int()
    .min(1)
    .optional()
    .describe('The version whose code serves calls, if `running` is an update of Instar that is not installed.')
}

export const neighbourStatusSchema = z.object({
  peer: z.string(),
  class: z.string(),
  groups: z.array(z.string()),
  name,
  labels,
  channel,
  instar: z.string().describe('The release of Instar that the peer has announced.'),
  ...updateFields,
  epoch: z.int().min(1).describe('Increases with each start of the peer.'),
  running: version,
  floor: version,
  served: z.tuple([version, version]).optional(),
  differences,
  coverage,
  untested,
  extraSteps,
  versions: z.array(
    z.object({
      version,
      phase: z.enum(versionPhases),
      reason: z.string().optional(),
      code: z.string().optional(),
      doubt,
      failsCalls: z
        .literal(true)
        .optional()
        .describe('Set if the version was found unhealthy after its commit, because of its calls.'),
      ...versionFlagFields
    })
  ),
  lastHeardMs: z.number().describe('How long the peer has been silent, in milliseconds. 0 while it is up.'),
  reachable: z.boolean(),
  connected: z.boolean(),
  admitted: z.boolean().describe('Whether the peer is admitted, and so takes part in upgrade decisions.'),
  notAdmitted: z.string().optional().describe('Why the peer is not admitted.'),
  certificate: certificateStatusSchema.optional().describe('The certificate that admits or admitted the peer.')
})

const callCountsSchema = z.object({
  calls: count,
  disallowed: count,
  errors: count
})

const groupStatusSchema = z.object({
  group: z.string(),
  configuration: z.int().min(1).describe('Increases with each signed configuration of the group.'),
  membersCount: count,
  members: z.array(z.string()).describe('The first 20 members.'),
  limit: z.int().min(1).describe('How many members may be down at once.')
})

const admissionStatusSchema = z.object({
  admitted: z.boolean().describe('Whether this peer is admitted, according to its own clock and trust documents.'),
  reason: z.string().optional().describe('Why this peer is not admitted.'),
  certificate: certificateStatusSchema.optional().describe('The certificate of this peer.'),
  isMarked: z.boolean().optional().describe('True if this peer may read the details of other members.'),
  revoked: count.describe('Certificates and invitations that the admission role has revoked.'),
  excluded: z
    .array(z.object({ peer: z.string(), upToEpoch: z.int().min(1).optional() }))
    .describe(
      'Peers that the admission role has excluded. With `upToEpoch`, the peer was declared gone, and is ignored until it restarts. Otherwise it was revoked.'
    ),
  excludedCounts: z
    .object({ revoked: count, gone: count })
    .optional()
    .describe('Present above 1,000 excluded peers. `excluded` is then only a sample.'),
  groups: z.array(groupStatusSchema)
})

export const peerStatusSchema = z.object({
  peer: z.string(),
  network: z.string(),
  class: z.string(),
  groups: z.array(z.string()),
  limits: z
    .array(
      z.object({
        group: z.string().optional().describe('Absent for the default group of a replicated program.'),
        limit: z.int(),
        membersCount: z.int(),
        down: z.array(z.string()).describe('The members that count against the limit now.')
      })
    )
    .optional()
    .describe('The groups of this peer that limit how many members may be down at once.'),
  name,
  labels,
  channel,
  instar: z.string().describe('The release of Instar that this peer runs.'),
  node: z.string().describe('The version of Node that this peer runs, and gives to programs as `{node}`.'),
  previousInstar: z.string().optional().describe('While an update is on trial: the release that may still return.'),
  ...updateFields,
  epoch: z.int().min(1).describe('Increases with each start of this peer.'),
  addresses: z.array(z.string()),
  reach: z
    .object({
      direct: z.array(z.string()).describe('The addresses that are announced, mapped with UPnP, or public.'),
      isConfirmed: z.boolean().describe('Whether a direct connection from another network has arrived.'),
      relays: z.array(z.string()).describe('The peers that relay for this peer.'),
      relaying: z
        .object({ members: z.int(), connections: z.int(), bytes: z.number() })
        .optional()
        .describe('What this peer relays for others. The bytes count since its start.'),
      upnpError: z.string().optional()
    })
    .optional()
    .describe('How other machines reach this peer. Absent if it has only loopback addresses.'),
  unreachable: z
    .array(z.object({ address: z.string(), error: z.string() }))
    .optional()
    .describe('Up to 16 addresses of members that this peer could not reach, each with its last error.'),
  joined: z
    .boolean()
    .describe(
      'Whether the peer has joined the network. Before that, class and versions are those that it was started with.'
    ),
  running: z.object({ version, chainId: z.string() }),
  channelWait: z
    .string()
    .optional()
    .describe('Why the peer gets no release of its channel, after a change of the channel.'),
  newest: version.describe('The newest version whose descriptor this peer trusts.'),
  floor: version,
  served: z.tuple([version, version]).optional(),
  untested,
  steps: z.array(z.string()).optional().describe('All steps that have run on the data.'),
  extraSteps,
  differences,
  coverage,
  replay: rehearsalReplaySchema.extend({ version }).optional(),
  count: rehearsalDataCountSchema.extend({ version }).optional(),
  failsCalls: z
    .object({ version, cause: z.string() })
    .optional()
    .describe('Present while a committed version is unhealthy because of its calls.'),
  diverged: version
    .optional()
    .describe(
      'The peer has committed this version, but the root role has chosen another descriptor for it. So the peer refuses calls of this and later versions.'
    ),
  clock: z
    .object({
      now: isoTime.describe('The wall clock of this peer.'),
      aheadMs: z
        .number()
        .optional()
        .describe(
          'How far the clock is ahead of those of most neighbours; negative if it is behind. Absent if the clocks agree, or if the peer has no neighbours.'
        ),
      disagreeing: z
        .array(z.string())
        .optional()
        .describe('The ids of the neighbours whose clocks differ by that much.')
    })
    .describe('Signing commands compare their own clock with it.'),
  trust: trustStatusSchema,
  admission: admissionStatusSchema,
  audit: z
    .object({ seq: count, hash: z.string() })
    .describe(
      'The newest line of the audit log. If you store it elsewhere, you can check later that no line before it was changed.'
    ),
  versions: z.array(versionStatusSchema).describe('All versions that are not retired at this peer, ascending.'),
  needed: z
    .array(neededVersionSchema)
    .describe('Older versions that are still served, and which peers and callers need them; ascending.'),
  host: hostStatusSchema,
  endpoints: z.array(endpointSchema).optional().describe('The endpoints of the program. Absent for a class.'),
  programLimits: programLimitsSchema.optional(),
  setAside: z
    .array(
      z.object({
        version,
        path: z.string().describe('A folder with files, or a file with one JSON line for each entry of the state.'),
        isComplete: z.boolean().describe('False while the file is being written, or waits for disk space.')
      })
    )
    .optional()
    .describe(
      'Data of versions that have failed, or were rolled back or unloaded. Only the operator deletes it. Absent if there is none.'
    ),
  peerCounts: peerCountsSchema,
  peers: z
    .array(neighbourStatusSchema)
    .describe(
      'At most 40 of the other peers. First come peers that fail, that this peer waits for, that upgrade, or that are silent; then neighbours. Long reasons are cut off. `GET /v1/peers` lists all peers.'
    ),
  expiries: z.array(expirySchema).describe('Everything that expires, soonest first. At most 20 members are listed.'),
  problems: z.array(z.string()).describe('Problems that the operator has to solve, one sentence each.'),
  problemRecords: z.array(problemSchema).describe('The same problems as data.'),
  keeps: z.string().optional().describe('Which old code this peer keeps for a member that is behind.'),
  warnings: z
    .array(z.string())
    .optional()
    .describe('Risks of the next upgrade at this peer. They do not stop it. Absent if there are none.'),
  banned: z
    .array(z.object({ peer: z.string(), reason: z.string(), since: isoTime, until: isoTime }))
    .optional()
    .describe(
      'Peers that this peer has temporarily banned for a protocol violation, the latest first. Absent if there are none.'
    ),
  callsPerVersion: z.record(z.string().regex(/^[1-9][0-9]*$/), callCountsSchema)
})

export const peerListPageSchema = z.object({
  peers: z.array(neighbourStatusSchema).describe('Sorted by peer id.'),
  next: z.string().optional().describe('The value of `after` for the next page. Absent on the last page.')
})

export type TrustStatus = z.infer<typeof trustStatusSchema>
export type VersionStatus = z.infer<typeof versionStatusSchema>
export type NeededOldVersion = z.infer<typeof neededVersionSchema>
export type HostStatus = z.infer<typeof hostStatusSchema>
export type PeerCounts = z.infer<typeof peerCountsSchema>
export type NeighbourStatus = z.infer<typeof neighbourStatusSchema>
export type PeerListPage = z.infer<typeof peerListPageSchema>
export type AdmissionStatus = z.infer<typeof admissionStatusSchema>
export type CertificateStatus = z.infer<typeof certificateStatusSchema>
export type PeerStatus = z.infer<typeof peerStatusSchema>

/** The display name of each known peer, by peer id. */
export const peerNamesSchema = z.object({ names: z.record(z.string(), z.string()) })
