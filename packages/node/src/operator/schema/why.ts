import { gateNames, rehearsalCoverageSchema, reportedLossesSchema } from '@instar/core'
import { simulationModels, stateKinds, versionPhases, waitReasonKinds } from '@instar/formats'
import * as z from 'zod'
import { trialReportSchema } from './trial.js'

const gateExplanationSchema = z.object({
  gate: z.enum(gateNames),
  open: z.boolean(),
  reason: z.string().describe('One sentence.'),
  waitsForCount: z.int().min(0).describe('How many peers the gate waits for.'),
  waitsFor: z.array(z.string()).describe('The first of these peers by id, up to the `limit` of the request.'),
  kind: z
    .enum(waitReasonKinds)
    .optional()
    .describe('Why the gate is closed, in machine-readable form. Absent if it is open.'),
  until: z.iso.datetime().optional().describe('When the wait ends, if it depends only on time.'),
  chain: z
    .array(
      z.object({
        peer: z.string(),
        phase: z.enum(versionPhases),
        reason: z.string(),
        kind: z.enum(waitReasonKinds).optional(),
        until: z.iso.datetime().optional()
      })
    )
    .optional()
    .describe(
      'The chain of waiting peers, as they have announced it. It starts with the first of these peers, and each entry waits for the next. At most 5 entries.'
    ),
  ends: z
    .string()
    .optional()
    .describe(
      'What ends the wait for these peers: a time, or a command that excludes them. The text is a sentence fragment.'
    ),
  lookAgainAt: z.iso.datetime().optional()
})

const versionExplanationSchema = z.object({
  version: z.int().min(1),
  title: z.string(),
  phase: z.enum(versionPhases),
  summary: z.string().describe('One sentence: the state of the version at this peer, and what has to happen next.'),
  gates: z.array(gateExplanationSchema).describe('Empty for versions that wait for no gate, and for other peers.'),
  deadline: z
    .object({
      at: z.iso.datetime(),
      then: z.string().describe('What happens at the deadline. The text is a sentence fragment.')
    })
    .optional()
    .describe('Absent if the peer has already upgraded to the version.'),
  trial: trialReportSchema
    .optional()
    .describe('Present while the version is on trial. `judged` describes the criteria.'),
  backLosesWrites: z.boolean().optional().describe('Whether the old version would lack some writes after a rollback.'),
  backLoss: z.string().optional().describe('Which writes, in whole sentences. Absent before Instar 0.6.0.'),
  judged: z.string().optional().describe('When the trial succeeds, and when it fails. Absent if `back` is absent.'),
  back: z
    .string()
    .optional()
    .describe(
      'What a rollback of the version keeps and loses. Absent for other peers, and if the version does not change the class.'
    )
})

/** Describes one façade of this peer. */
const facadeSummarySchema = z.object({
  version: z
    .int()
    .min(1)
    .describe('The version of the running code. For a simulation object, the first version that it serves.'),
  role: z.enum(['object', 'past', 'future']),
  state: z.enum(stateKinds).optional().describe('Where the object keeps its state. Absent for simulation objects.'),
  model: z.enum(simulationModels).optional().describe('The model of a simulation object. Absent for the object.')
})

const faultSummarySchema = z.object({
  class: z.string(),
  version: z
    .int()
    .min(1)
    .describe('The version whose code failed. For a simulation object, the first version that it serves.'),
  role: z.enum(['object', 'past', 'future']).optional(),
  method: z
    .string()
    .describe('The name of the method, or empty if it is unknown. The name of a shadow method begins with `$`.'),
  kind: z
    .string()
    .describe(
      'The error code for the callers, `SimulationFailed`, `Withdrawn`, or how the host ended: `HostStalled`, `OutOfMemory`, `HostCrashed`.'
    ),
  count: z.int().min(1).describe('How often this has happened since the start of the peer.'),
  last: z.iso.datetime(),
  cause: z.string().describe('The cause of the last failure.'),
  caller: z.string().optional().describe('The last caller whose call crashed the host process, if known.')
})

const exceptionSchema = z.object({
  version: z.int().min(1).describe('The version that brought the code which threw.'),
  message: z.string(),
  stack: z.array(z.string()).describe("The frames in the author's files, innermost first."),
  at: z.iso.datetime()
})

const programOutputSchema = z.object({
  version: z.int().min(1),
  source: z.enum(['program', 'migration']),
  process: z.string().optional().describe('The process that has failed, if the program has several.'),
  rehearsal: z.boolean().describe('Whether the failure happened in a rehearsal.'),
  at: z.iso.datetime(),
  lines: z.array(z.string())
})

/**
 * The report of `instar why`, which explains the state of a peer and its versions (R18). A report about another peer uses only the
 * information that the other peer announces or shares.
 */
export const whyReportSchema = z.object({
  peer: z.string(),
  sharesOutput: z.boolean().optional().describe('True if another peer has sent the full text of its failures.'),
  noOutput: z.string().optional().describe('Why a failed peer has sent no such text, and where to read it.'),
  differences: z.string().optional().describe('What the last replay of another peer has found, if it shares that.'),
  losses: reportedLossesSchema
    .optional()
    .describe('All losses of data that stop a version at the peer. Another peer may withhold them.'),
  coverage: rehearsalCoverageSchema
    .optional()
    .describe('What the peer has tested before its switch to the running version. Another peer may withhold it.'),
  self: z.boolean(),
  lastHeardMs: z.number().optional().describe('How long the peer has been silent, or 0. Absent for this peer itself.'),
  summary: z.string(),
  facades: z
    .array(facadeSummarySchema)
    .describe(
      'The contracts that the host serves, lowest version first. Empty for other peers, and while no host runs.'
    ),
  versions: z.array(versionExplanationSchema),
  faults: z
    .array(faultSummarySchema)
    .describe('Failures of methods at this peer, the newest first. Empty for other peers.'),
  exceptions: z
    .array(exceptionSchema)
    .optional()
    .describe("The last unexpected errors of the authors' code, the newest first. Another peer may withhold them."),
  output: programOutputSchema
    .optional()
    .describe('The last lines of the program or migration that failed last. Another peer may withhold them.')
})

export type GateExplanation = z.infer<typeof gateExplanationSchema>
export type VersionExplanation = z.infer<typeof versionExplanationSchema>
export type FacadeSummary = z.infer<typeof facadeSummarySchema>
export type FaultSummary = z.infer<typeof faultSummarySchema>
export type WhyReport = z.infer<typeof whyReportSchema>
