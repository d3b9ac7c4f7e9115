import type { z } from 'zod'
import { controlEventSchema } from './events.js'
import * as requests from './requests.js'
import {
  deadLetterListSchema,
  deadLetterRetrySchema,
  deadLettersRetriedSchema,
  deadLetterTargetSchema,
  queuedCallListSchema,
  queuedCallTargetSchema
} from './outbox.js'
import { policyChangeSchema, policySchema } from './policy.js'
import { historySchema, overviewSchema, rollOutSchema } from './roll-out.js'
import { configChangeSchema, configReportSchema, restartSchema } from './service-config.js'
import { neighbourStatusSchema, peerPageSchema, peerStatusSchema, namesSchema } from './status.js'
import { timerListSchema, timersClearedSchema, timerTargetSchema } from './timers.js'
import { whySchema } from './why.js'

/** The schemas of all requests and responses of the control API, by their names in the OpenAPI document. */
export const components = {
  PeerStatus: peerStatusSchema,
  NeighbourStatus: neighbourStatusSchema,
  PeerPage: peerPageSchema,
  Overview: overviewSchema,
  RollOut: rollOutSchema,
  History: historySchema,
  Why: whySchema,
  ControlEvent: controlEventSchema,
  Approval: requests.approvalSchema,
  HoldTarget: requests.holdTargetSchema,
  Policy: policySchema,
  PolicyChange: policyChangeSchema,
  ConfigChange: configChangeSchema,
  ConfigReport: configReportSchema,
  Restart: restartSchema,
  TimerList: timerListSchema,
  TimerTarget: timerTargetSchema,
  TimersCleared: timersClearedSchema,
  QueuedCallList: queuedCallListSchema,
  QueuedCallTarget: queuedCallTargetSchema,
  DeadLetterList: deadLetterListSchema,
  DeadLetterTarget: deadLetterTargetSchema,
  DeadLetterRetry: deadLetterRetrySchema,
  DeadLettersRetried: deadLettersRetriedSchema,
  Trial: requests.trialSchema,
  Retirement: requests.retirementSchema,
  RehearsalRequest: requests.rehearsalRequestSchema,
  Rehearsal: requests.rehearsalSchema,
  GarbageRequest: requests.garbageRequestSchema,
  Garbage: requests.garbageSchema,
  PeerCopy: requests.peerCopySchema,
  Submission: requests.submissionSchema,
  Announcements: requests.announcementsSchema,
  Verdicts: requests.verdictsSchema,
  Certificate: requests.certificateSchema,
  CertificateAnswer: requests.certificateAnswerSchema,
  TrustDocuments: requests.trustDocumentsSchema,
  CaughtUp: requests.caughtUpSchema,
  BundleCopies: requests.bundleCopiesSchema,
  Deltas: requests.deltasSchema,
  BundleState: requests.bundleStateSchema,
  CallRequest: requests.callRequestSchema,
  CallAnswer: requests.callAnswerSchema,
  WatchQuery: requests.watchQuerySchema,
  WatchedResult: requests.watchedResultSchema,
  Contract: requests.contractSchema,
  Names: namesSchema,
  Ticket: requests.ticketSchema,
  Log: requests.logSchema,
  Done: requests.doneSchema,
  Error: requests.errorSchema,
  Json: requests.jsonSchema
} as const satisfies Record<string, z.ZodType>

export type ComponentName = keyof typeof components
export type Component<Name extends ComponentName> = z.output<(typeof components)[Name]>
