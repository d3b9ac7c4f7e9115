import * as z from 'zod'

/** What an operator needs to know before approving a version. */
export const awaitedApprovalSchema = z
  .object({
    chainId: z
      .string()
      .describe('Identifies the version and its counted losses, because a fork or another rehearsal can change them.'),
    notes: z.string().describe("The authors' text. It can contain control characters."),
    pause: z.string().describe('How long calls will wait.'),
    back: z.string().describe('What a rollback keeps and loses.'),
    includes: z.string().optional().describe('The steps that the installation runs on the data.'),
    skips: z.array(z.int()).optional().describe('The earlier versions that the peer then skips.'),
    warnings: z
      .array(z.string())
      .optional()
      .describe("The plan's warnings, compared with the version that this peer runs."),
    loss: z.string().optional().describe('The data that the installation itself loses, with one line for each loss.')
  })
  .describe("Present while the version waits for this operator's approval.")

export type AwaitedApproval = z.output<typeof awaitedApprovalSchema>
