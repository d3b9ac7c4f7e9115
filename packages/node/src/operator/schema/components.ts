import type { z } from 'zod'
import { controlEventSchema } from './events.js'
import * as requests from './requests.js'
import {
  deadLetterListSchema,
  deadLetterRetryRequestSchema,
  deadLetterRetryResponseSchema,
  deadLetterSelectorSchema,
  queuedCallListSchema,
  queuedCallSelectorSchema
} from './outbox.js'
import { policyChangeSchema, policySchema } from './policy.js'
import { findingSchema } from './rehearsal.js'
import { networkOverviewSchema, rollOutHistorySchema, rollOutSchema } from './roll-out.js'
import { configChangeSchema, configReportSchema, restartRequestSchema } from './service-config.js'
import { neighbourStatusSchema, peerListPageSchema, peerNamesSchema, peerStatusSchema } from './status.js'
import { clearTimersResponseSchema, timerListSchema, timerSelectorSchema } from './timers.js'
import { whyReportSchema } from './why.js'

/** The schemas of all requests and responses of the control API, by their names in the OpenAPI document. */
export const controlApiSchemas = {
  PeerStatus: peerStatusSchema,
  NeighbourStatus: neighbourStatusSchema,
  PeerPage: peerListPageSchema,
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
  TimerTarget: timerSelectorSchema,
  TimersCleared: clearTimersResponseSchema,
  QueuedCallList: queuedCallListSchema,
  QueuedCallTarget: queuedCallSelectorSchema,
  DeadLetterList: deadLetterListSchema,
  DeadLetterTarget: deadLetterSelectorSchema,
  DeadLetterRetry: deadLetterRetryRequestSchema,
  DeadLettersRetried: deadLetterRetryResponseSchema,
  Trial: requests.rollBackRequestSchema,
  Retirement: requests.retireRequestSchema,
  RehearsalRequest: requests.rehearsalRequestSchema,
  Rehearsal: requests.rehearsalResponseSchema,
  Finding: findingSchema,
  GarbageRequest: requests.garbageCollectionRequestSchema,
  Garbage: requests.garbageCollectionReportSchema,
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
