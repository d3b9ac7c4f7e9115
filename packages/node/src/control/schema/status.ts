import { phases } from '@instar/core'
import * as z from 'zod'
import { trialReportSchema } from './trial.js'
import { programLimitsSchema } from './program-limits.js'
import { roundTripSchema } from './round-trip.js'

const version = z.int().min(1)
const isoTime = z.iso.datetime()

const trustStatusSchema = z.object({
  root: z.int().min(0),
  targets: z.int().min(0),
  timestamp: z.int().min(0),
  freshUntil: isoTime.optional().meta({ description: 'The latest expiry among verified timestamps (§5).' }),
  expired: z.array(z.string()).meta({
    description:
      'Roles whose newest document has expired or is invalid after a key rotation. The owners of their keys must sign new ones.'
  }),
  renewal: z
    .object({
      signer: z.int().min(0),
      signers: z.int().min(1).meta({
        description:
          'How many peers take turns at signing. This peer signs a document if its number modulo `signers` equals `signer`.'
      }),
      next: isoTime.optional().meta({ description: 'When this peer signs next, unless another signer does so before.' })
    })
    .optional()
    .meta({ description: 'Absent if the peer has no online keys.' }),
  fresh: z.boolean().meta({
    description:
      'Whether the metadata are valid. With expired metadata, no upgrade begins, but running ones continue (P1).'
  }),
  forks: z
    .array(version)
    .meta({ description: 'Versions with two valid descriptors (R20). Peers do not upgrade to them.' }),
  forkSides: z
    .array(z.object({ version, descriptor: z.string(), revision: z.int().min(0), signedBy: z.array(z.string()) }))
    .meta({
      description: 'The descriptors of these versions, and the keys and revisions of targets that signed them.'
    }),
  halts: z
    .array(z.object({ version, unload: z.boolean(), reason: z.string(), at: isoTime, signedBy: z.array(z.string()) }))
    .meta({ description: 'Halted versions (§4), since when they are halted, and the keys that signed the order.' }),
  decisions: z
    .array(z.object({ version, keep: z.string() }))
    .meta({ description: 'Decisions of the root role on forked versions: the valid descriptor, or `none` (§6).' })
})

const versionStatusSchema = z.object({
  version,
  title: z.string(),
  phase: z.enum(phases),
  reason: z.string().optional().meta({ description: 'Why the version waits or has failed (R18).' }),
  since: isoTime.meta({ description: 'When the phase began at this peer.' }),
  held: z.boolean().meta({ description: 'Whether the operator holds the version.' }),
  progress: z
    .object({
      stage: z.string(),
      done: z.number().optional(),
      total: z.number().optional(),
      bytes: z.number().optional().meta({ description: 'Bytes of the finished entries.' }),
      share: z
        .number()
        .min(0)
        .max(1)
        .optional()
        .meta({ description: 'The finished share, estimated from sizes on disk.' }),
      leftMs: z.number().optional().meta({ description: 'The remaining time, estimated from the speed so far.' })
    })
    .optional()
    .meta({ description: 'The progress of the phase, in bytes, entries or stages of the switch.' }),
  trial: trialReportSchema.optional().meta({ description: 'Present while the version is on trial (§15).' }),
  rehearsed: z
    .object({
      at: isoTime,
      onVersion: version.meta({ description: 'The version whose state was copied.' }),
      pauseMs: z.number().meta({ description: 'An estimate of how long calls will wait.' }),
      transformMs: z.number(),
      entries: z.int().min(0),
      files: z.int().min(0),
      bytesBefore: z.int().min(0),
      bytesAfter: z.int().min(0),
      roundTrip: roundTripSchema.optional(),
      diskBytes: z
        .int()
        .min(0)
        .meta({ description: 'The disk space that the upgrade needs in addition to the current state.' })
    })
    .optional()
    .meta({
      description: 'The result of the rehearsal on a copy of the state (R13). Absent if there was none.'
    }),
  lastPauseMs: z
    .number()
    .optional()
    .meta({ description: 'How long calls waited during the last switch to the version.' }),
  spread: z
    .object({
      known: z.int().min(0).meta({ description: 'Peers that run the version or have announced a phase of it.' }),
      running: z.int().min(0).meta({ description: 'Peers that run this version or a later one.' }),
      failing: z.int().min(0).meta({ description: 'Peers at which the version has failed.' })
    })
    .meta({ description: 'How many other peers have the version. Only admitted and reachable peers are counted.' })
})

const neededVersionSchema = z.object({
  version,
  reason: z.string().meta({ description: 'Why the version is still served, and when it will be retired.' }),
  peersCount: z.int().min(0),
  peers: z
    .array(z.object({ peer: z.string(), class: z.string().optional(), floor: version, countsUntil: isoTime }))
    .meta({
      description:
        'Some of the admitted peers that may still run the version. A silent peer is included until its certificate expires or until it is declared gone.'
    }),
  callersCount: z.int().min(0).meta({ description: 'The number of known callers, at most 64.' }),
  callers: z
    .array(z.object({ peer: z.string(), class: z.string().optional(), calls: z.int().min(1), last: isoTime }))
    .meta({
      description:
        'Callers of the version since the start of this peer, the most recent first. Refused calls do not count. `class` is absent for clients.'
    }),
  lastUse: isoTime
    .optional()
    .meta({ description: 'The time of the last call, possibly before the start of this peer.' }),
  quietUntil: isoTime.optional().meta({ description: 'When the version can be retired, if it is not called before.' }),
  retiredBy: isoTime.optional().meta({
    description:
      'The retirement date in the descriptor. After it, the version is served only if this peer itself still needs it.'
  })
})

const hostStatusSchema = z.object({
  pid: z.int().optional().meta({ description: 'Absent while no host process runs.' }),
  plan: z.int().min(0).meta({
    description: 'The number of the current host plan, which lists the code that the host process runs (§10).'
  }),
  uptimeMs: z.number(),
  restarts: z.int().min(0),
  heldCalls: z.int().min(0).meta({ description: 'Calls that wait for the host now.' }),
  stateBytes: z.int().min(0).optional().meta({
    description: 'The disk space of the state, including files of the object. It is measured about once a minute.'
  }),
  outbox: z
    .object({
      waiting: z.int().min(0),
      delivered: z.int().min(0),
      refused: z.int().min(0).meta({ description: 'Calls that failed with a final error.' }),
      givenUp: z
        .int()
        .min(0)
        .meta({ description: 'Calls that could not be delivered for too long, or whose result is unknown.' })
    })
    .optional()
    .meta({
      description: 'Calls to other peers that commands of the object have queued (§9), since the start of the host.'
    }),
  timers: z.int().min(0).optional().meta({ description: 'The number of timers that the object has set.' }),
  lastError: z.string().optional()
})

export const certificateStatusSchema = z.object({
  serial: z.string(),
  class: z.string(),
  groups: z.array(z.string()),
  notBefore: isoTime,
  expires: isoTime,
  invitation: z.string().optional().meta({ description: 'The serial of the invitation that the peer joined with.' })
})

/** The number of other peers in each category. The status uses counts, because a full list would be huge in a large network. */
const peerCountsSchema = z.object({
  known: z.int().min(0).meta({ description: 'All peers whose announcements this peer has, admitted or not.' }),
  admitted: z.int().min(0).meta({ description: 'Admitted peers, which take part in upgrade decisions (R21).' }),
  silent: z.int().min(0).meta({ description: 'Admitted peers that are unreachable.' }),
  failing: z.int().min(0).meta({ description: 'Admitted peers with a failed version or a crashing host.' }),
  connected: z.int().min(0).meta({ description: 'Known peers that are connected to this one now.' })
})

const labels = z
  .record(z.string(), z.string())
  .meta({ description: 'Labels that the operator has set for the peer. Schedules can read them.' })

export const neighbourStatusSchema = z.object({
  peer: z.string(),
  class: z.string(),
  groups: z.array(z.string()),
  labels,
  instar: z.string().meta({ description: 'The release of Instar that the peer has announced.' }),
  epoch: z.int().min(1).meta({ description: 'Increases with each start of the peer.' }),
  running: version,
  floor: version,
  served: z.tuple([version, version]).optional(),
  versions: z.array(z.object({ version, phase: z.enum(phases), reason: z.string().optional() })),
  lastHeardMs: z
    .number()
    .meta({ description: "Milliseconds since the peer's last announcement, by the clock of this peer (§13)." }),
  reachable: z.boolean(),
  connected: z.boolean(),
  admitted: z
    .boolean()
    .meta({ description: 'Whether the peer is admitted, and so takes part in upgrade decisions (R21).' }),
  notAdmitted: z.string().optional().meta({ description: 'Why the peer is not admitted.' }),
  certificate: certificateStatusSchema
    .optional()
    .meta({ description: 'The certificate that admits or admitted the peer (§5).' })
})

const callCountsSchema = z.object({
  calls: z.int().min(0),
  disallowed: z.int().min(0),
  errors: z.int().min(0)
})

const groupStatusSchema = z.object({
  group: z.string(),
  configuration: z.int().min(1).meta({ description: 'Increases with each signed configuration of the group (§3).' }),
  membersCount: z.int().min(0),
  members: z.array(z.string()).meta({ description: 'The first 20 members.' }),
  limit: z.int().min(1).meta({ description: 'How many members may be down at once (R17).' })
})

const admissionStatusSchema = z.object({
  policy: z.enum(['open', 'certificate']).meta({
    description:
      'Which peers take part in upgrade decisions. `open`: all. `certificate`: those with a valid certificate (R21).'
  }),
  admitted: z
    .boolean()
    .meta({ description: 'Whether this peer is admitted, according to its own clock and trust documents.' }),
  reason: z.string().optional().meta({ description: 'Why this peer is not admitted.' }),
  certificate: certificateStatusSchema.optional().meta({ description: 'The certificate of this peer.' }),
  revoked: z.int().min(0).meta({ description: 'Certificates and invitations that the admission role has revoked.' }),
  excluded: z.array(z.object({ peer: z.string(), upToEpoch: z.int().min(1).optional() })).meta({
    description:
      'Peers that the admission role has excluded. With `upToEpoch`, the peer was declared gone, and is ignored until it restarts. Otherwise it was revoked.'
  }),
  groups: z.array(groupStatusSchema)
})

export const peerStatusSchema = z.object({
  peer: z.string(),
  network: z.string(),
  class: z.string(),
  groups: z.array(z.string()),
  labels,
  instar: z.string().meta({ description: 'The release of Instar that this peer runs.' }),
  epoch: z.int().min(1).meta({ description: 'Increases with each start of this peer.' }),
  addresses: z.array(z.string()),
  joined: z.boolean().meta({
    description:
      'Whether the peer has joined the network. Before that, class and versions are those that it was started with.'
  }),
  running: z.object({ version, chainId: z.string() }),
  newest: version.meta({ description: 'The newest version whose descriptor this peer trusts.' }),
  floor: version,
  served: z.tuple([version, version]).optional(),
  diverged: version.optional().meta({
    description:
      'The peer has committed this version, but the root role has chosen another descriptor for it. So the peer refuses calls of this and later versions (§6).'
  }),
  clock: z
    .object({
      now: isoTime.meta({ description: 'The wall clock of this peer.' }),
      aheadMs: z.number().optional().meta({
        description:
          'How far the clock is ahead of those of most neighbours; negative if it is behind. Absent if the clocks agree, or if the peer has no neighbours.'
      })
    })
    .meta({ description: 'Signing commands compare their own clock with it.' }),
  trust: trustStatusSchema,
  admission: admissionStatusSchema,
  audit: z.object({ seq: z.int().min(0), hash: z.string() }).meta({
    description:
      'The newest line of the audit log. If you store it elsewhere, you can check later that no line before it was changed.'
  }),
  versions: z
    .array(versionStatusSchema)
    .meta({ description: 'All versions that are not retired at this peer, ascending.' }),
  needed: z.array(neededVersionSchema).meta({
    description: 'Older versions that are still served, and which peers and callers need them (§14); ascending.'
  }),
  host: hostStatusSchema,
  programLimits: programLimitsSchema.optional(),
  peerCounts: peerCountsSchema,
  peers: z.array(neighbourStatusSchema).meta({
    description:
      'At most 40 of the other peers. First come peers that fail, that this peer waits for, that upgrade, or that are silent; then neighbours. Long reasons are cut off. `GET /v1/peers` lists all peers.'
  }),
  problems: z.array(z.string()).meta({ description: 'Problems that the operator has to solve, one sentence each.' }),
  banned: z
    .array(z.object({ peer: z.string(), reason: z.string(), since: isoTime, until: isoTime }))
    .optional()
    .meta({
      description:
        'Peers that this peer refuses for a time because they broke a rule, the latest first. Absent if there are none.'
    }),
  callsPerVersion: z.record(z.string().regex(/^[1-9][0-9]*$/), callCountsSchema)
})

export const peerPageSchema = z.object({
  peers: z.array(neighbourStatusSchema).meta({ description: 'Sorted by peer id.' }),
  next: z.string().optional().meta({ description: 'The value of `after` for the next page. Absent on the last page.' })
})

export type TrustStatus = z.infer<typeof trustStatusSchema>
export type VersionStatus = z.infer<typeof versionStatusSchema>
export type NeededVersion = z.infer<typeof neededVersionSchema>
export type HostStatus = z.infer<typeof hostStatusSchema>
export type PeerCounts = z.infer<typeof peerCountsSchema>
export type NeighbourStatus = z.infer<typeof neighbourStatusSchema>
export type PeerPage = z.infer<typeof peerPageSchema>
export type AdmissionStatus = z.infer<typeof admissionStatusSchema>
export type CertificateStatus = z.infer<typeof certificateStatusSchema>
export type CallCounts = z.infer<typeof callCountsSchema>
export type PeerStatus = z.infer<typeof peerStatusSchema>
