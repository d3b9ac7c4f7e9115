import * as z from 'zod'

const timerSchema = z.object({
  name: z.string(),
  method: z.string(),
  version: z
    .int()
    .optional()
    .describe('The first version with the contract that the timer calls. Absent if it calls the running version.'),
  next: z.iso.datetime().describe('The time of the next attempt.'),
  everyMs: z.int().optional(),
  attempts: z.int().describe('How often the peer has tried to run the command since it was due.')
})

export const timerListSchema = z.object({ timers: z.array(timerSchema) })
export const timerSelectorSchema = z.union([
  z.strictObject({ name: z.string() }),
  z.strictObject({ version: z.int().min(1) })
])
export const clearTimersResponseSchema = z.object({ cleared: z.int() })

/** A timer as the control API lists it: a command that the object will run later. */
export type TimerSummary = z.infer<typeof timerSchema>
/** Selects one timer by its name, or all timers of a version. */
export type TimerSelector = z.infer<typeof timerSelectorSchema>
