import { differenceKinds } from '@instar/core'
import * as z from 'zod'

const differenceSchema = z.object({
  kind: z.enum(differenceKinds),
  route: z.string().describe('A pattern such as `GET /invoices/<n>`, or the name of a declared method.'),
  words: z.string().describe('Continues a sentence that begins with the route.'),
  isCaught: z.boolean().describe('Whether the difference stops the release.')
})

export const replaySchema = z
  .object({
    reads: z.int().min(0).describe('The number of reads whose answers were compared.'),
    routes: z.array(z.string()).readonly().optional().describe('Their routes. Absent in the status.'),
    sampled: z.int().min(0).optional().describe('The number of reads in the sample.'),
    skipped: z.string().optional().describe('Why no read was compared.'),
    differences: z.array(differenceSchema).readonly().describe('The worst first.'),
    isAccepted: z.literal(true).optional().describe('Set if an approval or a resume has accepted a caught release.')
  })
  .describe('The replay of recent reads on a copy of the state, at the running release and at the new one.')
