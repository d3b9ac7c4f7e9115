import { versionPhases } from '@instar/formats'
import * as z from 'zod'
import { neighbourStatusSchema, peerStatusSchema } from './status.js'

const at = z.iso.datetime()
const version = z.int().min(1)

/** An event of the control API. A stream starts with the peer's status, and sends the status again when it changes. */
export const controlEventSchema = z.discriminatedUnion('type', [
  z.object({
    type: z.literal('phase'),
    at,
    version,
    phase: z.enum(versionPhases),
    reason: z.string().optional()
  }),
  /**
   * Progress within a phase of an upgrade. Examples are the number of entries transformed so far, or the stage that the switch to another
   * host process has reached.
   */
  z.object({
    type: z.literal('stage'),
    at,
    version,
    stage: z.string(),
    done: z.number().optional(),
    total: z.number().optional()
  }),
  /** Another peer in the status has changed: its version, phase, reachability or admission. */
  z.object({ type: z.literal('peer'), at, peer: neighbourStatusSchema }),
  z.object({ type: z.literal('problem'), at, problem: z.string() }),
  z.object({ type: z.literal('stopping'), at }),
  z.object({ type: z.literal('status'), at, status: peerStatusSchema })
])

export type ControlEvent = z.infer<typeof controlEventSchema>
