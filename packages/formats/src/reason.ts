// Announcements also reach peers that are not members, and the output of a service can contain passwords. So text from outside may enter
// the core only in the private field `withOutput` of a `Reason`. Every plain string in the core is written by Instar itself, and is safe to
// publish. No decision depends on the text of a reason.

import type { ErrorCode, InstarError } from './errors.js'
import { formatHintToRaiseTimeout } from './time-limits.js'
import { stripFullStop } from './format.js'
import { isLegacyHaltCause } from './legacy-messages.js'

/**
 * Matches the name of a program's process, which is also the process's network hostname. This is a regular expression and not a schema,
 * because scheduling functions load this file in a sandbox without packages.
 */
export const processNamePattern = /^[a-z0-9][a-z0-9_.-]{0,62}$/i

/** The kinds of failure that code outside the core can report, each with the public message that the peer announces for it. */
const publicFailureMessages = {
  failed: 'it ended with an error',
  notFetched: 'the download failed',
  notLoaded: 'its code could not be loaded',
  notStarted: 'it does not start',
  notConfigured: 'a value is missing or invalid',
  diskFull: 'the disk is full',
  machine: 'this machine has a problem',
  database: 'its database could not be saved or restored',
  migration: 'its migration failed',
  transform: 'it could not convert the state',
  programEnded: 'its program ended before it was ready',
  programLate: `its program was not ready in time ${formatHintToRaiseTimeout('limitFactor', '--start-timeout')}`,
  late: 'it exceeded a time limit',
  unsettled: 'the running program is not settled',
  programCheck: 'a check of its program failed',
  hostEnded: 'its host process ended',
  simulation: 'its simulation object failed',
  probe: 'the call failed',
  rehearsal: 'its rehearsal failed',
  rollbackTest: 'the test of its rollback failed',
  unreadable: 'the previous version cannot read its data',
  bothFail: 'neither the new nor the running version starts in isolation',
  writesOutside: 'the new version cannot write outside its data folder in isolation',
  noNetwork: 'the new version needs the network, which a rehearsal does not have',
  failsOnOverlay: 'the new version fails on an overlay of the data, and the disk has no room for a plain copy',
  listener: 'a listener failed the check',
  misreadsData: "it misreads the peer's data",
  writesNewerData: 'it writes data that the previous release cannot read'
} as const

/** The kind of a failure outside the core. It is assigned at the place where the failure happens. */
export type FailureCode = keyof typeof publicFailureMessages

/** The kind of a reason: a failure outside the core, or a condition that the core itself has detected. */
export type ReasonCode =
  | FailureCode
  | 'crashes'
  | 'crashLoop'
  | 'missedProbes'
  | 'errorRate'
  | 'refusals'
  | 'slowness'
  | 'failingRoute'
  | 'replay'
  | 'loss'
  | 'trialTimeout'
  | 'firstStart'
  | 'interrupted'
  | 'halted'
  | 'operator'
  | 'replaced'
  | 'skipped'
  | 'rejected'
  | 'missedCommands'
  | 'retiredAfterFailure'
  | 'rollbackFailed'
  | 'approval'
  | 'evaluating'

/** The reason for a failure or for a wait. */
export interface Reason {
  readonly code: ReasonCode
  /** The public text, which contains only messages and values that Instar has produced. Other peers and callers receive this text. */
  readonly words: string
  /**
   * The private, longer text, which quotes the service's output or names a caller. The peer shares this text only if `shareOutput` is set,
   * and only with support members.
   */
  readonly withOutput?: string
  /**
   * The name of the failed process, if the service is a program with several processes. The name is not secret, because the descriptor
   * contains it.
   */
  readonly process?: string
}

/** A structured `Reason`, or a plain string. A string is enough if it quotes no output of the service, and no decision needs a reason code. */
export type ReasonOrText = Reason | string

/** Creates the reason for a failure outside the core. `withOutput` may be any text, because it is never announced. */
export function createFailureReason(code: FailureCode, withOutput: string, process?: string): Reason {
  if (process === undefined) return { code, words: publicFailureMessages[code], withOutput }
  return { code, words: appendProcessName(publicFailureMessages[code], { process }), withOutput, process }
}

/** Appends the name of the failed process to a public message, if the cause names a process. */
export function appendProcessName(words: string, cause: Pick<Reason, 'process'> | undefined): string {
  return cause?.process === undefined ? words : `${words} (process ${cause.process})`
}

const failureCodesByErrorCode: Partial<Record<ErrorCode, FailureCode>> = {
  AccessDenied: 'machine',
  BundleLoadFailed: 'notLoaded',
  BundleUnavailable: 'notFetched',
  ConfigNeeded: 'notConfigured',
  DataDirectoryDamaged: 'machine',
  DatabaseFailed: 'database',
  DiskFull: 'diskFull',
  HostStartTimeout: 'late',
  ProcessNotStarted: 'notStarted',
  StateDamaged: 'machine',
  TransformFailed: 'transform',
  TransformTimeout: 'late'
}

/**
 * Converts an error into a reason. The failure code comes from the error's `detail.reason` if present, and otherwise from its error code.
 * The error message goes only into the private text.
 */
export function errorToReason({ code, message, detail }: InstarError, otherwise: FailureCode = 'failed'): Reason {
  const named = code === 'DiskFull' ? undefined : detail['reason']
  const process = typeof detail['process'] === 'string' ? processNamePattern.exec(detail['process'])?.[0] : undefined
  return createFailureReason(
    isFailureCode(named) ? named : (failureCodesByErrorCode[code] ?? otherwise),
    message,
    process
  )
}

/**
 * The value must be validated, because an error can come from the process that runs the author's code. The details of such an error can
 * hold any value.
 */
function isFailureCode(value: unknown): value is FailureCode {
  return typeof value === 'string' && Object.hasOwn(publicFailureMessages, value)
}

/** Returns the public text of a reason, which other peers and callers may see. */
export function publicTextOf(reason: ReasonOrText): string
export function publicTextOf(reason: ReasonOrText | undefined): string | undefined
export function publicTextOf(reason: ReasonOrText | undefined): string | undefined {
  return typeof reason === 'object' ? reason.words : reason
}

/** Returns the full text of a reason for this peer's operator, including any quoted output of the service. */
export function fullTextOf(reason: ReasonOrText): string
export function fullTextOf(reason: ReasonOrText | undefined): string | undefined
export function fullTextOf(reason: ReasonOrText | undefined): string | undefined {
  return typeof reason === 'object' ? (reason.withOutput ?? reason.words) : reason
}

/** Returns the code of a reason. A plain sentence has none. */
export function reasonCodeOf(reason: ReasonOrText | undefined): ReasonCode | undefined {
  return typeof reason === 'object' ? reason.code : undefined
}

/**
 * Embeds a reason in a longer sentence. `frame` receives the reason's text without its full stop, and returns the sentence. The result
 * keeps the reason's code, and its public and private texts stay separate.
 */
export function embedReasonInSentence(inner: Reason, frame: (clause: string) => string): Reason
export function embedReasonInSentence(inner: ReasonOrText, frame: (clause: string) => string): ReasonOrText
export function embedReasonInSentence(inner: ReasonOrText, frame: (clause: string) => string): ReasonOrText {
  if (typeof inner === 'string') return frame(stripFullStop(inner))
  const { code, words, withOutput } = inner
  return {
    code,
    words: frame(words),
    ...(withOutput !== undefined && { withOutput: frame(stripFullStop(withOutput)) })
  }
}

/** The code and the public text of a reason. The journal stores them next to the reason's full text. */
export type StoredReason = Pick<Reason, 'code' | 'words'>

/** Returns the code and the public text of a reason, which the journal stores next to the full text. */
export function toStoredReason(reason: Reason | undefined): StoredReason | undefined {
  return reason && { code: reason.code, words: reason.words }
}

/** Rebuilds a reason from the journal. Instar 0.2.0 stored only the text, which is then treated as private. */
export function fromStoredReason(text: string | undefined, stored: StoredReason | undefined): Reason | undefined {
  if (text === undefined) return undefined
  if (stored !== undefined) return text === stored.words ? stored : { ...stored, withOutput: text }
  if (isLegacyHaltCause(text)) return { code: 'halted', words: 'it was halted', withOutput: text }
  return createFailureReason('failed', text)
}
