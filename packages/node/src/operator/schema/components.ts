import type { z } from 'zod'
import { controlEventSchema } from './events.js'
import * as requests from './requests.js'
import {
  deadLetterListSchema,
  deadLetterRetryRequestSchema,
  deadLetterRetryResponseSchema,
  deadLetterTargetSchema,
  queuedCallListSchema,
  queuedCallTargetSchema
} from './outbox.js'
import { policyChangeSchema, policySchema } from './policy.js'
import { networkOverviewSchema, rollOutHistorySchema, rollOutSchema } from './roll-out.js'
import { configChangeSchema, configReportSchema, restartRequestSchema } from './service-config.js'
import { neighbourStatusSchema, peerNamesSchema, peerPageSchema, peerStatusSchema } from './status.js'
import { clearTimersResponseSchema, timerListSchema, timerTargetSchema } from './timers.js'
import { whyReportSchema } from './why.js'

/** The schemas of all requests and responses of the control API, by their names in the OpenAPI document. */
export const controlApiSchemas = {
  PeerStatus: peerStatusSchema,
  NeighbourStatus: neighbourStatusSchema,
  PeerPage: peerPageSchema,
  Overview: networkOverviewSchema,
  RollOut: rollOutSchema,
  History: rollOutHistorySchema,
  Why: whyReportSchema,
  ControlEvent: controlEventSchema,
  Approval: requests.approveRequestSchema,
  HoldTarget: requests.holdTargetSchema,
  Policy: policySchema,
  PolicyChange: policyChangeSchema,
  ConfigChange: configChangeSchema,
  ConfigReport: configReportSchema,
  Restart: restartRequestSchema,
  TimerList: timerListSchema,
  TimerTarget: timerTargetSchema,
  TimersCleared: clearTimersResponseSchema,
  QueuedCallList: queuedCallListSchema,
  QueuedCallTarget: queuedCallTargetSchema,
  DeadLetterList: deadLetterListSchema,
  DeadLetterTarget: deadLetterTargetSchema,
  DeadLetterRetry: deadLetterRetryRequestSchema,
  DeadLettersRetried: deadLetterRetryResponseSchema,
  Trial: requests.rollBackRequestSchema,
  Retirement: requests.retireRequestSchema,
  RehearsalRequest: requests.rehearsalRequestSchema,
  Rehearsal: requests.rehearsalResponseSchema,
  GarbageRequest: requests.garbageRequestSchema,
  Garbage: requests.garbageReportSchema,
  PeerCopy: requests.peerCopySchema,
  Submission: requests.trustDocumentSubmissionSchema,
  Announcements: requests.exportedAnnouncementsSchema,
  Verdicts: requests.documentVerdictsSchema,
  Certificate: requests.certificateRequestSchema,
  CertificateAnswer: requests.certificateResponseSchema,
  TrustDocuments: requests.trustDocumentsSchema,
  CaughtUp: requests.catchUpResponseSchema,
  BundleCopies: requests.bundleAvailabilityResponseSchema,
  Deltas: requests.bundleDeltasResponseSchema,
  BundleState: requests.bundleUploadStatusSchema,
  CallRequest: requests.operatorCallRequestSchema,
  CallAnswer: requests.operatorCallResponseSchema,
  WatchQuery: requests.watchQuerySchema,
  WatchedResult: requests.watchedResultSchema,
  Contract: requests.contractResponseSchema,
  Names: peerNamesSchema,
  Ticket: requests.ticketResponseSchema,
  Log: requests.logResponseSchema,
  Done: requests.doneResponseSchema,
  Error: requests.errorResponseSchema,
  Json: requests.jsonSchema
} as const satisfies Record<string, z.ZodType>

export type ControlSchemaName = keyof typeof controlApiSchemas
export type ControlApiBody<Name extends ControlSchemaName> = z.output<(typeof controlApiSchemas)[Name]>
