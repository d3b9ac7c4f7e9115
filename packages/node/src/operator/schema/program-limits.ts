import * as z from 'zod'

const enforcement = {
  enforced: z.boolean(),
  reason: z.string().optional().describe('Why the kernel does not enforce it.')
}
const limit = z
  .object({ max: z.number(), ...enforcement })
  .optional()
  .describe('Absent if the operator has set no limit.')

export const programLimitsSchema = z
  .object({ memoryMiB: limit, cpus: limit, noNewPrivileges: z.object(enforcement) })
  .describe('The restrictions of each program and migration. Present if the peer allows programs.')
