import * as z from 'zod'

const version = z.int().optional()

const remedySchema = z.object({
  command: z.string(),
  order: z
    .enum(['approve', 'goNow', 'hold', 'resume', 'rollBack'])
    .optional()
    .describe("Set for a command of this peer's operator."),
  version,
  supersedes: version,
  reads: version,
  from: version
})

export const problemSchema = z.object({
  code: z.string().describe('The kind of the problem. Later releases add kinds.'),
  version,
  subject: z.string().optional().describe('Separates the problems that have the same code and version.'),
  text: z.string(),
  endsByItself: z.boolean().optional().describe("Whether the peer's own retries may still end the problem."),
  remedies: z.array(remedySchema).optional().describe('The commands that can end the wait or the failure of a version.')
})

/** One problem that the peer's status reports to the operator, with its code, text and remedies. */
export type ProblemRecord = z.output<typeof problemSchema>

/** Converts messages to problem records, one per message. The key in `texts` becomes the record's code. */
export function toProblemRecords(texts: Record<string, string | readonly string[] | undefined>): ProblemRecord[] {
  return Object.entries(texts).flatMap(([code, some = []]) => [some].flat().map(text => ({ code, text })))
}
