import * as z from 'zod'
import { parseBoundedJson } from '../codec/json.js'
import { toOneLine } from '../codec/printable.js'
import { omitUndefined } from '../primitives/defined.js'
import { peerIdSchema } from '../descriptor/fields.js'
import { accept, reject, type Verdict } from '../verdict.js'
import type { ScheduleDecision } from './schedule-inputs.js'
import { waitReasonKinds } from '../announcement/announcement.js'

const reason = z.string().transform(text => toOneLine(text.slice(0, 300)))
/** The upper bound is about 3,000 years, so adding the current time still gives a valid `Date`. */
const ms = z.number().min(0).max(1e14)
const peers = z.array(z.string().refine(id => peerIdSchema.safeParse(id).success, 'expected a peer id'))

// Validation is strict because these fields are copied into this peer's announcement, which other peers reject if a field is invalid.
const decisionSchema = z.discriminatedUnion('decision', [
  z.strictObject({ decision: z.literal('upgrade'), reason }),
  z.strictObject({
    decision: z.literal('wait'),
    kind: z.enum(waitReasonKinds),
    reason,
    waitsFor: peers.optional(),
    blockedBy: peers.optional(),
    untilMs: ms.optional(),
    lookAgainMs: ms.optional()
  })
])

/** Parses the JSON result of an author's scheduling function. Shortens its reason to one line of 300 characters. Never throws. */
export function parseScheduleDecision(bytes: Uint8Array): Verdict<ScheduleDecision> {
  const json = parseBoundedJson(bytes, { bytesMax: 64 * 1024, depthMax: 2, itemsMax: 1000 })
  if (json.verdict !== 'accept') return json
  const { data, error } = decisionSchema.safeParse(json.value)
  if (error !== undefined) {
    const problems = error.issues.slice(0, 3).map(({ path, message }) => [...path, message].join(': '))
    return reject('NotADecision', problems.join('; ').slice(0, 300))
  }
  if (data.decision === 'upgrade') return accept(data)
  const { waitsFor, blockedBy, untilMs, lookAgainMs, ...required } = data
  return accept({ ...required, ...omitUndefined({ waitsFor, blockedBy, untilMs, lookAgainMs }) })
}
