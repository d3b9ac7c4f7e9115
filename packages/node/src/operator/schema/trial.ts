import * as z from 'zod'

const count = z.int().min(0)

/** The progress of a trial at this peer (§15). */
export const trialReportSchema = z.object({
  calls: count.describe(
    'Calls that the object has served in the trial, within the measured window. Refused calls do not count.'
  ),
  errors: count.describe('How many of these calls failed because of the object.'),
  answered: count.describe('Successful calls since the beginning of the trial.'),
  answeredMin: count.describe(
    'How many successful calls are needed for a commit. Without them, the version is committed only after `idleLeftMs`.'
  ),
  before: z
    .object({ calls: count, errorPercent: z.number() })
    .optional()
    .describe('The same measurements from before the upgrade. Absent if there are none.'),
  outgoing: z
    .object({
      calls: count,
      errors: count,
      lastError: z.object({ receiver: z.string(), method: z.string(), code: z.string() }).optional()
    })
    .optional()
    .describe('Calls that the object has made in the trial, within the measured window. Absent if there are none.'),
  crashes: count.describe('How often the version has crashed, stalled or run out of memory.'),
  probes: z.object({ method: z.string(), answered: count, missedInARow: count }).optional(),
  stableLeftMs: z
    .number()
    .describe(
      'How long the version must still serve without problems. The times of a trial stand still during an outage.'
    ),
  timeoutLeftMs: z
    .number()
    .optional()
    .describe('How long until the trial fails, unless the version is committed before.'),
  idleLeftMs: z.number().optional().describe('How long until the version is committed even without enough calls.'),
  remarks: z.array(z.string()).describe('Criteria that are not checked, and why.'),
  failure: z
    .string()
    .optional()
    .describe(
      'Why the trial failed. Present if the peer still runs the version, so that the operator must decide what to do.'
    )
})
