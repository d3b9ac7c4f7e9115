import * as z from 'zod'

const enforcement = {
  enforced: z.boolean(),
  reason: z.string().optional().meta({ description: 'Why the kernel does not enforce it.' })
}
const limit = z
  .object({ max: z.number(), ...enforcement })
  .optional()
  .meta({ description: 'Absent if the operator has set no limit.' })

export const programLimitsSchema = z
  .object({ memoryMiB: limit, cpus: limit, noNewPrivileges: z.object(enforcement) })
  .meta({ description: 'The restrictions of each program and migration. Present if the peer allows programs.' })

export type ProgramLimitsStatus = z.infer<typeof programLimitsSchema>
