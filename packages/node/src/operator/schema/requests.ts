import type { Json } from '@instar/formats'
import * as z from 'zod'
import { certificateStatusSchema } from './status.js'
import {
  programRehearsalFields,
  rehearsalDataCountSchema,
  rehearsalReplaySchema,
  releaseOverlapFields
} from './rehearsal.js'

const version = z.int().min(1)
const count = z.int().min(0)
export const jsonSchema = z.json() as z.ZodType<Json>
const bytes = z.base64().describe('base64')

export const approveRequestSchema = z.object({
  version,
  now: z.boolean().optional().describe('Do not wait for the schedule.'),
  chainId: z
    .string()
    .optional()
    .describe(
      'The `chainId` of the `approval` that the operator has seen. The request fails if that is outdated. A counted loss needs it.'
    )
})

export const rollBackRequestSchema = z.object({ version })

export const retireRequestSchema = z.object({
  version,
  dryRun: z.boolean().optional().describe('Only check that the version can be retired.')
})

export const holdTargetSchema = z.object({
  version: version.optional().describe('Absent: all versions.')
})

export const rehearsalRequestSchema = z.object({
  version: version.optional().describe('Absent: the next version.')
})

export const rehearsalResponseSchema = z.object({
  version,
  stateVersion: version.describe('The version whose state was copied.'),
  entries: count.describe('Entries of the copied state.'),
  files: count,
  bytesBefore: count,
  entriesAfter: count,
  bytesAfter: count,
  diskBytes: count.describe(
    'The additional disk space that the upgrade needs, including its rollback by a reverse transform.'
  ),
  copyMs: z.number(),
  transformMs: z.number().describe('The longest time of all runs.'),
  pauseMs: z.number().describe('An estimate of how long calls will wait.'),
  elapsedMs: z.number(),
  back: z
    .object({
      pauseMs: z.number().describe('How long calls would wait during the rollback.'),
      entries: count.describe('Entries of the state after the rollback.'),
      differs: count.describe('Entries and files that differ from those before the upgrade.')
    })
    .optional()
    .describe('The rollback by a reverse transform, which was tried right after the upgrade.'),
  ...programRehearsalFields,
  replay: rehearsalReplaySchema.optional(),
  count: rehearsalDataCountSchema.optional(),
  ...releaseOverlapFields,
  unread: z
    .array(z.string())
    .describe(
      'States whose class does not define how to decode an entry. Their entries were counted and compared, but not decoded.'
    )
})

export const garbageCollectionRequestSchema = z.object({
  dryRun: z.boolean().optional().describe('List what would be removed, but remove nothing.')
})

const garbageItemSchema = z.object({
  kind: z.enum(['bundle', 'state', 'file']),
  name: z
    .string()
    .describe(
      'Depending on the kind: a bundle id, the version and date of an old state, a path in the data directory, or a number of files.'
    ),
  bytes: count,
  because: z.string()
})

export const garbageCollectionReportSchema = z.object({
  dryRun: z.boolean(),
  removed: z.array(garbageItemSchema).describe('What was removed, or would be removed.'),
  later: z
    .array(garbageItemSchema.extend({ from: z.iso.datetime() }))
    .describe('Unused, but too new. It can be removed after `from`.'),
  kept: z.array(garbageItemSchema),
  failed: z.array(garbageItemSchema).describe('What could not be removed.')
})

export const trustDocumentSubmissionSchema = z.object({
  documents: z.array(bytes).max(200).describe('TUF metadata, in any order.'),
  descriptor: bytes.optional()
})

export const exportedAnnouncementsSchema = z.object({
  announcements: z.array(
    z.object({ envelope: bytes, ageMs: count.describe('How long the peer has been silent, or 0.') })
  )
})

export const certificateRequestSchema = z.object({
  certificate: bytes
})

export const certificateResponseSchema = z.object({
  peer: z.string().describe('The peer that the certificate admits.'),
  certificate: certificateStatusSchema,
  outcome: z
    .enum(['kept', 'handedOver', 'waits'])
    .describe(
      '`kept`: the certificate is for this peer. `handedOver`: this peer has sent it to the peer that it admits. `waits`: this peer sends it when the other one connects.'
    )
})

export const documentVerdictsSchema = z.object({
  verdicts: z
    .array(
      z.object({
        document: z.string(),
        verdict: z.enum(['accept', 'ignore', 'reject']),
        code: z.string().optional(),
        detail: z.string().optional()
      })
    )
    .describe(
      'One verdict for each document or announcement, in the order of the request. The verdict for the descriptor comes last.'
    )
})

export const catchUpResponseSchema = z.object({
  peers: z.array(
    z.object({
      peer: z.string(),
      heads: z
        .record(z.string(), z.object({ version, hash: z.string() }))
        .optional()
        .describe(
          'The newest document of each role, with the hash of its canonical body. Absent if the peer did not respond.'
        ),
      failure: z.string().optional()
    })
  )
})

export const trustDocumentsSchema = z.object({
  documents: z.array(bytes).describe('In the order in which they can be verified, beginning with the chain of roots.'),
  descriptors: z.array(bytes).describe('The descriptors of all versions, ascending from 1.')
})

export const bundleUploadStatusSchema = z.object({
  id: z.string(),
  complete: z.boolean(),
  missing: z
    .array(z.string())
    .describe('Paths of missing files. If this is empty and `complete` is false, the manifest is missing.')
})

export const bundleDeltasResponseSchema = z.object({
  bytes: z.number().describe('The size of all deltas of the bundle.')
})

export const bundleAvailabilityResponseSchema = z.object({
  copies: z.array(
    z.object({
      peer: z.string(),
      complete: z.boolean(),
      done: z.number().describe('The bytes of files that a running download has stored.'),
      total: z.number().optional(),
      bytesPerSecond: z.number().optional().describe('Present while a download runs.'),
      leftMs: z.number().optional(),
      reason: z.string().optional().describe('Why the download does not advance.')
    })
  )
})

export const operatorCallRequestSchema = z.object({
  peer: z.string().min(1).optional(),
  class: z.string().min(1).optional(),
  version: version.optional(),
  method: z.string().min(1).max(200),
  args: z.array(jsonSchema).max(64),
  timeoutMs: z.int().min(1).max(3_600_000).default(10_000)
})

export const operatorCallResponseSchema = z.object({
  result: jsonSchema,
  peer: z.string(),
  version,
  durationMs: z.number()
})

export const watchQuerySchema = operatorCallRequestSchema.extend({ lastEventId: z.string().max(64).optional() })

export const watchedResultSchema = z.object({
  result: jsonSchema,
  isReset: z.boolean(),
  id: z.string(),
  peer: z.string(),
  class: z.string(),
  version
})

export const contractQuerySchema = z.object({
  peer: z.string().min(1).optional(),
  class: z.string().min(1).optional(),
  version: z.coerce.number().int().min(1).optional(),
  timeoutMs: z.coerce.number().int().min(1).max(3_600_000).default(10_000)
})

export const contractResponseSchema = z.object({
  peer: z.string(),
  className: z.string(),
  version,
  role: z
    .enum(['object', 'past', 'future'])
    .describe('The object itself, or a simulation object for an older or newer version than the peer runs.'),
  methods: z.array(
    z.object({
      name: z.string(),
      kind: z.enum(['query', 'command', 'flow']),
      disallowed: z
        .string()
        .optional()
        .describe('Why this peer refuses all calls of the method. Absent if it does not.')
    })
  )
})

export const ticketResponseSchema = z.object({ ticket: z.string() })
export const logResponseSchema = z.object({ next: z.string(), lines: z.array(z.string()) })
export const doneResponseSchema = z.object({ done: z.literal(true) })

/** The response to a request that failed. `code` is `Internal` or one of the codes in docs/reference/errors.md. */
export const errorResponseSchema = z.object({
  error: z.object({
    code: z.string(),
    message: z.string().describe('One human-readable sentence.'),
    detail: z.record(z.string(), jsonSchema)
  })
})

export const peerCopySchema = z.object({
  folder: z.string().describe('The name of the copy in the data directory. The caller deletes it.'),
  version: z.int().describe('The version that the peer ran.'),
  pauseMs: z.number().describe('How long calls have waited.'),
  coverage: z.string().optional().describe('Says which data of a program the copy covers.')
})
