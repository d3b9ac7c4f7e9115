import { dataLossKinds, inconclusiveRehearsalKinds, replayDifferenceKinds, routeOmissionCauses } from '@instar/core'
import * as z from 'zod'

const differenceSchema = z.object({
  kind: z.enum(replayDifferenceKinds),
  route: z.string().describe('A pattern such as `GET /invoices/<n>`, or the name of a declared method.'),
  words: z.string().describe('Continues a sentence that begins with the route.'),
  isCaught: z.boolean().describe('Whether the difference stops the release.')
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
      .describe('The sampled routes of which no read was compared. Each cause lists its first ten routes.'),
    skipped: z.string().optional().describe('Why no read was compared.'),
    differences: z.array(differenceSchema).readonly().describe('The worst first.'),
    isAccepted: z.literal(true).optional().describe('Set if an approval or a resume has accepted a caught release.')
  })
  .describe('The replay of recent reads on a copy of the state, at the running release and at the new one.')

const amount = z.int().min(0)

const lossSchema = z.object({
  kind: z.enum(dataLossKinds),
  name: z
    .string()
    .describe('The name under which the authors can declare the loss, such as `comments` or `data/uploads`.'),
  before: amount.describe('The number of entries, rows, files or filled cells. For a database, the number of bytes.'),
  after: amount,
  acceptedBy: z.enum(['authors', 'operator']).optional().describe('Set if the loss does not stop the release.')
})

export const rehearsalDataCountSchema = z
  .object({
    counted: z.object({ tables: amount, rows: amount, files: amount, entries: amount }).partial(),
    gaps: z.array(z.string()).readonly().describe('The parts of the data that were not counted, with the causes.'),
    losses: z.array(lossSchema).readonly().describe('The worst first.')
  })
  .describe('The count of the data on a copy, before and after the migration.')

const roundTripSchema = z
  .object({
    calls: z.int().min(0).describe('The number of calls whose responses were compared.'),
    unchecked: z.array(z.string()).readonly().describe('The queries that returned no data to compare.'),
    failures: z.array(z.string()).readonly().describe('Empty if the test passed. Otherwise the peer uses `back: copy`.')
  })
  .describe(
    'The test of `back: exact` for state in files. It runs the old, the new and then the old version on a copy of the state.'
  )

/** The fields of a rehearsal's result that say how thoroughly it could test a program. */
export const programRehearsalFields = {
  doubt: z
    .enum(inconclusiveRehearsalKinds)
    .optional()
    .describe('Set if the new program did not become ready in isolation.'),
  skipped: z
    .string()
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
