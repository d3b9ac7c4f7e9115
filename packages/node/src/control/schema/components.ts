import type { z } from 'zod'
import { controlEventSchema } from './events.js'
import {
  announcementsSchema,
  bundleStateSchema,
  callAnswerSchema,
  callRequestSchema,
  certificateAnswerSchema,
  certificateSchema,
  caughtUpSchema,
  contractSchema,
  doneSchema,
  errorSchema,
  garbageRequestSchema,
  garbageSchema,
  holdTargetSchema,
  trialSchema,
  jsonSchema,
  rehearsalRequestSchema,
  rehearsalSchema,
  logSchema,
  submissionSchema,
  ticketSchema,
  trustDocumentsSchema,
  verdictsSchema,
  approvalSchema
} from './requests.js'
import { policyChangeSchema, policySchema } from './policy.js'
import { configChangeSchema, configReportSchema } from './service-config.js'
import { neighbourStatusSchema, peerPageSchema, peerStatusSchema } from './status.js'
import { timerListSchema, timersClearedSchema, timerTargetSchema } from './timers.js'
import { newTokenSchema, tokenListSchema, tokenNameSchema, tokenRequestSchema } from './tokens.js'
import { whySchema } from './why.js'

/** The schemas of all requests and answers of the control API, by their names in the OpenAPI document. */
export const components = {
  PeerStatus: peerStatusSchema,
  NeighbourStatus: neighbourStatusSchema,
  PeerPage: peerPageSchema,
  Why: whySchema,
  ControlEvent: controlEventSchema,
  Approval: approvalSchema,
  HoldTarget: holdTargetSchema,
  Policy: policySchema,
  PolicyChange: policyChangeSchema,
  ConfigChange: configChangeSchema,
  ConfigReport: configReportSchema,
  TokenList: tokenListSchema,
  TokenRequest: tokenRequestSchema,
  TokenName: tokenNameSchema,
  NewToken: newTokenSchema,
  TimerList: timerListSchema,
  TimerTarget: timerTargetSchema,
  TimersCleared: timersClearedSchema,
  Trial: trialSchema,
  RehearsalRequest: rehearsalRequestSchema,
  Rehearsal: rehearsalSchema,
  GarbageRequest: garbageRequestSchema,
  Garbage: garbageSchema,
  Submission: submissionSchema,
  Announcements: announcementsSchema,
  Verdicts: verdictsSchema,
  Certificate: certificateSchema,
  CertificateAnswer: certificateAnswerSchema,
  TrustDocuments: trustDocumentsSchema,
  CaughtUp: caughtUpSchema,
  BundleState: bundleStateSchema,
  CallRequest: callRequestSchema,
  CallAnswer: callAnswerSchema,
  Contract: contractSchema,
  Ticket: ticketSchema,
  Log: logSchema,
  Done: doneSchema,
  Error: errorSchema,
  Json: jsonSchema
} as const satisfies Record<string, z.ZodType>

export type ComponentName = keyof typeof components
export type Component<Name extends ComponentName> = z.output<(typeof components)[Name]>
