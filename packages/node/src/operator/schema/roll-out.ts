import { versionStates } from '@instar/formats'
import * as z from 'zod'

const version = z.int().min(1)
const count = z.int().min(0)
const isoTime = z.iso.datetime()

/**
 * The kinds of steps in a peer's timeline. They are the version states that users see, and the extra kind `downloading`. A download thus
 * appears as its own step, and not as a plain wait.
 */
export const timelineStepKindSchema = z.enum(['downloading', ...versionStates])

const suggestedCommandSchema = z.object({ purpose: z.string(), command: z.string() })

const channels = z
  .array(z.string())
  .optional()
  .describe('The channels that get the version. Absent in a network without channels.')

export const sourceCommitSchema = z
  .object({ commit: z.string(), isClean: z.boolean().describe('False if the working tree had uncommitted changes.') })
  .optional()
  .describe('The git commit from which the authors claim to have built the version. No peer verifies it.')

export const networkOverviewSchema = z.object({
  summary: z.string().describe('One sentence on the state of the network.'),
  level: z
    .enum(['good', 'busy', 'bad'])
    .describe('`busy` during a roll-out, and `bad` if an operator or author must act.'),
  reached: z.string().describe('How other machines reach this peer. The text is a sentence fragment.'),
  newest: version
    .optional()
    .describe("The newest version for this peer's channel. Absent in a network without channels."),
  releases: z
    .array(
      z.object({
        version,
        title: z.string(),
        createdAt: isoTime,
        channels,
        runBy: count.describe('The members that run exactly this version.'),
        stop: z.string().optional().describe('Why no peer upgrades to the version.')
      })
    )
    .describe('All versions, the newest first.')
})

const rollOutPeerSchema = z.object({
  peer: z.string(),
  class: z.string(),
  channel: z.string().optional().describe('Absent for `stable`.'),
  running: version,
  state: z.enum(versionStates),
  waitsFor: z.string().optional().describe('Completes "waiting for …" in a few words.'),
  detail: z.string().optional().describe('What the peer does or waits for, or why the version has failed there.'),
  reachable: z.boolean(),
  wave: count.describe('The index of the wave in which the peer is expected to upgrade.')
})

const actionSchema = z.object({
  label: z.string(),
  effect: z.string().describe('What the action does, and what it loses.'),
  isRisky: z.boolean().describe('Whether the operator should confirm the effect first.'),
  path: z.string().describe('A POST of `body` to this path of the control API performs the action.'),
  body: z.object({ version: version.optional(), now: z.boolean().optional(), chainId: z.string().optional() })
})

export const rollOutSchema = z.object({
  version,
  title: z.string(),
  notes: z.string(),
  source: sourceCommitSchema,
  createdAt: isoTime,
  channels,
  signedBy: z
    .array(z.string())
    .describe('The keys that signed the list in which this peer first saw the version as the newest. Can be empty.'),
  upgrades: z
    .array(
      z.object({ class: z.string(), schedule: z.string(), deadline: z.string(), trial: z.string(), back: z.string() })
    )
    .describe('The properties of the upgrade of each class, as sentence fragments.'),
  outcome: z.enum(['underWay', 'paused', 'stopped', 'complete']),
  summary: z.string().describe('One sentence on the state of the roll-out.'),
  expectedEnd: isoTime
    .optional()
    .describe('An estimate. Absent if the roll-out is over, or waits for an operator or author.'),
  states: z.record(z.enum(versionStates), count).describe('The number of members in each state.'),
  waves: z
    .array(z.partialRecord(z.enum(versionStates), count))
    .describe('The same numbers for each wave, without zeros.'),
  peers: z
    .array(rollOutPeerSchema)
    .describe('The first `limit` members, and this peer. Failed and upgrading peers come first.'),
  actions: z.array(actionSchema).describe('What the operator of this peer can do with the version now.'),
  commands: z
    .array(suggestedCommandSchema)
    .describe('What the holders of keys can do now. Contains no text from other peers.')
})

const stepSchema = z.object({ at: isoTime, kind: timelineStepKindSchema, detail: z.string() })

export const rollOutHistorySchema = z.object({
  shares: z
    .array(z.object({ at: isoTime, peers: z.record(z.string(), count) }))
    .describe(
      'How many members ran each version, from the first step of the roll-out to the last. It counts at most 1,000 members.'
    ),
  steps: z
    .record(z.string(), z.array(stepSchema))
    .describe('The steps of the requested peers, by their ids. Each peer reports its own times.')
})

export type TimelineStepKind = z.infer<typeof timelineStepKindSchema>
export type NetworkOverview = z.infer<typeof networkOverviewSchema>
export type RollOut = z.infer<typeof rollOutSchema>
export type RollOutPeer = z.infer<typeof rollOutPeerSchema>
export type OperatorAction = z.infer<typeof actionSchema>
export type SuggestedCommand = z.infer<typeof suggestedCommandSchema>
export type RollOutHistory = z.infer<typeof rollOutHistorySchema>
