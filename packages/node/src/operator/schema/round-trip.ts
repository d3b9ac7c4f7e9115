import * as z from 'zod'

export const roundTripSchema = z
  .object({
    calls: z.int().min(0).describe('The number of calls whose answers were compared.'),
    unchecked: z.array(z.string()).readonly().describe('The queries that returned no data to compare.'),
    failures: z.array(z.string()).readonly().describe('Empty if the test passed. Otherwise the peer uses `back: copy`.')
  })
  .describe(
    'The test of `back: exact` for state in files. It runs the old, the new and then the old version on a copy of the state.'
  )
