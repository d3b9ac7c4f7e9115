import * as z from 'zod'

const queuedCallSchema = z.object({
  id: z.string(),
  peer: z.string().describe('The receiver.'),
  className: z.string(),
  version: z.int().describe('The version that has queued the call.'),
  method: z.string(),
  queued: z.iso.datetime(),
  attempts: z.int().describe('How often the current host process has tried to send the call.'),
  lastError: z.string().optional().describe('The error code of the last attempt.'),
  mayHaveRun: z.boolean().describe('False if the receiver has certainly not run the call.')
})

export const queuedCallListSchema = z.object({ calls: z.array(queuedCallSchema) })
export const queuedCallTargetSchema = z.union([
  z.strictObject({ ids: z.array(z.string()).min(1) }),
  z.strictObject({ peer: z.string() })
])

/** A call that the object has queued with `ctx.after`, and that is not delivered yet. */
export type ShownQueuedCall = z.infer<typeof queuedCallSchema>
/** Selects queued calls by their ids, or all calls to one receiver. */
export type QueuedCallTarget = z.infer<typeof queuedCallTargetSchema>
