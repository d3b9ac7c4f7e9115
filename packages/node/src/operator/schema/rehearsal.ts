import { inconclusiveRehearsalKinds, legacyDifferenceKinds, legacyLossKinds, routeOmissionCauses } from '@instar/core'
import { acceptances, checkNames } from '@instar/formats'
import * as z from 'zod'

const amount = z.int().min(0)

/** The problem that one check of a rehearsal has found. */
export const findingSchema = z.object({
  check: z.enum(checkNames),
  subject: z
    .string()
    .describe('A route such as `GET /invoices/<n>`, a method, or data such as `comments` or `data/uploads`.'),
  result: z.string().describe('What the check has seen, or why it does not apply or has no verdict.'),
  amounts: z
    .object({ before: amount, after: amount })
    .optional()
    .describe('The number of entries, rows, files or filled cells. For a database, the number of bytes.'),
  hint: z.string().optional().describe("Advice for this peer's operator. It may quote stored values."),
  acceptedBy: z.enum(acceptances).optional().describe('Set once the finding no longer stops the release.')
})

const findings = z.array(findingSchema).readonly().optional().describe('The worst first. Absent before Instar 0.6.0.')
const legacyList = 'The findings in the form of Instar 0.5.0.'

const differenceSchema = z.object({
  kind: z.enum(legacyDifferenceKinds),
  route: z.string(),
  words: z.string(),
  isCaught: z.boolean()
})

export const rehearsalReplaySchema = z
  .object({
    isOfEntries: z
      .literal(true)
      .optional()
      .describe('Set if a class has replayed no query. Each read then passes a stored entry to `readEntry`.'),
    entries: z.int().min(0).optional().describe('The stored entries that a class has read before its queries.'),
    reads: z.int().min(0).describe('The number of reads whose responses were compared.'),
    routes: z.array(z.string()).readonly().optional().describe('Their routes. Absent in the status.'),
    sampled: z.int().min(0).optional().describe('The number of reads in the sample.'),
    leftOut: z
      .array(
        z.object({ cause: z.enum(routeOmissionCauses), count: z.int().min(1), routes: z.array(z.string()).readonly() })
      )
      .readonly()
      .optional()
      .describe(
        'The sampled routes of which no read was compared. Absent since Instar 0.7.0, which reports them as findings.'
      ),
    skipped: z.string().optional().describe('Why no read was compared.'),
    findings,
    differences: z.array(differenceSchema).readonly().describe(legacyList),
    isAccepted: z.literal(true).optional().describe('Set if an approval or a resume has accepted a caught release.')
  })
  .describe('The replay of recent reads on a copy of the state, at the running release and at the new one.')

const lossSchema = z.object({
  kind: z.enum(legacyLossKinds),
  name: z.string(),
  before: amount,
  after: amount,
  acceptedBy: z.enum(['authors', 'operator']).optional()
})

export const rehearsalDataCountSchema = z
  .object({
    counted: z.object({ tables: amount, rows: amount, files: amount, entries: amount }).partial(),
    gaps: z.array(z.string()).readonly().describe('The parts of the data that were not counted, with the causes.'),
    findings,
    losses: z.array(lossSchema).readonly().describe(legacyList)
  })
  .describe('The count of the data on a copy, before and after the migration.')

const roundTripSchema = z
  .object({
    calls: z.int().min(0).describe('The number of calls whose responses were compared.'),
    unchecked: z.array(z.string()).readonly().describe('The queries that returned no data to compare.'),
    findings,
    failures: z.array(z.string()).readonly().describe(legacyList)
  })
  .describe(
    'The test of `back: exact` for state in files. It runs the old, the new and then the old version on a copy of the state. After any finding, the peer uses `back: copy`.'
  )

/** The fields of a rehearsal's result that say how thoroughly it could test a program. */
export const programRehearsalFields = {
  doubt: z
    .enum(inconclusiveRehearsalKinds)
    .optional()
    .describe('Set if the new program did not become ready in isolation.'),
  skipped: z.string().optional().describe('The `result` of `unrehearsed`.'),
  unrehearsed: findingSchema
    .optional()
    .describe('Why the program and its migration were not tested. `pauseMs` then omits their time.'),
  roundTrip: roundTripSchema.optional()
}

/** The fields of a rehearsal's result that say whether the old and the new release will run side by side during the switch. */
export const releaseOverlapFields = {
  overlaps: z.literal(true).optional().describe('Set if the new release will start beside the running one.'),
  portWaitMs: z.number().optional().describe('The part of the pause that waits for services without a check.'),
  whyNoOverlap: z.string().optional().describe('Why the releases will not overlap, although the authors allow it.')
}
