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
export const queuedCallSelectorSchema = z.union([
  z.strictObject({ ids: z.array(z.string()).min(1) }),
  z.strictObject({ peer: z.string() })
])

const deadLetterSchema = queuedCallSchema.omit({ attempts: true }).extend({
  cause: z
    .enum(['error', 'expired', 'unknownOutcome', 'unreadable', 'declined', 'removed'])
    .describe(
      'Why the outbox has stopped trying to deliver the call. `declined` and `removed` are deliberate, and raise no problem.'
    ),
  reason: z.string().optional().describe("The start of the last error's text.")
})

export const deadLetterListSchema = z.object({ letters: z.array(deadLetterSchema) })
export const deadLetterSelectorSchema = z.union([
  ...queuedCallSelectorSchema.options,
  z.strictObject({ all: z.literal(true) })
])
export const deadLetterRetryRequestSchema = z.strictObject({
  target: deadLetterSelectorSchema,
  evenIfRun: z.boolean().optional().describe('Also sends the calls that may have run. They can then run twice.')
})
export const deadLetterRetryResponseSchema = z.object({
  retried: z.array(deadLetterSchema),
  skipped: z
    .array(z.object({ id: z.string(), why: z.enum(['deliberate', 'mayHaveRun', 'noRoom', 'unreadable']) }))
    .describe('The selected dead letters that stay in the queue. A deliberate one is retried only by its id.')
})

/** The summary of a dead letter. */
export type DeadLetterSummary = z.infer<typeof deadLetterSchema>
/** Selects dead letters by their ids, by their receiver, or all of them. */
export type DeadLetterSelector = z.infer<typeof deadLetterSelectorSchema>
/** The dead letters that a retry has moved to the outbox, and those that it has skipped. */
export type DeadLetterRetryResponse = z.infer<typeof deadLetterRetryResponseSchema>
/** A call that the object has queued with `ctx.after`, and that is not delivered yet. */
export type QueuedCallSummary = z.infer<typeof queuedCallSchema>
/** Selects queued calls by their ids, or all calls to one receiver. */
export type QueuedCallSelector = z.infer<typeof queuedCallSelectorSchema>
